//! Receives messages, and acks them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use longshore_protocol::broker::{Acker, BrokerError, Deliveries, Delivery};
use longshore_protocol::job::Job;
use longshore_protocol::wire;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::connection::Connection;
use super::server::{Purpose, kind, lost};
use crate::world::elsewhere;

/// Shared by a consumer and its deliveries. When the last of them is dropped, all unacked messages go back to the
/// queue.
#[derive(Debug)]
pub(super) struct Channel {
    connection: Arc<Connection>,
    /// The number by which the server identifies the consumer.
    consumer: u64,
}

impl Channel {
    pub(super) fn new(connection: Arc<Connection>, consumer: u64) -> Arc<Self> {
        Arc::new(Self { connection, consumer })
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.connection.lock().detach(self.consumer);
    }
}

/// A consumer of one queue. Dropping it cancels it.
#[derive(Debug)]
pub(super) struct SimConsumer {
    queue: Arc<str>,
    channel: Arc<Channel>,
}

/// What a consumer finds when it looks for the next delivery.
enum Next {
    Delivery(Delivery),
    /// Nothing yet.
    Empty(Arc<Notify>),
    /// A delivery that is still on its way.
    Arrives(Instant),
    /// A delivery that the network does not let through.
    Blocked(Arc<Notify>),
}

impl SimConsumer {
    pub(super) fn new(queue: &str, channel: Arc<Channel>) -> Self {
        Self { queue: queue.into(), channel }
    }

    async fn receive(&self) -> Option<Delivery> {
        let connection = &self.channel.connection;
        loop {
            match self.look()? {
                Next::Delivery(delivery) => return Some(delivery),
                Next::Empty(changed) => changed.notified().await,
                Next::Arrives(at) => sleep_until(at).await,
                Next::Blocked(changed) => {
                    let network = connection.lock().clients.get(&connection.id).map(|it| Arc::clone(&it.changed))?;
                    tokio::select! {
                        biased;
                        () = network.notified() => {}
                        () = changed.notified() => {}
                        () = sleep(Duration::from_millis(100)) => {}
                    }
                }
            }
        }
    }

    /// `None` when the consumer has ended.
    fn look(&self) -> Option<Next> {
        let Channel { connection, consumer } = &*self.channel;
        let mut server = connection.lock();
        let hears = server.clients.get(&connection.id).is_some_and(|client| client.hears);
        let number = server.connection(connection.id, Purpose::Consuming);
        let consumer = server.consumers.get_mut(consumer)?;
        let Some((tag, arrives)) = consumer.inbox.front().copied() else {
            return consumer.open.then(|| Next::Empty(Arc::clone(&consumer.changed)));
        };
        if arrives > Instant::now() {
            return Some(Next::Arrives(arrives));
        }
        if !hears {
            return Some(Next::Blocked(Arc::clone(&consumer.changed)));
        }
        consumer.inbox.pop_front();
        let entry = &consumer.unacked[&tag];
        let body = entry.body.to_vec();
        let headers = entry.headers.clone();
        let redelivered = entry.returns > 0;
        let acker = SimAcker { channel: Arc::clone(&self.channel), tag, connection: number? };
        Some(Next::Delivery(Delivery::new(Arc::clone(&self.queue), body, headers, redelivered, acker)))
    }
}

impl Deliveries for SimConsumer {
    fn next(&mut self) -> BoxFuture<'_, Option<Delivery>> {
        self.receive().boxed()
    }

    fn cancel(self: Box<Self>) -> BoxFuture<'static, ()> {
        async move {
            let connection = &self.channel.connection;
            connection.point().await;
            if let Ok(number) = connection.connected(Purpose::Consuming).await {
                connection.travel().await;
                // Fails if the connection is lost, which also ends the deliveries.
                let is_open = |connection: &Connection| connection.speaks() && connection.hears();
                let _ = connection.until_open(Purpose::Consuming, number, is_open).await;
            }
            connection.lock().cancel(self.channel.consumer);
        }
        .boxed()
    }
}

impl Drop for SimConsumer {
    fn drop(&mut self) {
        self.channel.connection.lock().cancel(self.channel.consumer);
    }
}

#[derive(Debug)]
struct SimAcker {
    channel: Arc<Channel>,
    tag: u64,
    /// The number of the connection that delivered the message.
    connection: u64,
}

impl SimAcker {
    /// Sends a reply to a delivery without waiting for a response. Returns whether the reply arrives. A real client
    /// would not notice its loss.
    async fn send(&self) -> Result<bool, BrokerError> {
        let connection = &self.channel.connection;
        connection.point().await;
        if connection.is_lost(Purpose::Consuming, self.connection) {
            return Err(lost("the connection it was delivered by was reset"));
        }
        if !connection.speaks() || connection.world().strikes("ack lost", |noise| noise.ack_lost) {
            connection.broker.disconnect(connection.id, Purpose::Consuming);
            return Ok(false);
        }
        Ok(true)
    }

    /// The server's part of an ack.
    fn settle(&self) {
        let connection = &self.channel.connection;
        let mut server = connection.lock();
        let Some((queue, entry)) = server.settle(self.channel.consumer, self.tag) else { return };
        if kind(&queue) == Some("jobs") {
            let is_same = |job: &Job, body: &[u8]| {
                let other = wire::decode::<Job>(body).ok();
                other.is_some_and(|other| (other.execution, other.attempt) == (job.execution, job.attempt))
            };
            let another = |job: &Job| server.has("jobs", |body| is_same(job, body));
            connection.world().check(|checks| checks.acked(&entry.body, entry.returns > 0, another));
        }
        server.deliver(&queue);
    }
}

impl Acker for SimAcker {
    fn ack(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>> {
        async move {
            if self.send().await? {
                elsewhere(self.channel.connection.process.as_ref(), || self.settle());
            }
            Ok(())
        }
        .boxed()
    }

    fn requeue(self: Box<Self>) -> BoxFuture<'static, Result<(), BrokerError>> {
        async move {
            if self.send().await? {
                let mut server = self.channel.connection.lock();
                if let Some((queue, entry)) = server.settle(self.channel.consumer, self.tag) {
                    server.take_back(&queue, [entry]);
                }
            }
            Ok(())
        }
        .boxed()
    }
}
