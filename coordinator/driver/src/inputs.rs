//! Collects the writer's next batch: all requests, worker messages and task results that arrived during the last
//! transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use longshore_core::journal::{Comparison, JobQueue, RowsAnswer, RowsAsker};
use longshore_pipeline::STEPS_MAX;
use longshore_protocol::RunId;
use longshore_protocol::broker::Delivery;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Segment;
use longshore_storage::logs::seal::Sealed;
use longshore_storage::store::batch::OutboxAbout;
use longshore_storage::store::documents::DocumentChanges;
use longshore_storage::store::epoch::RENEW;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::deliveries::{Deliveries, InboundQueue};
use crate::request::Request;

/// How many results of background tasks may wait for the writer. Further tasks wait to report theirs.
pub(crate) const REPORTS_MAX: usize = 256;

/// One input of the writer.
#[derive(Debug)]
pub(crate) enum Arrival {
    /// A request from the API.
    Request(Request),
    /// The result of a background task.
    TaskResult(TaskResult),
    /// A message from a worker.
    Delivery(InboundQueue, Delivery),
    /// A timer of the core has expired.
    Timer,
    /// It is time for this coordinator to renew its leadership (P21).
    Renew,
}

/// What the background tasks report to the writer.
#[derive(Debug)]
pub(crate) enum TaskResult {
    /// The broker confirmed these messages of the outbox, each with its id.
    Confirmed(Vec<(i64, OutboxAbout)>),
    /// The broker returned a message of the outbox: its queue does not exist.
    Returned { id: i64, about: OutboxAbout },
    /// The measured length of a job queue, in `messages`. `dispatched` is the number of jobs that had been sent to the
    /// queue when the measurement was requested.
    QueueLength { queue: JobQueue, dispatched: u64, messages: u32 },
    /// A task has sealed some logs, or failed to.
    Sealed(Vec<Sealed>),
    /// Somebody has begun to follow logs of these runs.
    Followed(BTreeSet<RunId>),
    /// Part of a log was read, to be copied into the log of a step that reuses the result.
    Copied(LogPiece),
    /// The sources of a cached snapshot were compared with those of a step. `obstacle` says why the snapshot cannot be
    /// used.
    Compared { comparison: Box<Comparison>, obstacle: Option<String> },
    /// The data rows that the core requested were read.
    Rows { by: RowsAsker, answer: RowsAnswer },
    /// The webhook sender has results of deliveries to save. The writer replies once the changes are saved.
    Documents { changes: DocumentChanges, reply: oneshot::Sender<()> },
}

/// The next lines to copy into the log of a follower, which is an attempt that reuses another attempt's result (P26).
#[derive(Debug)]
pub(crate) struct LogPiece {
    pub(crate) follower: AttemptId,
    pub(crate) segments: Vec<Segment>,
    /// Whether the copy is complete, without gaps. Set only in the last piece.
    pub(crate) whole: Option<bool>,
    /// A semaphore permit, which limits how many pieces are in memory.
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// Everything that the writer takes inputs from.
pub(crate) struct Inputs<'a> {
    commands: &'a mut mpsc::Receiver<Request>,
    reports: mpsc::Receiver<TaskResult>,
    pub(crate) deliveries: Deliveries,
    renew: Interval,
}

impl<'a> Inputs<'a> {
    pub(crate) fn new(
        commands: &'a mut mpsc::Receiver<Request>,
        reports: mpsc::Receiver<TaskResult>,
        deliveries: Deliveries,
    ) -> Self {
        let mut renew = tokio::time::interval(RENEW);
        renew.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { commands, reports, deliveries, renew }
    }

    /// Waits for an input and adds all others that have already arrived. `timer` is how long until the core wants to be
    /// woken. `None` once `stop` is cancelled.
    pub(crate) async fn next_batch(
        &mut self,
        timer: Option<Duration>,
        stop: &CancellationToken,
    ) -> Option<Vec<Arrival>> {
        let first = tokio::select! {
            biased;
            () = stop.cancelled() => return None,
            // This branch comes before requests and messages, so that leadership is renewed every second however many
            // of them arrive.
            _ = self.renew.tick() => Arrival::Renew,
            Some(command) = self.commands.recv() => Arrival::Request(command),
            Some(report) = self.reports.recv() => Arrival::TaskResult(report),
            (source, delivery) = self.deliveries.next() => Arrival::Delivery(source, delivery),
            () = tokio::time::sleep(timer.unwrap_or_default()), if timer.is_some() => Arrival::Timer,
        };
        let mut steps = if let Arrival::Request(command) = &first { command.steps() } else { 0 };
        let mut batch = vec![first];
        // Limit the number of steps in the batch. Each waiting request may submit a run of the maximum size, and saving
        // all of them at once could take so long that leadership expires.
        while steps < STEPS_MAX
            && let Ok(command) = self.commands.try_recv()
        {
            steps += command.steps();
            batch.push(Arrival::Request(command));
        }
        for _ in 0..REPORTS_MAX {
            let Ok(report) = self.reports.try_recv() else { break };
            batch.push(Arrival::TaskResult(report));
        }
        let is_awaited =
            batch.iter().any(|it| matches!(it, Arrival::Request(_) | Arrival::Delivery(InboundQueue::Events, _)));
        let ready = self.deliveries.ready(is_awaited);
        batch.extend(ready.into_iter().map(|(source, delivery)| Arrival::Delivery(source, delivery)));
        Some(batch)
    }
}
