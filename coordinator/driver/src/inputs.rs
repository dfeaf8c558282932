//! Collects the inputs of a batch: everything that came while the last transaction ran.

use std::time::Duration;

use longshore_core::journal::{Comparison, JobQueue, RowsAnswer, RowsAsker};
use longshore_pipeline::STEPS_MAX;
use longshore_protocol::broker::Delivery;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Segment;
use longshore_storage::logs::chunks::{ChunkError, Sealed};
use longshore_storage::store::batch::{ChunkRow, OutboxAbout};
use longshore_storage::store::documents::DocumentChanges;
use longshore_storage::store::epoch::RENEW;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::deliveries::{Deliveries, InboundQueue};
use crate::request::Request;

/// Reports that wait for the writer. A published batch of the outbox is reported at once.
pub(crate) const REPORTS_MAX: usize = 256;

/// One input of the writer.
#[derive(Debug)]
pub(crate) enum Arrival {
    /// From the API.
    Request(Request),
    /// From a task around the writer.
    TaskResult(TaskResult),
    /// From a worker.
    Delivery(InboundQueue, Delivery),
    /// A timer of the core has expired.
    Timer,
    /// The epoch must be renewed (P21).
    Renew,
}

/// What the tasks around the writer report.
#[derive(Debug)]
pub(crate) enum TaskResult {
    /// The broker confirmed a message of the outbox.
    Confirmed { id: i64, about: OutboxAbout },
    /// The broker returned a message of the outbox: its queue does not exist.
    Returned { id: i64, about: OutboxAbout },
    /// How many messages a job queue held. `dispatched`: how many jobs had been dispatched to it when the look was
    /// ordered.
    QueueLength { queue: JobQueue, dispatched: u64, messages: u32 },
    /// The open end of a log was sealed, or that failed.
    Sealed { claim: AttemptId, chunks: Result<Vec<(ChunkRow, Sealed)>, ChunkError> },
    /// Some of a log was read for a follower.
    Copied(LogPiece),
    /// Sources were compared for the core.
    Compared { comparison: Box<Comparison>, obstacle: Option<String> },
    /// Rows were read for the core.
    Rows { by: RowsAsker, answer: RowsAnswer },
    /// Deliveries of a webhook were tried. The reply comes once that is saved.
    Documents { changes: DocumentChanges, reply: oneshot::Sender<()> },
}

/// The next lines of the log that an attempt follows (P26).
#[derive(Debug)]
pub(crate) struct LogPiece {
    pub(crate) follower: AttemptId,
    pub(crate) segments: Vec<Segment>,
    /// Only in the last piece: whether nothing was missing.
    pub(crate) whole: Option<bool>,
    /// Bounds the pieces in memory.
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// Everything that the writer takes inputs from.
pub(crate) struct Inputs<'a> {
    commands: &'a mut mpsc::Receiver<Request>,
    reports: mpsc::Receiver<TaskResult>,
    deliveries: Deliveries,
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

    /// Waits for an input and adds those that are there already. `timer` is how long until the core wants to be woken.
    /// `None` once `stop` is cancelled.
    pub(crate) async fn next_batch(
        &mut self,
        timer: Option<Duration>,
        stop: &CancellationToken,
    ) -> Option<Vec<Arrival>> {
        let first = tokio::select! {
            biased;
            () = stop.cancelled() => return None,
            // Every second, however busy the others are.
            _ = self.renew.tick() => Arrival::Renew,
            Some(command) = self.commands.recv() => Arrival::Request(command),
            Some(report) = self.reports.recv() => Arrival::TaskResult(report),
            (source, delivery) = self.deliveries.next() => Arrival::Delivery(source, delivery),
            () = tokio::time::sleep(timer.unwrap_or_default()), if timer.is_some() => Arrival::Timer,
        };
        let mut steps = if let Arrival::Request(command) = &first { command.steps() } else { 0 };
        let mut batch = vec![first];
        // Each waiting command may be the largest run: all of them at once could take longer than the epoch lapses.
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
        batch.extend(self.deliveries.ready().into_iter().map(|(source, delivery)| Arrival::Delivery(source, delivery)));
        Some(batch)
    }
}
