//! Gathers slow output that nobody follows (P15). The broker's work grows with the number of messages, and the
//! coordinator's work with the number of database rows, however few lines each of them has.
//!
//! The output waits in its spool. All attempts of a worker take their turn at the same moments, and share one message.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_protocol::broker::Outgoing;
use longshore_protocol::job::Job;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::context::Context;

/// How long the first attempt of a turn waits for the others, which are reading their spools.
const OTHERS_WAIT: Duration = Duration::from_millis(20);

/// How an attempt's output is gathered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gathering {
    /// The time between two turns. INVARIANT: not zero.
    pub(crate) time: Duration,
    /// Whether somebody follows the log, so that its output is sent at once for now.
    pub(crate) followed: bool,
}

impl Gathering {
    /// `None` if the job's coordinator expects all output at once.
    pub(crate) fn of(job: &Job) -> Option<Self> {
        (job.gather_ms > 0).then(|| Self { time: Duration::from_millis(job.gather_ms), followed: false })
    }
}

/// The output that a worker's attempts are about to send together.
#[derive(Debug)]
pub(crate) struct GatheredOutput {
    /// The turns count from the worker's start, so the workers of a fleet do not all send at the same moment.
    since: Instant,
    turn: Mutex<Turn>,
}

#[derive(Debug, Default)]
struct Turn {
    messages: Vec<Outgoing>,
    /// Tells each attempt whether the broker has confirmed the messages.
    attempts: Vec<oneshot::Sender<bool>>,
}

impl GatheredOutput {
    pub(crate) fn new() -> Self {
        Self { since: Instant::now(), turn: Mutex::default() }
    }

    /// When the next turn begins, if turns are `time` apart.
    pub(crate) fn next_turn(&self, time: Duration) -> Instant {
        let now = Instant::now();
        let passed = Duration::from_nanos_u128((now - self.since).as_nanos() % time.as_nanos());
        now + time.saturating_sub(passed)
    }
}

impl<E: Engine> Context<E> {
    /// Like [`publish_until_confirmed`](Self::publish_until_confirmed), but the messages share their bodies with the
    /// output that other attempts publish in the same turn.
    pub(crate) async fn publish_gathered(self: &Arc<Self>, messages: Vec<Outgoing>) -> bool {
        let (sender, confirmed) = oneshot::channel();
        let is_first = {
            let mut turn = self.gathered_output.turn.lock();
            for message in messages {
                message.join(&mut turn.messages);
            }
            turn.attempts.push(sender);
            turn.attempts.len() == 1
        };
        if is_first {
            // A separate task publishes the turn, because the first attempt can be abandoned meanwhile.
            let context = Arc::clone(self);
            self.sender_tasks.spawn(async move {
                tokio::time::sleep(OTHERS_WAIT).await;
                let Turn { messages, attempts } = std::mem::take(&mut *context.gathered_output.turn.lock());
                let is_confirmed = context.publish_until_confirmed(messages, "output").await;
                for attempt in attempts {
                    attempt.send(is_confirmed).ok();
                }
            });
        }
        confirmed.await.unwrap_or(false)
    }
}
