//! The broker of `longshore run`, in the memory of one process.
//!
//! This broker keeps the contract of [`Broker`], and copies every behaviour of RabbitMQ that a caller could come to
//! depend on: `protocol/tests/broker_contract.rs` tests both. `queue` is one queue, `server` has all of them behind one
//! lock.

mod queue;
mod server;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};

use super::{Acker, Broker, BrokerError, Consumer, Deliveries, Delivery, Outgoing, PublishError};
use crate::topology::Queue;
pub use queue::QUEUE_BYTES_MAX;
use server::{ConsumerId, ROOM_TIMEOUT, Routing, Server, Taken};

/// A connection to the in-memory broker, which holds all queues of one process. Clones share the connection.
/// [`another`](MemoryBroker::another) opens a separate connection to the same queues.
#[derive(Clone, Debug)]
pub struct MemoryBroker {
    connection: Arc<Connection>,
}

/// A connection to the in-memory server. It is closed when its last handle is dropped.
#[derive(Debug)]
struct Connection {
    server: Arc<Server>,
    number: u64,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.server.close(self.number);
    }
}

impl MemoryBroker {
    /// A broker without queues.
    pub fn new() -> Self {
        Self::connect(Arc::new(Server::new(ROOM_TIMEOUT)))
    }

    /// Another connection to the same queues. Each connection can be closed independently.
    #[must_use]
    pub fn another(&self) -> Self {
        Self::connect(Arc::clone(&self.connection.server))
    }

    fn connect(server: Arc<Server>) -> Self {
        let number = server.connect();
        Self { connection: Arc::new(Connection { server, number }) }
    }
}

impl Default for MemoryBroker {
    fn default() -> Self {
        Self::new()
    }
}

impl Broker for MemoryBroker {
    fn declare<'a>(&'a self, queues: &'a [Queue]) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            let Connection { server, number } = &*self.connection;
            queues.iter().try_for_each(|queue| server.declare(*number, queue))
        }
        .boxed()
    }

    fn publish(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, Result<(), PublishError>> {
        async move {
            let Connection { server, number } = &*self.connection;
            let mut returned = None;
            for (index, message) in messages.into_iter().enumerate() {
                match server.publish(*number, message).await? {
                    Routing::Routed => {}
                    // This message is unroutable, but keep publishing the rest of the batch. That matches RabbitMQ,
                    // where the later messages are already in flight when the broker returns an unroutable message.
                    Routing::Returned(address) => {
                        returned = returned.or(Some(PublishError::Returned { index, address }));
                    }
                    Routing::Rejected => return Err(PublishError::Rejected { index }),
                }
            }
            returned.map_or(Ok(()), Err)
        }
        .boxed()
    }

    fn consume<'a>(&'a self, queue: &'a Queue, prefetch: u16) -> BoxFuture<'a, Result<Consumer, BrokerError>> {
        async move {
            let Connection { server, number } = &*self.connection;
            server.declare(*number, queue)?;
            let id = server.consume(*number, &queue.name, prefetch.max(1).into())?;
            let channel = Arc::new(Channel { id, connection: Arc::clone(&self.connection) });
            Ok(Consumer::new(MemoryConsumer { queue: queue.name.as_str().into(), channel }))
        }
        .boxed()
    }

    fn message_count<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<u32, BrokerError>> {
        async move {
            let Connection { server, number } = &*self.connection;
            server.waiting(*number, &queue.name)
        }
        .boxed()
    }

    fn delete<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            let Connection { server, number } = &*self.connection;
            server.delete(*number, &queue.name)
        }
        .boxed()
    }

    fn connected(&self) -> bool {
        self.connection.server.is_open(self.connection.number)
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            self.connection.server.close(self.connection.number);
        }
        .boxed()
    }
}

/// The in-memory equivalent of an AMQP channel, shared by a consumer and its deliveries. When the last of them is
/// dropped, all unacked messages go back to the queue.
#[derive(Debug)]
struct Channel {
    id: ConsumerId,
    connection: Arc<Connection>,
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.connection.server.detach(self.id);
    }
}

/// One consumer of one queue.
#[derive(Debug)]
struct MemoryConsumer {
    queue: Arc<str>,
    channel: Arc<Channel>,
}

