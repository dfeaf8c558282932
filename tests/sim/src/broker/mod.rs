//! A simulated broker, and the network between it and its clients. It passes the contract tests of RabbitMQ
//! (`tests/simulator/contracts.rs`).
//!
//! `server` has the queues. [`SimBroker`] adds the faults that strike server and network. `connection` is a client's
//! way to the server, `client` publishes over it, `consumer` receives.

mod client;
mod connection;
mod consumer;
mod server;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::sleep;

pub use self::client::SimClient;
use self::server::{Purpose, Server};
use crate::world::{World, lock};

/// The maximum latency of a message in ms. It is small but not zero, as in a data centre.
const LATENCY_MS: u64 = 3;

/// When the broker closes the connections of a client that does not answer: after two to three heartbeats of 3 s (P21).
const SILENT_MS: [u64; 2] = [6_000, 9_000];

/// The pause before a client reconnects: at most 3 s (P8).
const RECONNECT_MS: [u64; 2] = [50, 3_000];

/// The broker and its network. Clones refer to the same one.
#[derive(Clone, Debug)]
pub struct SimBroker {
    server: Arc<Mutex<Server>>,
    world: World,
}

impl SimBroker {
    /// A broker without queues.
    pub fn new(world: World) -> Self {
        let rng = world.rng().fork();
        Self { server: Arc::new(Mutex::new(Server::new(rng, LATENCY_MS))), world }
    }

    fn lock(&self) -> MutexGuard<'_, Server> {
        lock(&self.server)
    }

    /// Closes a client's connection. The client reconnects as soon as it can.
    fn disconnect(&self, client: u64, purpose: Purpose) {
        self.lock().disconnect(client, purpose);
        let broker = self.clone();
        tokio::spawn(async move {
            loop {
                let pause = broker.world.rng().between(RECONNECT_MS[0], RECONNECT_MS[1]);
                sleep(Duration::from_millis(pause)).await;
                if broker.lock().connection(client, purpose).is_some() || broker.lock().connect(client, purpose) {
                    return;
                }
            }
        });
    }

    /// The client's process is dead: its host closes the connections.
    pub fn gone(&self, client: u64) {
        self.lock().remove(client);
    }

    /// Sets whether messages to a client (`hears`) and from it (`speaks`) arrive.
    pub fn partition(&self, client: u64, hears: bool, speaks: bool) {
        if let Some(state) = self.lock().clients.get_mut(&client) {
            state.hears = hears;
            state.speaks = speaks;
            state.changed.notify_waiters();
        }
        if !hears || !speaks {
            self.disconnect_if_silent(client);
        }
    }

    /// Sets whether the client's process is stopped.
    pub fn set_absent(&self, client: u64, absent: bool) {
        if let Some(state) = self.lock().clients.get_mut(&client) {
            state.absent = absent;
        }
        if absent {
            self.disconnect_if_silent(client);
        }
    }

    /// Closes the client's connections if it still does not answer after some heartbeats.
    fn disconnect_if_silent(&self, client: u64) {
        let broker = self.clone();
        tokio::spawn(async move {
            let patience = broker.world.rng().between(SILENT_MS[0], SILENT_MS[1]);
            sleep(Duration::from_millis(patience)).await;
            let silent = {
                let server = broker.lock();
                server.clients.get(&client).is_some_and(|client| client.absent || !client.hears || !client.speaks)
            };
            if silent {
                broker.disconnect(client, Purpose::Publishing);
                broker.disconnect(client, Purpose::Consuming);
            }
        });
    }

    /// Stops the server. All connections close; the queues keep their messages.
    pub fn stop(&self) {
        self.lock().down = true;
        let clients: Vec<u64> = self.lock().clients.keys().copied().collect();
        for client in clients {
            self.disconnect(client, Purpose::Publishing);
            self.disconnect(client, Purpose::Consuming);
        }
    }

    /// Starts the server again.
    pub fn start(&self) {
        self.lock().down = false;
    }

    /// Sets the memory alarm, during which the server reads nothing from publishing connections.
    pub fn set_alarm(&self, alarm: bool) {
        self.lock().alarm = alarm;
    }

    /// Sets how long a delivery takes at most. Deliveries to a consumer follow one another, so it receives about `2_000
    /// / ms` a second; with 0 there is no limit.
    pub fn deliver_within(&self, ms: u64) {
        self.lock().delivery_ms = ms;
    }

    /// Empties all queues of one kind, for instance `events`.
    pub fn purge(&self, kind: &str) {
        self.lock().purge(kind);
    }

    /// Deletes all queues of one kind.
    pub fn delete_all(&self, kind: &str) {
        self.lock().delete_all(kind);
    }
}
