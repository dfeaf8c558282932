//! A process's client of the broker.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::broker::{Broker, BrokerError, Consumer, Outgoing, PublishError};
use longshore_protocol::process::simulated::Process;
use longshore_protocol::topology::Queue;
use tokio::time::sleep;

use super::SimBroker;
use super::connection::Connection;
use super::consumer::{Channel, SimConsumer};
use super::server::{Purpose, Server};
use crate::world::{digest, elsewhere};

/// Clones share the connections.
#[derive(Clone, Debug)]
pub struct SimClient(Arc<Connection>);

impl SimBroker {
    /// Connects a simulated process to the broker. Tests that have no such process pass `None`.
    pub fn client(&self, process: Option<Process>) -> SimClient {
        SimClient(Arc::new(Connection::new(self.clone(), process)))
    }
}

impl SimClient {
    pub fn broker(&self) -> &SimBroker {
        &self.0.broker
    }

    /// Identifies the client when a fault strikes it.
    pub fn id(&self) -> u64 {
        self.0.id
    }

    /// The server side of a publish. Returns an error for the first message that could not be routed.
    fn receive<'a>(&self, messages: impl Iterator<Item = &'a Outgoing>) -> Option<PublishError> {
        let world = self.0.world();
        let mut returned = None;
        for (index, message) in messages.enumerate() {
            // Leave the content of heartbeats out of the trace. They contain the real disk's free space, which the seed
            // does not determine.
            let heartbeat = message.to.exchange.ends_with(".heartbeats");
            let number = if heartbeat { 0 } else { digest(&message.body) };
            world.note("publish", number, || {
                format!("{} → {} {}", self.name(), message.to.routing_key, String::from_utf8_lossy(&message.body))
            });
            if self.0.lock().publish(message) {
                world.check(|checks| checks.published(message));
            } else if returned.is_none() {
                returned = Some(PublishError::Returned { index, address: message.to.clone() });
            }
            if world.strikes("message repeated", |noise| noise.repeated) {
                self.0.lock().publish(message);
            }
        }
        returned
    }

    fn name(&self) -> &str {
        self.0.process.as_ref().map_or("a test", |process| process.name())
    }
}

impl Broker for SimClient {
    fn declare<'a>(&'a self, queues: &'a [Queue]) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            self.0.request(Purpose::Consuming, |server| queues.iter().try_for_each(|queue| server.declare(queue))).await
        }
        .boxed()
    }

    fn publish(&self, messages: Vec<Outgoing>) -> BoxFuture<'_, Result<(), PublishError>> {
        async move {
            let Self(connection) = self;
            connection.point().await;
            let number = connection.connected(Purpose::Publishing).await?;
            connection.travel().await;
            // During a memory alarm the server reads nothing.
            while connection.lock().alarm && !connection.is_lost(Purpose::Publishing, number) {
                sleep(Duration::from_millis(100)).await;
            }
            connection.until_open(Purpose::Publishing, number, Connection::speaks).await?;
            let world = connection.world();
            let torn = world.strikes("message lost before its confirm", |noise| noise.publish_lost);
            let arrived = if torn { world.rng().index(messages.len() as u64) } else { messages.len() };
            let returned = elsewhere(connection.process.as_ref(), || self.receive(messages.iter().take(arrived)));
            if torn || world.strikes("confirm lost", |noise| noise.confirm_lost) {
                connection.broker.disconnect(connection.id, Purpose::Publishing);
            }
            connection.point().await;
            connection.travel().await;
            connection.until_open(Purpose::Publishing, number, Connection::hears).await?;
            returned.map_or(Ok(()), Err)
        }
        .boxed()
    }

    fn consume<'a>(&'a self, queue: &'a Queue, prefetch: u16) -> BoxFuture<'a, Result<Consumer, BrokerError>> {
        async move {
            let subscribe = |server: &mut Server| {
                server.declare(queue)?;
                let id = server.consume(self.id(), &queue.name, prefetch.max(1).into());
                // Create the channel at once, so that a caller that drops the future before the answer arrives holds no
                // messages.
                Ok(Channel::new(Arc::clone(&self.0), id))
            };
            let channel = self.0.request(Purpose::Consuming, subscribe).await?;
            Ok(Consumer::new(SimConsumer::new(&queue.name, channel)))
        }
        .boxed()
    }

    fn message_count<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<u32, BrokerError>> {
        async move { self.0.request(Purpose::Consuming, |server| Ok(server.waiting(&queue.name))).await }.boxed()
    }

    fn delete<'a>(&'a self, queue: &'a Queue) -> BoxFuture<'a, Result<(), BrokerError>> {
        async move {
            let delete = |server: &mut Server| {
                server.delete(self.id(), &queue.name);
                Ok(())
            };
            self.0.request(Purpose::Consuming, delete).await
        }
        .boxed()
    }

    fn connected(&self) -> bool {
        let server = self.0.lock();
        server.connection(self.id(), Purpose::Publishing).is_some()
            && server.connection(self.id(), Purpose::Consuming).is_some()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async move {
            self.0.lock().remove(self.id());
        }
        .boxed()
    }
}
