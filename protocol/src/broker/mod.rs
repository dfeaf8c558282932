//! Message brokers: [`amqp`] (RabbitMQ) for a fleet, [`memory`] for `longshore run`. Both pass the contract tests in
//! `protocol/tests/broker_contract.rs`.

pub mod amqp;
mod consumer;
mod dead_letter;
mod error;
pub mod memory;

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;

pub use consumer::{Acker, Consumer, Deliveries, Delivery};
pub use dead_letter::{DEAD_LETTERS_METRIC, QUEUE_HEADER, REASON_HEADER, dead_letter};
pub use error::{BrokerError, PublishError};

use crate::topology::{Address, Queue};
use crate::wire;

/// Moves messages between processes.
///
/// An implementation reconnects by itself, without limit, with a backoff of at most 3 s. After that it declares all
/// queues and consumes from them again. Callers notice a lost connection only because a publish or an ack fails.
pub trait Broker: Send + Sync {
    /// Creates queues, exchanges and bindings that do not exist yet. It is idempotent, and safe to call concurrently
    /// from several processes. Waits for a connection.
    fn declare<'a>(&'a self, queues: &'a [Queue]) -> BoxFuture<'a, Result<(), BrokerError>>;

    /// Publishes messages in order, on one channel, without a pause between them. `Ok` means that every message was
    /// confirmed by the broker *and not returned as unroutable* (P2). After an error, any of them may have arrived: the
    /// caller publishes all of them again, and receivers detect duplicates by event number, output offset or fence (the
    /// attempt and its owner). Waits for a connection. Dropping the future has the same uncertain result as an error.
    fn publish(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, Result<(), PublishError>>;

    /// Declares a queue and consumes from it, with at most `prefetch` (at least 1) unacked messages. Waits for a
    /// connection.
    fn consume<'a>(&'a self, queue: &'a Queue, prefetch: u16) -> BoxFuture<'a, Result<Consumer, BrokerError>>;

    /// The number of messages waiting in a queue, excluding those that were delivered and not acked (P6). 0 if the
    /// queue does not exist.
    fn message_count<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<u32, BrokerError>>;

    /// Deletes a queue and its messages, for a worker that was removed for good. This client's own consumers of the
    /// queue end, but a consumer on another connection recreates the queue. Succeeds if the queue does not exist.
    fn delete<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<(), BrokerError>>;

    /// Whether there is a connection now, for health pages.
    fn connected(&self) -> bool;

    /// Closes the connections. The broker redelivers every message that was not acked.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// A message to publish. It is always mandatory (P2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// The destination.
    pub to: Address,
    /// The message, encoded with [`wire::encode`](crate::wire::encode).
    pub body: Vec<u8>,
    /// Short texts for people who inspect the queue, for instance the reason for a dead letter.
    pub headers: BTreeMap<String, String>,
    /// Whether the broker writes the message to its disk, so that the message survives a restart.
    pub is_persistent: bool,
}

impl Outgoing {
    /// A persistent message without headers.
    pub fn new(to: Address, body: Vec<u8>) -> Self {
        Self { to, body, headers: BTreeMap::new(), is_persistent: true }
    }

    /// A message that the broker may lose when it restarts, because another one replaces it soon.
    pub fn transient(to: Address, body: Vec<u8>) -> Self {
        Self { is_persistent: false, ..Self::new(to, body) }
    }

    /// Appends this message to the batch `messages`. If there is room, the message is merged into the body of the last
    /// entry with the same destination, so the receiver must use [`decode_all`](crate::wire::decode_all). Messages to
    /// one destination keep their order.
    pub fn join(self, messages: &mut Vec<Self>) {
        let before = messages.iter_mut().rev().find(|before| before.to == self.to);
        if !before.is_some_and(|before| wire::share(&mut before.body, &self.body)) {
            messages.push(self);
        }
    }
}
