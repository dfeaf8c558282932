//! Consumes the three queues through which workers send events, heartbeats and output, and decides how much of each
//! goes into the writer's next batch.

use std::time::Duration;

use futures_util::FutureExt;
use longshore_protocol::broker::{Broker, BrokerError, Consumer, Delivery};
use longshore_protocol::topology::Topology;
use longshore_protocol::wire;
use longshore_storage::store::epoch::RENEW;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::SHARD;

/// The limit of unacknowledged event messages. Each worker has one message in flight, and in a large fleet most of them
/// hold one event.
const PREFETCH_EVENTS: u16 = 1_024;

/// About how many events a batch has at most. Saving them takes about 300 ms, which is a tenth of the time after which
/// leadership expires unless it is renewed (P21).
const EVENTS_MAX: usize = 2_000;

/// The limit of unacknowledged heartbeats: as many as a fleet of a thousand workers sends while an fsync takes 100 ms.
/// Most heartbeats are small, so they need little memory.
const PREFETCH_HEARTBEATS: u16 = 256;

/// About how many bytes of heartbeats a batch has at most. A heartbeat with whole lists can have 256 KiB and take the
/// core several milliseconds, so hundreds of those would hold up results and the renewal of leadership (P21).
const HEARTBEAT_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The limit of unacknowledged output messages. Most are small, and a full batch of events needs as many, because each
/// step that prints sends at least one. At 256 KiB each they would hold 128 MiB, but that takes 16 workers that all send
/// faster than the store writes (P15).
const PREFETCH_OUTPUT: u16 = 512;

/// About how much output a batch has at most. Its transaction takes about 30 ms, which is the longest that a result can
/// wait behind output. Meanwhile the output is in memory three times: as segments, as rows and inside the database.
const OUTPUT_BYTES_MAX: usize = 3 * 1024 * 1024;

/// The same for a batch that somebody is waiting for, because it has events or requests. One more row is allowed for
/// each event, so that the logs of short steps keep up with their results.
const OUTPUT_BYTES_BESIDE_RESULTS: usize = OUTPUT_BYTES_MAX / 8;

/// Storing the output of one more attempt takes as long as storing this many more bytes.
const ROW_BYTES: usize = 4 * 1024;

/// How long output stays in its queue after a batch whose output was all gathered. The workers have held such output
/// for much longer, and a transaction for each of their messages would keep the writer busy.
const GATHERED_PAUSE: Duration = Duration::from_millis(40);

/// Whether the output that follows a batch is urgent, judging by that batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextOutput {
    AtOnce,
    CanWait,
}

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
    /// Whether the last batch took little output, and left none.
    has_little_output: bool,
    output_paused_until: Option<Instant>,
}

impl Deliveries {
    /// Creates a reader that has no consumers yet. The consumers arrive through `connecting` once the broker is
    /// connected. Until then, runs can be submitted and shown.
    pub(crate) fn new(connecting: mpsc::Receiver<[Consumer; 3]>) -> Self {
        Self { connecting, consumers: None, has_little_output: true, output_paused_until: None }
    }

    /// Returns the next message. Events have the highest priority, then heartbeats, then output. Cancel safe.
    pub(crate) async fn next(&mut self) -> (InboundQueue, Delivery) {
        if self.consumers.is_none() {
            self.consumers = self.connecting.recv().await;
        }
        // If there are still no consumers, this coordinator is about to stop leading. Wait here until the task is
        // cancelled.
        let Some([events, heartbeats, output]) = &mut self.consumers else { return std::future::pending().await };
        let paused_until = self.output_paused_until;
        let output = async {
            if let Some(until) = paused_until {
                sleep_until(until).await;
            }
            output.next().await
        };
        tokio::select! {
            biased;
            Some(delivery) = events.next() => (InboundQueue::Events, delivery),
            Some(delivery) = heartbeats.next() => (InboundQueue::Heartbeats, delivery),
            Some(delivery) = output => (InboundQueue::Output, delivery),
            // All three consumers ended: the broker was closed, and this process is about to end.
            else => std::future::pending().await,
        }
    }

    /// The messages that have already arrived. Takes a limited amount from each queue, so that none starves another.
    /// `is_awaited` says whether the batch has an event or a request already.
    pub(crate) fn ready(&mut self, is_awaited: bool) -> Vec<(InboundQueue, Delivery)> {
        let Some([events, heartbeats, output]) = &mut self.consumers else { return Vec::new() };
        let mut ready = Vec::new();
        let mut take = |source, consumer: &mut Consumer, limit: usize, cost: fn(&[u8]) -> usize| {
            let mut taken = 0;
            while taken < limit
                && let Some(Some(delivery)) = consumer.next().now_or_never()
            {
                taken += cost(&delivery.body);
                ready.push((source, delivery));
            }
            taken
        };
        let events = take(InboundQueue::Events, events, EVENTS_MAX, wire::count);
        take(InboundQueue::Heartbeats, heartbeats, HEARTBEAT_BYTES_MAX, <[u8]>::len);
        self.output_paused_until.take_if(|until| *until <= Instant::now());
        if self.output_paused_until.is_none() {
            let beside_results = OUTPUT_BYTES_MAX.min(OUTPUT_BYTES_BESIDE_RESULTS + events * ROW_BYTES);
            let limit = if is_awaited || events > 0 { beside_results } else { OUTPUT_BYTES_MAX };
            let taken = take(InboundQueue::Output, output, limit, |body| body.len() + ROW_BYTES * wire::count(body));
            let messages = ready.iter().filter(|(source, _)| *source == InboundQueue::Output).count();
            self.has_little_output = taken < limit && messages < usize::from(PREFETCH_OUTPUT / 2);
        }
        ready
    }

    /// Lets more output collect before the next batch takes any, unless that output is urgent or plentiful.
    pub(crate) fn pace_output(&mut self, next: NextOutput) {
        if next == NextOutput::CanWait && self.has_little_output {
            self.output_paused_until = Some(Instant::now() + GATHERED_PAUSE);
        }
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
