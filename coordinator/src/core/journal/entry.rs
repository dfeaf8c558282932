//! What is journalled: facts and decisions, in the order in which they became true.

use longshore_protocol::event::{AttemptResult, Hello};
use longshore_protocol::job::Base;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, ExecutionId, Incarnation, Outcome, RunId, SnapshotId, WorkerId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::effect::JobQueue;
use super::outcome::{NotPassed, RunOutcome};
use crate::pipeline::Pipeline;

/// One entry of the journal. The state is the sum of its entries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Entry {
    /// A run was accepted.
    Submitted {
        /// Its id.
        run: RunId,
        /// Its owner.
        tenant: String,
        /// The whole pipeline.
        pipeline: Box<Pipeline>,
    },
    /// The end of a run was requested.
    CancelAsked {
        /// The run.
        run: RunId,
        /// Who requested it.
        by: CancelledBy,
    },
    /// The user cancelled one step. The rest of its run goes on, except for what waits for the step.
    StepCancelAsked {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
    },
    /// A settled run was reopened: these steps, which had not passed, run again with a new count of retries.
    RetryAsked {
        /// The run.
        run: RunId,
        /// What the user asked for; empty for every step that had not passed.
        only: Vec<NotPassed>,
        /// The steps, in the pipeline's order.
        steps: Vec<ExecutionId>,
    },
    /// A worker's events up to this number are processed (P9).
    #[serde(rename = "heard")]
    EventsProcessed {
        /// The worker.
        worker: WorkerId,
        /// The start of it that sent them.
        incarnation: Incarnation,
        /// The highest number.
        number: u64,
    },
    /// A worker started an incarnation (P10). Entries of their own hold the records that it brought.
    Joined {
        /// The worker.
        worker: WorkerId,
        /// This start of it.
        incarnation: Incarnation,
        /// Its greeting, with `records` left empty.
        hello: Hello,
    },
    /// A worker whose lease had ended sent a heartbeat again.
    #[serde(rename = "back")]
    WorkerReturned {
        /// The worker.
        worker: WorkerId,
    },
    /// A worker's lease ended (P8).
    LeaseEnded {
        /// The worker.
        worker: WorkerId,
    },
    /// An attempt's job was put on a queue.
    Dispatched {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// The queue.
        queue: JobQueue,
        /// The files that the attempt starts from.
        base: JournaledBase,
        /// Of a step with a cache key: which workers were asked for it. Missing in older journals.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cache: Option<CacheLook>,
    },
    /// The first claim of an attempt (P5): the attempt has an owner from now on.
    Accepted {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// The owner.
        worker: WorkerId,
        /// The number of the event with the claim. Where a heartbeat had it first (P7), the number of the next event.
        /// Older journals have 0 for that.
        number: u64,
    },
    /// The command's process started.
    Started {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// The container's name, for people.
        container: String,
    },
    /// An attempt ended (P11).
    Ended {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// How it ended.
        end: End,
    },
    /// A step gets another attempt, not before this moment.
    Retried {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The reason, for `why` and for the retry counters.
        because: RetryCause,
        /// Milliseconds since the Unix epoch.
        not_before_ms: u64,
    },
    /// A step's outcome is final: once, until the user retries it (promise 1).
    Settled {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The final outcome.
        outcome: Outcome,
    },
    /// Every step of a run is settled.
    RunSettled {
        /// The run.
        run: RunId,
        /// The run's outcome.
        outcome: RunOutcome,
    },
    /// The log of an attempt will not grow any more (P14).
    LogClosed {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// What is missing at its end.
        gap: LogGap,
    },
    /// No step needs an ephemeral snapshot any more: its worker was told to remove it.
    SnapshotDropped {
        /// The run.
        run: RunId,
        /// The step whose files it holds.
        execution: ExecutionId,
        /// Its name.
        snapshot: SnapshotId,
    },
    /// No step will continue in a parked container: its worker was told to remove it.
    Released {
        /// The run.
        run: RunId,
        /// The step whose files it holds.
        execution: ExecutionId,
    },
    /// A step's files are gone or out of reach, and another step needs them (P20).
    #[serde(rename = "left_lost")]
    FilesLost {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// For people.
        reason: String,
    },
    /// A step runs again to rebuild its files, as an execution of its own (P20).
    #[serde(rename = "remake_begun")]
    RebuildStarted {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The new execution: [`ExecutionId::of_rebuild`].
        #[serde(rename = "remake")]
        rebuild: ExecutionId,
    },
}

/// Which workers could have had a step's cached files when it was dispatched: explains a cache miss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheLook {
    /// Live workers of the step's pool.
    pub asked: u32,
    /// The first of them by id, so that people recognise the fleet.
    pub named: Vec<WorkerId>,
    /// Those that had not reported their snapshots yet.
    #[serde(default)]
    pub silent: u32,
    /// Those that had the files, first ones only.
    pub has: Vec<WorkerId>,
}

