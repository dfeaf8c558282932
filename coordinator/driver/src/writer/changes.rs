//! Collects the changes from one batch of inputs: the database rows to save, and the actions to take once they are
//! saved.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::NotRetried;
use longshore_core::journal::{CacheChange, CacheKey, ImageName, PinChange, RowsWanted, SecretsWanted};
use longshore_protocol::broker::Delivery;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Offsets;
use longshore_protocol::{ExecutionId, RunId, WorkerId};
use longshore_storage::store::batch::Batch;
use tokio::sync::oneshot;

use super::submit::KnownRuns;
use super::workers::UnknownWorkers;
use crate::open_rows::ClosedRow;
use crate::request::SubmitReply;

#[derive(Default)]
pub(super) struct Changes {
    pub(super) batch: Batch,
    /// Changes of cache records that are not in the batch yet.
    pub(super) cache: Vec<(CacheKey, CacheChange)>,
    /// Changes of image pins that are not in the batch yet.
    pub(super) image_pins: Vec<((RunId, ImageName), PinChange)>,
    /// Secrets that must be sent to workers, and whose messages have not been added to the outbox yet.
    pub(super) secrets: Vec<SecretsWanted>,
    /// Data rows to read once the batch is saved.
    pub(super) rows_wanted: Vec<RowsWanted>,
    /// The data rows that finished, keyed by the execution id of each row's first step.
    pub(super) closed_rows: BTreeMap<ExecutionId, ClosedRow>,
    /// Runs whose summary changed.
    pub(super) runs: BTreeSet<RunId>,
    /// Steps whose view changed, by index.
    pub(super) steps: BTreeSet<(RunId, usize)>,
    /// What the store knows about the runs that the batch submits.
    pub(super) known: KnownRuns,
    /// The pipeline hashes of new runs.
    pub(super) hashes: BTreeMap<RunId, String>,
    /// Runs that are settled, with all logs closed.
    pub(super) done: Vec<RunId>,
    /// Whether the views of all workers are due for an update.
    pub(super) workers_changed: bool,
    /// The workers that have joined, returned or were lost.
    pub(super) workers: BTreeSet<WorkerId>,
    pub(super) unknown_workers: UnknownWorkers,
    /// New bytes of output.
    pub(super) output: Offsets,
    /// Whether some output of the batch was gathered by its worker.
    pub(super) has_gathered_output: bool,
    /// Whether some output of the batch was not gathered, so that somebody may be waiting for the output after it.
    pub(super) has_urgent_output: bool,
    /// Logs whose unfinished lines changed.
    pub(super) partials: BTreeSet<AttemptId>,
    pub(super) replies: Replies,
    /// Messages to acknowledge.
    pub(super) acks: Vec<Delivery>,
}

/// Replies to commands, sent once the batch is saved.
#[derive(Default)]
pub(super) struct Replies {
    pub(super) submits: Vec<(oneshot::Sender<SubmitReply>, SubmitReply)>,
    pub(super) saved: Vec<oneshot::Sender<()>>,
    /// The callers whose requests were accepted, and who will receive `true`. Refusals are sent at once.
    pub(super) accepted: Vec<oneshot::Sender<bool>>,
    pub(super) deletions: Vec<(oneshot::Sender<Vec<RunId>>, Vec<RunId>)>,
    pub(super) retries: Vec<oneshot::Sender<Result<(), NotRetried>>>,
}

impl Replies {
    /// Sends all replies, and ignores callers that are no longer waiting.
    pub(super) fn send(self) {
        for (reply, answer) in self.submits {
            reply.send(answer).ok();
        }
        for reply in self.saved {
            reply.send(()).ok();
        }
        for reply in self.accepted {
            reply.send(true).ok();
        }
        for (reply, runs) in self.deletions {
            reply.send(runs).ok();
        }
        for reply in self.retries {
            reply.send(Ok(())).ok();
        }
    }
}

impl Changes {
    /// Whether there is nothing to save. Call this once the logs' lines are in the batch.
    pub(super) fn is_empty(&self) -> bool {
        let Batch {
            entries,
            archived: _, // empty unless there are entries
            results: _,  // empty unless there are entries
            runs,
            steps,
            outbox,
            outbox_done,
            logs,
            log_rows,
            log_ends,
            chunks,
            cache,
            pins,
            secrets,
            documents,
            expire_documents: _,
            cleanup,
            deleted,
        } = &self.batch;
        let rows = entries.len() + runs.len() + steps.len() + outbox.len() + outbox_done.len();
        let log_rows = logs.len() + log_rows.len() + log_ends.len() + chunks.len();
        let kept = cache.len() + pins.len() + secrets.len() + documents.len() + cleanup.len() + deleted.len();
        rows + log_rows + kept + self.runs.len() + self.steps.len() == 0
    }
}
