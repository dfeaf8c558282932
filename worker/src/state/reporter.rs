//! The queue of events (P9). Tasks put events in through the [`Reporter`]; [`events`](crate::report::events) takes them
//! out, numbers them and sends them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use longshore_protocol::event::Event;
use tokio::sync::{mpsc, oneshot};

use crate::disk::records::Records;

/// The maximum number of unconfirmed events that answer the coordinator's requests to transfer snapshots. Further
/// answers wait for the broker's confirmations, which takes milliseconds while the broker is reachable.
pub(crate) const ANSWERS_MAX: usize = 8;

/// The queue capacity that is reserved for the events of sandboxes. Each sandbox may add its `started` and `finished`,
/// and holds no slot. No host runs enough sandboxes to reach this limit, and unused queue capacity takes no memory.
const SANDBOX_EVENTS_MAX: usize = 1 << 20;

/// The sending end of the queue.
#[derive(Clone, Debug)]
pub(crate) struct Reporter {
    queue: mpsc::Sender<Queued>,
    shared: Arc<Shared>,
}

/// The receiving end of the queue.
pub(crate) struct EventQueue {
    pub(crate) events: mpsc::Receiver<Queued>,
    shared: Arc<Shared>,
}

/// An event in the queue.
pub(crate) struct Queued {
    pub(crate) content: Content,
    /// How long this event may be delayed, so that it can share a message with the next event.
    pub(crate) linger: Duration,
    pub(crate) confirmed: oneshot::Sender<()>,
}

pub(crate) enum Content {
    Event(Box<Event>),
    /// A `records` event, which reports the state of all attempts. That state is read only when the event gets its
    /// sequence number, so it reflects every earlier event (P9).
    Records,
}

#[derive(Debug, Default)]
struct Shared {
    /// The number of the last event that was handed to the broker.
    last_sent: AtomicU64,
    /// Whether a `Records` event is queued and not numbered yet. That one event answers all `sync` requests that arrive
    /// in the meantime.
    records_queued: AtomicBool,
}

/// Resolves when the broker has confirmed the event. Fails if the worker stops first.
pub(crate) type Confirmation = oneshot::Receiver<()>;

/// Creates the event queue, with enough capacity for the worker's slots and for the attempts that it took over after a
/// restart.
pub(crate) fn queue(slots: u32, adopted: &Records) -> (Reporter, EventQueue) {
    // INVARIANT: the queue is never full. Otherwise a worker whose broker accepts nothing could not even be stopped. It
    // holds `hello`, a `finished` for each adopted attempt that has finished, and `Records` once. For each slot, and
    // each adopted attempt that found no slot, it holds four events: `started` and `finished` of one attempt, then
    // `accepted` and, if the worker is stopped meanwhile, `finished` of the next one. When that `accepted` is
    // confirmed, all events before it have left the queue. Answers to orders have their own reserved capacity.
    let concurrent = slots as usize + adopted.unfinished().count();
    let (sender, events) =
        mpsc::channel(1 + adopted.finished().count() + 1 + 4 * concurrent + ANSWERS_MAX + SANDBOX_EVENTS_MAX);
    let shared = Arc::default();
    (Reporter { queue: sender, shared: Arc::clone(&shared) }, EventQueue { events, shared })
}

impl Reporter {
    /// Queues an event. Events are sent in this order.
    pub(crate) async fn send(&self, event: Event) -> Confirmation {
        self.push(Content::Event(Box::new(event)), Duration::ZERO).await
    }

    /// Queues an event that no step is waiting for, and that may be delayed by up to `linger`.
    pub(crate) async fn send_within(&self, event: Event, linger: Duration) {
        drop(self.push(Content::Event(Box::new(event)), linger).await);
    }

    /// Queues a `records` event in response to the coordinator's `sync`, unless one is already queued.
    pub(crate) async fn send_records(&self) {
        if !self.shared.records_queued.swap(true, Ordering::AcqRel) {
            drop(self.push(Content::Records, Duration::ZERO).await);
        }
    }

    async fn push(&self, content: Content, linger: Duration) -> Confirmation {
        let (confirmed, confirmation) = oneshot::channel();
        // Ignore a send error, which means that the worker has ended. The returned confirmation then fails too.
        let _ = self.queue.send(Queued { content, linger, confirmed }).await;
        confirmation
    }

    /// The number of the last event that was handed to the broker (P7).
    pub(crate) fn last_sent(&self) -> u64 {
        self.shared.last_sent.load(Ordering::Acquire)
    }
}

impl EventQueue {
    /// Gives the next number to an event that `encode` turns into a message.
    pub(crate) fn number<T>(&self, content: &Content, encode: impl FnOnce(u64) -> T) -> T {
        let number = self.shared.last_sent.load(Ordering::Relaxed) + 1;
        if matches!(content, Content::Records) {
            // Clear the flag before the attempts' records are read, so that a later `sync` request from the coordinator
            // gets a new response.
            self.shared.records_queued.store(false, Ordering::Release);
        }
        let message = encode(number);
        self.shared.last_sent.store(number, Ordering::Release);
        message
    }
}
