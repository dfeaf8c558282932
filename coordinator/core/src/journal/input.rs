//! The inputs that the core reacts to, such as users' requests, workers' messages and clock ticks.

use std::collections::BTreeSet;

use longshore_pipeline::Pipeline;
use longshore_protocol::event::{AttemptId, EventMessage};
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::{EngineId, Epoch, ExecutionId, RunId, SnapshotId, WorkerId};

use super::cache::{CacheKey, CacheRecord, Comparison, ImageName};
use super::effect::JobQueue;
use super::image_pins::ImagePin;
use super::outcome::NotPassed;
use super::rows::{RowsAnswer, RowsAsker};

/// An event that the core must react to. The core tolerates any input arriving twice, late, or never.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "heartbeats are frequent, and few inputs are in memory at once")]
pub enum Input {
    /// This coordinator became the leader (P21): every worker gets a full lease (P8).
    Lead {
        /// The number of this period of leadership.
        epoch: Epoch,
    },
    /// A client submitted a run. Ignored if the id is known.
    Submit {
        /// The run's id, chosen by the client.
        run: RunId,
        /// The tenant, taken from the client's token.
        tenant: String,
        /// The pipeline, validated, with the blobs of its sources.
        pipeline: Box<Pipeline>,
    },
    /// Someone cancelled a run. Ignored if it is unknown or settled.
    Cancel {
        /// The run.
        run: RunId,
        /// Who cancelled the run.
        by: CancelledBy,
    },
    /// The user cancelled some steps of a run. Unknown and settled ones are ignored.
    CancelSteps {
        /// The run.
        run: RunId,
        /// The steps.
        steps: Vec<ExecutionId>,
    },
    /// A person approved some steps of a run. Steps that are not waiting for approval are ignored.
    Approve {
        /// The run.
        run: RunId,
        /// The steps.
        steps: Vec<ExecutionId>,
        /// The approver's name, or an empty string if it is unknown.
        by: String,
    },
    /// The user asks to retry the steps of a settled run that did not pass. Ignored where
    /// [`Core::retryable`](crate::Core::retryable) refuses.
    Retry {
        /// The run.
        run: RunId,
        /// Retry only steps with these outcomes. An empty list means all.
        only: Vec<NotPassed>,
        /// Retry only these steps. An empty list means all steps except allowed failures.
        named: Vec<ExecutionId>,
    },
    /// A worker's numbered event (P9).
    Event(EventMessage),
    /// A worker's heartbeat (P7).
    Heartbeat(Heartbeat),
    /// A tick, which the leader sends to itself once a second, came back through the heartbeat queue (P8). Ignored if
    /// another leader sent it.
    Tick {
        /// The epoch of the leader that sent the tick.
        epoch: Epoch,
    },
    /// The broker reported the length of a job queue (P6).
    QueueLength {
        /// The queue.
        queue: JobQueue,
        /// The number of jobs in the queue.
        messages: u32,
    },
    /// Lists the workers whose next job is still in the outbox, so they cannot accept it yet (P6). The driver sends
    /// this input before each tick.
    Unpublished {
        /// The workers.
        workers: BTreeSet<WorkerId>,
    },
    /// The broker returned a job, because its queue does not exist.
    Unroutable {
        /// The job's attempt.
        claim: AttemptId,
    },
    /// An attempt's output is stored without a gap, from the start up to `offsets` (P14).
    Stored {
        /// The attempt.
        claim: AttemptId,
        /// The end of the stored output.
        offsets: Offsets,
    },
    /// Output has arrived, but some output before it is missing (P14).
    Gap {
        /// The attempt.
        claim: AttemptId,
        /// The end of the stored output.
        stored: Offsets,
    },
    /// The answer to one of [`Core::cache_lookups`](crate::Core::cache_lookups) (P25).
    LookedUp {
        /// The key.
        key: CacheKey,
        /// The cache record for the key, if any. It must reflect every cache change that the core has decided so far.
        record: Option<Box<CacheRecord>>,
    },
    /// The answer to one of [`Core::pin_lookups`](crate::Core::pin_lookups) (P24).
    PinLookedUp {
        /// The run and the image name.
        key: (RunId, ImageName),
        /// The stored pin, if any. It must reflect every change that the core has decided so far.
        pin: Option<ImagePin>,
    },
    /// The answer to one of [`Decision::comparisons`](crate::Decision::comparisons) (P36).
    Compared {
        /// The comparison that was requested.
        comparison: Box<Comparison>,
        /// Why the snapshot cannot be updated, as a message for the user. `None` if it can be updated.
        obstacle: Option<String>,
    },
    /// An attempt that reuses another step's result has received its copy of that step's log. The original log is
    /// closed, and every readable part was copied.
    LogCopied {
        /// The attempt that received the copy.
        claim: AttemptId,
        /// The end of its stored output.
        stored: Offsets,
        /// Whether the original log had no gap.
        whole: bool,
    },
    /// The answer to a [`RowsWanted`](super::RowsWanted) (P32).
    Rows {
        /// The step that requested the rows.
        by: RowsAsker,
        /// The rows.
        answer: RowsAnswer,
    },
    /// Remove these snapshots, because the runs that kept them were deleted (P27). Snapshots that an open run needs are
    /// not removed.
    RemoveSnapshots {
        /// The snapshots, each with a Docker Engine that is known to have it even if no heartbeat has listed it.
        snapshots: Vec<(SnapshotId, EngineId)>,
    },
    /// An operator starts or stops draining a worker (P30).
    Drain {
        /// The worker.
        worker: WorkerId,
        /// Whether the worker must stop taking jobs.
        draining: bool,
    },
    /// A user has requested a debug session (P31). Sessions are not recorded in the journal.
    Debug {
        /// The worker that shall serve the session.
        worker: WorkerId,
        /// The session's id.
        session: ExecutionId,
    },
    /// The clock has jumped. This must be the first input with the new time.
    ClockJumped {
        /// The time that the clock skipped; negative if it was set back.
        by_ms: i64,
    },
    /// Time passed: a backoff or a deadline may be over.
    WakeUp,
}
