//! The lease clock (P8). The leader sends itself one tick message a second through the heartbeat queue, with at most
//! one tick in flight.
//!
//! The time since a worker's last heartbeat is measured in ticks that have come back. So anything that delays the
//! heartbeats in the queue also stops the clock.

use std::time::Duration;

use longshore_protocol::broker::Outgoing;
use longshore_protocol::heartbeat::HeartbeatMessage;
use longshore_protocol::process::watch;
use longshore_protocol::{Epoch, wire};
use tokio::time::{Instant, MissedTickBehavior};

use crate::{SHARD, Shared};

/// Sends ticks until the future is dropped. `returned` holds the number of the newest tick that came back.
pub(crate) async fn send_ticks(shared: Shared, epoch: Epoch, mut returned: watch::Receiver<u64>) {
    let Shared { broker, topology, tick, lease, .. } = shared;
    let to = topology.heartbeats(SHARD).address();
    let mut interval = tokio::time::interval(tick);
    // After a stall the clock continues from now, without making up for missed ticks.
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut number = 0;
    loop {
        interval.tick().await;
        number += 1;
        let body = wire::encode(&HeartbeatMessage::Tick { epoch, number });
        let sent = Instant::now();
        // Unlike a heartbeat, a tick is persistent, because a lost one stops the clock for a whole lease.
        // Retry with the same tick number, so that the tick counts only once if the broker delivers both copies.
        while let Err(error) = broker.publish(vec![Outgoing::new(to.clone(), body.clone())]).await {
            tracing::debug!(%error, number, "the broker did not confirm a tick of the lease clock");
            interval.tick().await;
        }
        // Wait at most one lease duration for the tick. After that, it has expired in its queue and will not come back.
        drop(tokio::time::timeout(lease, returned.wait_for(|returned| *returned >= number)).await);
        metrics::histogram!("longshore_tick_delay_seconds").record(sent.elapsed());
        // Wait a whole interval before the next tick, however long this tick took, so that a lease never expires early.
        interval.reset();
    }
}

/// Whether a tick came back in time. Only a timely tick counts towards leases.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    InTime,
    Late(Duration),
    /// The first tick came back long after this coordinator became the leader. The delay may only be the time that it
    /// took to connect to the broker.
    SlowStart,
}

/// Tracks the tick messages that the leader sent to itself and has received back from the broker.
#[derive(Debug)]
pub(crate) struct ReturnedTicks {
    last: u64,
    at: Instant,
}

impl ReturnedTicks {
    /// Creates the tracker. Call this before the first tick is sent.
    pub(crate) fn new() -> Self {
        Self { last: 0, at: Instant::now() }
    }

    /// Records a tick that came back. Returns `None` for a duplicate.
    ///
    /// The heartbeat queue drops messages that are older than the lease duration. If a tick came back within half a
    /// lease duration, no heartbeat that was sent up to half a lease duration before the tick was dropped. A slower
    /// tick shows only that this coordinator is behind, and not that any worker is silent. The time is measured from
    /// the return of the previous tick, because each tick is sent after that.
    pub(crate) fn returned(&mut self, number: u64, lease: Duration) -> Option<Arrival> {
        if number <= self.last {
            return None;
        }
        let took = self.at.elapsed();
        let arrival = match self.last {
            _ if took <= lease / 2 => Arrival::InTime,
            0 => Arrival::SlowStart,
            _ => Arrival::Late(took),
        };
        *self = Self { last: number, at: Instant::now() };
        Some(arrival)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(30);

    #[tokio::test(start_paused = true)]
    async fn the_wait_for_the_broker_is_not_a_late_heartbeat() {
        let mut ticks = ReturnedTicks::new();
        tokio::time::advance(LEASE).await;
        assert_eq!(ticks.returned(1, LEASE), Some(Arrival::SlowStart));
        tokio::time::advance(LEASE / 2).await;
        assert_eq!(ticks.returned(2, LEASE), Some(Arrival::InTime));
        tokio::time::advance(LEASE).await;
        assert_eq!(ticks.returned(3, LEASE), Some(Arrival::Late(LEASE)));
        assert_eq!(ticks.returned(3, LEASE), None);
    }
}