/// The files that an attempt starts from: a job's [`Base`] without what only its worker needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum JournaledBase {
    /// An image.
    Image {
        /// As the user wrote it.
        reference: String,
    },
    /// Its parent's files.
    Parent {
        /// The parent, or its rebuild.
        execution: ExecutionId,
        /// The attempt that wrote them.
        attempt: Attempt,
        /// Their snapshot, if they were committed.
        snapshot: Option<SnapshotId>,
    },
    /// Its parent's files, in journals from before containers were parked. Read, never written.
    Snapshot {
        /// The parent's snapshot.
        id: SnapshotId,
    },
}

impl From<&Base> for JournaledBase {
    fn from(base: &Base) -> Self {
        match base.clone() {
            Base::Image { reference, pinned: _ } => Self::Image { reference },
            Base::Parent { execution, attempt, snapshot, image: _ } => Self::Parent { execution, attempt, snapshot },
        }
    }
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum End {
    /// Its owner reported this; or the coordinator itself, of an attempt that no worker could run.
    Finished(AttemptResult),
    /// Its owner was lost, or lost the attempt.
    Lost {
        /// For people.
        reason: String,
    },
    /// Its job reached no worker (P6): dispatched again, charged to nobody.
    Gone {
        /// For people.
        reason: String,
    },
    /// No worker claimed it within its `queue_timeout`.
    Expired {
        /// For people, with a hint.
        reason: String,
    },
    /// It was cancelled before a worker claimed it.
    Withdrawn,
}

/// Why a step gets another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RetryCause {
    /// The fleet failed: charged to the fleet's retries.
    Infra,
    /// The job reached no worker: charged to nobody (P6).
    Gone,
    /// The step failed: charged to the user's `retry` rule.
    User,
    /// Its parent's files were not where it was sent: charged to nobody (P20).
    Lineage,
    /// Its worker shut down: charged to nobody.
    HandedBack,
    /// It is exclusive, and no `go` came in time, so it never began: charged to nobody (P18).
    GoVoid,
}

/// What is missing at a log's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum LogGap {
    /// Nothing.
    None,
    /// This many bytes of each stream, by the length that `finished` reported.
    Bytes {
        /// Of each stream.
        missing: Offsets,
    },
    /// Unknown: the worker was lost before it reported `finished`.
    EndUnknown,
}

impl Entry {
    /// Its run; `None` if it is about a worker.
    pub fn run(&self) -> Option<RunId> {
        match self {
            Self::EventsProcessed { .. }
            | Self::Joined { .. }
            | Self::WorkerReturned { .. }
            | Self::LeaseEnded { .. } => None,
            Self::Submitted { run, .. }
            | Self::CancelAsked { run, .. }
            | Self::StepCancelAsked { run, .. }
            | Self::RetryAsked { run, .. }
            | Self::Dispatched { run, .. }
            | Self::Accepted { run, .. }
            | Self::Started { run, .. }
            | Self::Ended { run, .. }
            | Self::Retried { run, .. }
            | Self::Settled { run, .. }
            | Self::RunSettled { run, .. }
            | Self::LogClosed { run, .. }
            | Self::SnapshotDropped { run, .. }
            | Self::Released { run, .. }
            | Self::FilesLost { run, .. }
            | Self::RebuildStarted { run, .. } => Some(*run),
        }
    }

    /// Its `type` in the journal.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Submitted { .. } => "submitted",
            Self::CancelAsked { .. } => "cancel_asked",
            Self::StepCancelAsked { .. } => "step_cancel_asked",
            Self::RetryAsked { .. } => "retry_asked",
            Self::EventsProcessed { .. } => "heard",
            Self::Joined { .. } => "joined",
            Self::WorkerReturned { .. } => "back",
            Self::LeaseEnded { .. } => "lease_ended",
            Self::Dispatched { .. } => "dispatched",
            Self::Accepted { .. } => "accepted",
            Self::Started { .. } => "started",
            Self::Ended { .. } => "ended",
            Self::Retried { .. } => "retried",
            Self::Settled { .. } => "settled",
            Self::RunSettled { .. } => "run_settled",
            Self::LogClosed { .. } => "log_closed",
            Self::SnapshotDropped { .. } => "snapshot_dropped",
            Self::Released { .. } => "released",
            Self::FilesLost { .. } => "left_lost",
            Self::RebuildStarted { .. } => "remake_begun",
        }
    }

    /// Its run or worker, for messages.
    pub fn subject(&self) -> String {
        match self {
            Self::EventsProcessed { worker, .. }
            | Self::Joined { worker, .. }
            | Self::WorkerReturned { worker }
            | Self::LeaseEnded { worker } => format!("worker {worker}"),
            _ => self.run().map(|run| format!("run {run}")).unwrap_or_default(),
        }
    }
}
