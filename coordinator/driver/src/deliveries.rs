//! Consumes the three queues through which workers send events, heartbeats and output.

use futures_util::FutureExt;
use longshore_protocol::broker::{Broker, BrokerError, Consumer, Delivery};
use longshore_protocol::topology::Topology;
use longshore_storage::store::epoch::RENEW;
use tokio::sync::mpsc;

use crate::SHARD;

/// The limit of unacknowledged event messages. Each worker has one message in flight, with at most 32 events. A full
/// batch therefore has about 2,000 events. Saving them takes about 300 ms, which is a tenth of the time after which
/// leadership expires unless it is renewed (P21).
const PREFETCH_EVENTS: u16 = 64;

/// The limit of unacknowledged heartbeats: as many as a fleet of a thousand workers sends while an fsync takes 100 ms.
/// Heartbeats are small, so they need little memory.
const PREFETCH_HEARTBEATS: u16 = 256;

/// The maximum number of unacknowledged output messages. At 256 KiB per message, they hold 3 MiB. A transaction of that
/// size takes about 30 ms. During the transaction, the output is in memory three times (as segments, as rows and inside
/// the database), and another 3 MiB of output arrives. With a limit of 8 MiB, a coordinator on a busy disk used 88 MiB
/// of memory.
const PREFETCH_OUTPUT: u16 = 12;

/// The queue that a message came from, which determines how the message is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InboundQueue {
    Events,
    Heartbeats,
    Output,
}

/// Reads the three queues, once the broker is connected.
pub(crate) struct Deliveries {
    connecting: mpsc::Receiver<[Consumer; 3]>,
    consumers: Option<[Consumer; 3]>,
}

impl Deliveries {
    /// Creates a reader that has no consumers yet. The consumers arrive through `connecting` once the broker is
    /// connected. Until then, runs can be submitted and shown.
    pub(crate) fn new(connecting: mpsc::Receiver<[Consumer; 3]>) -> Self {
        Self { connecting, consumers: None }
    }

    /// Returns the next message. Events have the highest priority, then heartbeats, then output. Cancel safe.
    pub(crate) async fn next(&mut self) -> (InboundQueue, Delivery) {
        if self.consumers.is_none() {
            self.consumers = self.connecting.recv().await;
        }
        // If there are still no consumers, this coordinator is about to stop leading. Wait here until the task is
        // cancelled.
        let Some([events, heartbeats, output]) = &mut self.consumers else { return std::future::pending().await };
        tokio::select! {
            biased;
            Some(delivery) = events.next() => (InboundQueue::Events, delivery),
            Some(delivery) = heartbeats.next() => (InboundQueue::Heartbeats, delivery),
            Some(delivery) = output.next() => (InboundQueue::Output, delivery),
            // All three consumers ended: the broker was closed, and this process is about to end.
            else => std::future::pending().await,
        }
    }

    /// The messages that have already arrived. Takes at most the prefetch limit from each queue, so that none starves
    /// another.
    pub(crate) fn ready(&mut self) -> Vec<(InboundQueue, Delivery)> {
        let Some([events, heartbeats, output]) = &mut self.consumers else { return Vec::new() };
        let mut ready = Vec::new();
        for (source, consumer, limit) in [
            (InboundQueue::Events, events, PREFETCH_EVENTS),
            (InboundQueue::Heartbeats, heartbeats, PREFETCH_HEARTBEATS),
            (InboundQueue::Output, output, PREFETCH_OUTPUT),
        ] {
            for _ in 0..limit {
                let Some(Some(delivery)) = consumer.next().now_or_never() else { break };
                ready.push((source, delivery));
            }
        }
        ready
    }
}

/// Declares the coordinator's queues and consumes them; retries until the broker allows it. A worker that publishes to
/// them earlier loses its channel, because the exchange does not exist yet.
pub(crate) async fn consume(broker: &dyn Broker, topology: &Topology, connected: &mpsc::Sender<[Consumer; 3]>) {
    loop {
        let consuming = async {
            broker.declare(&topology.of_coordinator(SHARD)).await?;
            let events = broker.consume(&topology.events(SHARD), PREFETCH_EVENTS).await?;
            let heartbeats = broker.consume(&topology.heartbeats(SHARD), PREFETCH_HEARTBEATS).await?;
            let output = broker.consume(&topology.output(SHARD), PREFETCH_OUTPUT).await?;
            Ok::<_, BrokerError>([events, heartbeats, output])
        };
        match consuming.await {
            Ok(consumers) => return drop(connected.send(consumers).await),
            Err(error) => tracing::error!(%error, "cannot consume the broker's queues; retrying"),
        }
        tokio::time::sleep(RENEW).await;
    }
}
