//! The types through which a process receives messages from a broker's queue, and acknowledges them.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};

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
    /// Wraps a broker's implementation of a consumer.
    pub fn new(deliveries: impl Deliveries + 'static) -> Self {
        Self(Box::new(deliveries))
    }

    /// Waits for the next delivery, and keeps waiting across reconnects. Dropping the future loses no delivery. Returns
    /// `None` only if this broker client has been closed, or has itself deleted the queue.
    pub async fn next(&mut self) -> Option<Delivery> {
        self.0.next().await
    }

    /// Cancels the consumer and waits for the broker's `cancel-ok` (P4). Messages that [`next`](Self::next) has not
    /// returned go back to the queue; the others can still be acked.
    pub async fn cancel(self) {
        self.0.cancel().await;
    }
}

/// A received message. If it is dropped without being acknowledged or requeued, the broker redelivers it. Redelivery is
/// not immediate: it waits until the connection ends, or until the consumer and all its other deliveries are gone.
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

/// What a broker implements to acknowledge or requeue a [`Delivery`].
pub trait Acker: Debug + Send + Sync {
    /// Announces that [`ack`](Self::ack) follows, so that the ack of another delivery may cover this one.
    fn finished(&self) {}

    /// See [`Delivery::ack`].
    fn ack(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>>;

    /// See [`Delivery::requeue`].
    fn requeue(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>>;
}

impl Delivery {
    /// Creates a delivery of a message from `queue`.
    pub fn new(
        queue: Arc<str>,
        body: Vec<u8>,
        headers: BTreeMap<String, String>,
        redelivered: bool,
        acker: impl Acker + 'static,
    ) -> Self {
        Self { body, headers, redelivered, queue, acker: Box::new(acker) }
    }

    /// The name of the queue that the message came from.
    pub fn queue(&self) -> &str {
        &self.queue
    }

    /// Acknowledges the message, which removes it from the queue. An error means that the connection is gone, and the
    /// broker then redelivers the message.
    pub async fn ack(self) -> Result<(), BrokerError> {
        self.acker.ack().await
    }

    /// Acknowledges these messages and no others, with as few requests as possible. Returns the first error.
    pub async fn ack_all(deliveries: Vec<Self>) -> Result<(), BrokerError> {
        for delivery in &deliveries {
            delivery.acker.finished();
        }
        join_all(deliveries.into_iter().map(Self::ack)).await.into_iter().collect()
    }

    /// Returns the message to the queue, for the next consumer. The broker counts this against the queue's delivery
    /// limit: with a limit of n it delivers a message n + 1 times, and then dead-letters it.
    pub async fn requeue(self) -> Result<(), BrokerError> {
        self.acker.requeue().await
    }
}
