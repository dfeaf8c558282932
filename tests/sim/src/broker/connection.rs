//! A client's link to the server: two connections over a network with delays and losses.

use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::broker::BrokerError;
use longshore_protocol::process::simulated::Process;
use parking_lot::MutexGuard;
use tokio::time::sleep;

use super::server::{Purpose, Server, lost};
use super::{LATENCY_MS, SimBroker};
use crate::world::World;

/// The longest delay of a message. It is shorter than a lease, but longer than the time after which a heartbeat is
/// resent.
const DELAY_MS: u64 = 2_000;

/// How often lost packets are sent again.
const RETRANSMIT: Duration = Duration::from_millis(200);

/// One process's two connections (P2). They close when this is dropped.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) broker: SimBroker,
    pub(super) id: u64,
    /// `None` in tests without processes.
    pub(super) process: Option<Process>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.lock().remove(self.id);
    }
}

impl Connection {
    pub(super) fn new(broker: SimBroker, process: Option<Process>) -> Self {
        let id = broker.lock().add_client();
        Self { broker, id, process }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Server> {
        self.broker.lock()
    }

    pub(super) fn world(&self) -> &World {
        &self.broker.world
    }

    /// Marks a point at which the simulator may kill or suspend the process.
    pub(super) async fn point(&self) {
        if let Some(process) = &self.process {
            process.point().await;
        }
    }

    /// Sends a request and waits for the answer. Fails if the connection is lost meanwhile.
    pub(super) async fn request<T>(
        &self,
        purpose: Purpose,
        act: impl FnOnce(&mut Server) -> Result<T, BrokerError>,
    ) -> Result<T, BrokerError> {
        self.point().await;
        let connection = self.connected(purpose).await?;
        self.travel().await;
        self.until_open(purpose, connection, Self::speaks).await?;
        let answer = act(&mut self.lock())?;
        self.travel().await;
        self.until_open(purpose, connection, Self::hears).await?;
        Ok(answer)
    }

    /// Waits for a connection. Returns its number.
    pub(super) async fn connected(&self, purpose: Purpose) -> Result<u64, BrokerError> {
        loop {
            let changed = {
                let server = self.lock();
                if server.is_closed(self.id) {
                    return Err(BrokerError::Closed);
                }
                if let Some(connection) = server.connection(self.id, purpose) {
                    return Ok(connection);
                }
                let changed = server.clients.get(&self.id).map(|client| Arc::clone(&client.changed));
                changed.expect("INVARIANT: a client that is not closed is known").notified_owned()
            };
            changed.await;
        }
    }

    /// Waits as long as a message takes.
    pub(super) async fn travel(&self) {
        let mut ms = self.world().rng().below(LATENCY_MS + 1);
        if self.world().strikes("message delayed", |noise| noise.delayed) {
            ms = self.world().rng().below(DELAY_MS);
        }
        if ms > 0 {
            sleep(Duration::from_millis(ms)).await;
        }
    }

    /// Waits until the network is open in one direction: lost packets are sent again. Fails if the connection is lost
    /// before.
    pub(super) async fn until_open(
        &self,
        purpose: Purpose,
        connection: u64,
        is_open: fn(&Self) -> bool,
    ) -> Result<(), BrokerError> {
        while !self.is_lost(purpose, connection) {
            if is_open(self) {
                return Ok(());
            }
            sleep(RETRANSMIT).await;
        }
        let closed = self.lock().is_closed(self.id);
        Err(if closed { BrokerError::Closed } else { lost("it was reset") })
    }

    pub(super) fn is_lost(&self, purpose: Purpose, connection: u64) -> bool {
        self.lock().connection(self.id, purpose) != Some(connection)
    }

    /// Whether messages to the server arrive.
    pub(super) fn speaks(&self) -> bool {
        self.lock().clients.get(&self.id).is_some_and(|client| client.speaks)
    }

    /// Whether messages from the server arrive.
    pub(super) fn hears(&self) -> bool {
        self.lock().clients.get(&self.id).is_some_and(|client| client.hears)
    }
}
