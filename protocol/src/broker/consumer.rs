//! Receiving messages.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::error::BrokerError;

/// The deliveries of one queue, in order. Messages that went back to the queue may come in another order.
///
/// Dropping a consumer cancels it without waiting. Messages that [`next`](Self::next) has not returned go back to the
/// queue; the others can still be acked.
#[derive(Debug)]
pub struct Consumer(Box<dyn Deliveries>);

/// What a broker implements for its [`Consumer`]s.
pub trait Deliveries: Debug + Send + Sync {
    /// See [`Consumer::next`].
    fn next(&mut self) -> BoxFuture<'_, Option<Delivery>>;

    /// See [`Consumer::cancel`].
    fn cancel(self: Box<Self>) -> BoxFuture<'static, ()>;
}

impl Consumer {
    /// A consumer of some broker.
    pub fn new(deliveries: impl Deliveries + 'static) -> Self {
        Self(Box::new(deliveries))
    }

    /// Waits for the next delivery, also while the connection is lost. The future may be dropped without losing one.
    /// `None` only after this broker was closed or deleted the queue.
    pub async fn next(&mut self) -> Option<Delivery> {
        self.0.next().await
    }

    /// Cancels the consumer and waits for the broker's `cancel-ok` (P4). Messages that [`next`](Self::next) has not
    /// returned go back to the queue; the others can still be acked.
    pub async fn cancel(self) {
        self.0.cancel().await;
    }
}

/// A message that arrived. The broker delivers it again if it is dropped without an answer, but not before the
/// connection ends, or its consumer has ended and every other delivery of that consumer is gone too.
#[derive(Debug)]
pub struct Delivery {
    /// The body, as it was published.
    pub body: Vec<u8>,
    /// The headers, as they were published.
    pub headers: BTreeMap<String, String>,
    /// Whether the broker may have delivered the message before.
    pub redelivered: bool,
    queue: Arc<str>,
    acker: Box<dyn Acker>,
}

/// What a broker implements to answer a [`Delivery`].
pub trait Acker: Debug + Send + Sync {
    /// See [`Delivery::ack`].
    fn ack(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>>;

    /// See [`Delivery::requeue`].
    fn requeue(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>>;
}

impl Delivery {
    /// A message out of `queue`.
    pub fn new(
        queue: Arc<str>,
        body: Vec<u8>,
        headers: BTreeMap<String, String>,
        redelivered: bool,
        acker: impl Acker + 'static,
    ) -> Self {
        Self { body, headers, redelivered, queue, acker: Box::new(acker) }
    }

    /// The name of the queue that it came from.
    pub fn queue(&self) -> &str {
        &self.queue
    }

    /// Removes the message from the queue. On an error its connection is gone, and the broker delivers it again.
    pub async fn ack(self) -> Result<(), BrokerError> {
        self.acker.ack().await
    }

    /// Returns the message to the queue, for the next consumer. The broker counts this against the queue's delivery
    /// limit: with a limit of n it delivers a message n + 1 times, and then dead-letters it.
    pub async fn requeue(self) -> Result<(), BrokerError> {
        self.acker.requeue().await
    }
}