impl Deliveries for MemoryConsumer {
    fn next(&mut self) -> BoxFuture<'_, Option<Delivery>> {
        async move {
            let Taken { tag, message, redelivered } = self.channel.connection.server.next(self.channel.id).await?;
            let acker = MemoryAcker { tag, channel: Arc::clone(&self.channel) };
            let headers = BTreeMap::clone(&message.headers);
            Some(Delivery::new(Arc::clone(&self.queue), message.body.clone(), headers, redelivered, acker))
        }
        .boxed()
    }

    /// Dropping the consumer cancels it at once.
    fn cancel(self: Box<Self>) -> BoxFuture<'static, ()> {
        drop(self);
        ready(()).boxed()
    }
}

impl Drop for MemoryConsumer {
    fn drop(&mut self) {
        self.channel.connection.server.cancel(self.channel.id);
    }
}

/// Acks over the connection of the consumer.
#[derive(Debug)]
struct MemoryAcker {
    tag: u64,
    channel: Arc<Channel>,
}

impl Acker for MemoryAcker {
    fn ack(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>> {
        ready(self.channel.connection.server.ack(self.channel.id, self.tag)).boxed()
    }

    fn requeue(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>> {
        ready(self.channel.connection.server.give_back(self.channel.id, self.tag)).boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;
    use crate::ids::Shard;
    use crate::topology::Topology;

    /// A broker whose output queue is full, with two messages.
    async fn full(room_timeout: Duration) -> (MemoryBroker, Topology) {
        let broker = MemoryBroker::connect(Arc::new(Server::new(room_timeout)));
        let topology = Topology::new("t", Duration::from_secs(30));
        broker.declare(&topology.of_coordinator(Shard(0))).await.unwrap();
        broker.publish(vec![half(&topology), half(&topology)]).await.unwrap();
        (broker, topology)
    }

    fn half(topology: &Topology) -> Outgoing {
        Outgoing::new(topology.output(Shard(0)).address(), vec![0; QUEUE_BYTES_MAX / 2])
    }

    #[tokio::test]
    async fn a_publish_to_a_full_queue_waits_for_an_ack() {
        let (broker, topology) = full(Duration::MAX).await;
        let mut consumer = broker.consume(&topology.output(Shard(0)), 1).await.unwrap();
        let delivery = consumer.next().await.unwrap();
        let mut publishing = std::pin::pin!(broker.publish(vec![half(&topology)]));
        assert!(publishing.as_mut().now_or_never().is_none(), "an unacked message still takes room");
        // Each queue has its own limit.
        broker.publish(vec![Outgoing::new(topology.events(Shard(0)).address(), vec![0])]).await.unwrap();
        delivery.ack().await.unwrap();
        publishing.await.unwrap();
    }

    #[tokio::test]
    async fn a_publish_that_waits_too_long_for_room_is_rejected() {
        let (broker, topology) = full(Duration::from_millis(10)).await;
        let answer = broker.publish(vec![half(&topology)]).await;
        assert!(matches!(answer, Err(PublishError::Rejected { index: 0 })), "{answer:?}");
    }

    #[tokio::test]
    async fn a_publish_that_waits_for_room_ends_when_the_broker_is_closed() {
        let (broker, topology) = full(Duration::MAX).await;
        let mut publishing = std::pin::pin!(broker.publish(vec![half(&topology)]));
        assert!(publishing.as_mut().now_or_never().is_none());
        broker.close().await;
        assert!(matches!(publishing.await, Err(PublishError::Broker(BrokerError::Closed))));
    }

    #[tokio::test]
    async fn a_full_dead_letter_queue_drops_its_oldest_message() {
        let broker = MemoryBroker::new();
        let topology = Topology::new("t", Duration::from_secs(30));
        let letters = topology.dead_letters();
        let mut jobs = topology.pool_jobs(Shard(0), &"p".parse().unwrap());
        jobs.kind = crate::topology::QueueKind::Quorum { delivery_limit: Some(0) };
        broker.declare(&[letters.clone(), jobs.clone()]).await.unwrap();
        let mut consumer = broker.consume(&jobs, 1).await.unwrap();
        for _ in 0..3 {
            broker.publish(vec![Outgoing::new(jobs.address(), vec![0; QUEUE_BYTES_MAX / 2])]).await.unwrap();
            consumer.next().await.unwrap().requeue().await.unwrap();
        }
        assert_eq!(broker.message_count(&letters).await.unwrap(), 2);
    }
}
