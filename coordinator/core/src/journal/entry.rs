//! The types of journal entries. The journal records facts and the core's decisions in the order in which they
//! happened.

use longshore_pipeline::{Pipeline, RowData};
use longshore_protocol::event::{AttemptId, Hello};
use longshore_protocol::features::DatasetVersion;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::transfer::Transfer;
use longshore_protocol::{
    Attempt, DatasetName, ExecutionId, Incarnation, Outcome, PoolName, RunId, SnapshotId, WorkerId,
};
use serde::{Deserialize, Serialize};

use super::attempt::{CacheLook, End, JournaledBase, LogGap, RetryCause};
use super::cache::{ImageName, Origin, ResolvedImage, SharedResult};
use super::effect::JobQueue;
use super::evaluation::Evaluation;
use super::outcome::{NotPassed, RunOutcome};
use super::rows::{Checkpoint, OpenedRow};

/// One entry of the journal. Applying all entries in order gives the state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(tag = "type", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Entry {
    /// A run was accepted.
    Submitted {
        /// The run's id.
        run: RunId,
        /// The tenant that owns the run.
        tenant: String,
        /// The whole pipeline.
        pipeline: Box<Pipeline>,
    },
    /// A run's cancellation was requested. If the user cancels a second time, the run's clean-up steps are cancelled
    /// too.
    CancelAsked {
        /// The run.
        run: RunId,
        /// Who cancelled the run.
        by: CancelledBy,
    },
    /// The user cancelled one step. The rest of its run goes on, except for what waits for the step.
    StepCancelAsked {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
    },
    /// A step with `approval` is ready, and waits for a person from now on.
    ApprovalAsked {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
    },
    /// A person has approved a step.
    Approved {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The name of the approver or of their token. Empty if the coordinator uses no tokens.
        by: String,
    },
    /// The user retried a finished run. The listed steps, which had not passed, run again with their retry counters
    /// reset.
    RetryAsked {
        /// The run.
        run: RunId,
        /// The outcomes that the user asked to retry. An empty list means all.
        only: Vec<NotPassed>,
        /// The steps, in the pipeline's order.
        steps: Vec<ExecutionId>,
    },
    /// A worker's events up to this number are processed (P9).
    #[serde(rename = "heard")]
    #[strum(serialize = "heard")]
    EventsProcessed {
        /// The worker.
        worker: WorkerId,
        /// The worker's incarnation that sent the events.
        incarnation: Incarnation,
        /// The sequence number of the last processed event.
        number: u64,
    },
    /// A worker process started, as a new incarnation of the worker (P10). The attempt records that it reported are
    /// journalled as separate entries.
    Joined {
        /// The worker.
        worker: WorkerId,
        /// The new incarnation.
        incarnation: Incarnation,
        /// The worker's `hello`, with `records` left empty.
        hello: Hello,
    },
    /// A worker whose lease had ended sent a heartbeat again.
    #[serde(rename = "back")]
    #[strum(serialize = "back")]
    WorkerReturned {
        /// The worker.
        worker: WorkerId,
    },
    /// A worker's process was told to stop, and has sent its last heartbeat (P8). New in format 14.
    WorkerLeft {
        /// The worker.
        worker: WorkerId,
    },
    /// A worker's lease ended (P8).
    LeaseEnded {
        /// The worker.
        worker: WorkerId,
        /// Whether the worker had said that it leaves. Otherwise it is lost.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        left: bool,
    },
    /// A step that uses the results of others is ready, and its condition holds.
    Evaluated {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The step's input files, and either its rendered command or the instances of its computed matrix.
        evaluation: Box<Evaluation>,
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
        /// For a step with a cache key: which workers could have had its cached files. Older journals lack this field.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cache: Option<CacheLook>,
        /// If the step's cache record was made with other source files: why its snapshot could not be updated to this
        /// run's sources (P36).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        not_updated: Option<String>,
    },
    /// A worker was the first to accept an attempt, and owns it from now on (P5).
    Accepted {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// The worker that now owns the attempt.
        worker: WorkerId,
        /// The sequence number of the worker's `accepted` event. If a heartbeat reported the attempt first (P7), this
        /// is the number of the worker's next event, or 0 in older journals.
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
        /// The container's name, which is shown to users.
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
        /// How the attempt ended.
        end: End,
    },
    /// A step gets another attempt, at `not_before_ms` or later.
    Retried {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The reason for the retry. `longshore why` shows it, and it determines which retry limit applies.
        because: RetryCause,
        /// The earliest time for the next attempt, in milliseconds since the Unix epoch.
        not_before_ms: u64,
    },
    /// A step has its final outcome. This happens only once, unless the user retries the step (promise 1).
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
        /// What is missing at the log's end.
        gap: LogGap,
    },
    /// No step needs an ephemeral snapshot any more: its worker was told to remove it.
    SnapshotDropped {
        /// The run.
        run: RunId,
        /// The step whose files the snapshot holds.
        execution: ExecutionId,
        /// The snapshot's name.
        snapshot: SnapshotId,
    },
    /// A container was kept for a child step, but no step will use it any more. Its worker was told to remove it.
    Released {
        /// The run.
        run: RunId,
        /// The step whose files the container holds.
        execution: ExecutionId,
    },
    /// A step's files are gone or out of reach, and another step needs them (P20).
    #[serde(rename = "left_lost")]
    #[strum(serialize = "left_lost")]
    FilesLost {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The reason, as a message for the user.
        reason: String,
    },
    /// A step runs again to rebuild its files, as an execution of its own (P20).
    #[serde(rename = "remake_begun")]
    #[strum(serialize = "remake_begun")]
    RebuildStarted {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The new execution: [`ExecutionId::of_rebuild`].
        #[serde(rename = "remake")]
        rebuild: ExecutionId,
    },
    /// A push or a fetch of files that the run needs has ended (P23). This entry does not change the run's state. It is
    /// used by `longshore why`, and tells a new leader where the copies are.
    Transferred {
        /// The run.
        run: RunId,
        /// The step whose files were transferred, or the data set row whose image was transferred. `None` for an image
        /// that the whole run uses.
        execution: Option<ExecutionId>,
        /// Who pushed or fetched.
        worker: WorkerId,
        /// The worker's report.
        transfer: Box<Transfer>,
    },
    /// The leader's clock jumped. The jump does not change how much time the run's timeouts have left.
    ClockJumped {
        /// The run.
        run: RunId,
        /// The length of the jump, which ends at this entry's time. Since format 13, it is negative if the clock was
        /// set back.
        by_ms: i64,
    },
    /// An image name was pinned to one exact image for the rest of the run (P24).
    ImageResolved {
        /// The run.
        run: RunId,
        /// The name.
        name: ImageName,
        /// The image that the name is pinned to. `None` means that no host has the image, so steps cannot use it until
        /// a later entry pins it.
        found: Option<ResolvedImage>,
        /// Set if a data set row chose the image, and identifies that row's first step. The entry then applies only to
        /// that row, and is deleted with the row's other entries (P32).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        row: Option<ExecutionId>,
    },
    /// A shared data set was pinned to one version for the rest of the run (P39). New in format 14.
    DatasetPinned {
        /// The run.
        run: RunId,
        /// The pool of the steps that read the data set. Another pool may have other files under the same name.
        pool: PoolName,
        /// The data set.
        dataset: DatasetName,
        /// The version.
        version: DatasetVersion,
        /// The worker that has found this version.
        worker: WorkerId,
    },
    /// An attempt gets no job. It will reuse the result of a step with the same cache key, which has run (P25) or is
    /// running (P26).
    Followed {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// The step whose result is reused.
        origin: Origin,
        /// The attempt whose log is copied to become this attempt's log.
        log: AttemptId,
    },
    /// An attempt ended by reusing the result of a step with the same cache key.
    Reused {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
        /// The result.
        shared: Box<SharedResult>,
    },
    /// A step was cancelled, but its attempt keeps running because other steps are waiting to reuse the result (P26).
    /// How the attempt ends no longer affects the cancelled step.
    Detached {
        /// The run.
        run: RunId,
        /// The step.
        execution: ExecutionId,
        /// The attempt.
        attempt: Attempt,
    },
    /// A `for_each` step's rows, which come from a range or from another step's output, have been validated and stored.
    RowsPrepared {
        /// The run.
        run: RunId,
        /// The step with `for_each`.
        execution: ExecutionId,
        /// Where the rows are stored.
        data: RowData,
    },
    /// A row was loaded to run (P32). It now has its own instance of each step that runs once per row.
    RowOpened {
        /// The run.
        run: RunId,
        /// The step with `for_each`.
        execution: ExecutionId,
        /// The row.
        opened: Box<OpenedRow>,
    },
    /// A row has finished and has its results. The journal no longer needs the row's entries, or the step's previous
    /// `RowClosed` entry (P32). A row that is restarted closes without a result, and the next entry opens it again.
    RowClosed {
        /// The run.
        run: RunId,
        /// The step with `for_each`.
        execution: ExecutionId,
        /// The first step of the row.
        row: ExecutionId,
        /// The summary of the step's finished rows, including this row.
        checkpoint: Box<Checkpoint>,
    },
    /// All data set rows that the user asked to retry have been loaded again.
    RowsReopened {
        /// The run.
        run: RunId,
        /// The step with `for_each`.
        execution: ExecutionId,
    },
}

impl Entry {
    /// The entry's run; `None` if it is about a worker.
    pub fn run(&self) -> Option<RunId> {
        self.about().map(|(run, _)| run)
    }

    /// The entry's worker; `None` if it is about a run.
    pub fn worker(&self) -> Option<&WorkerId> {
        match self {
            Self::EventsProcessed { worker, .. }
            | Self::Joined { worker, .. }
            | Self::WorkerReturned { worker }
            | Self::WorkerLeft { worker }
            | Self::LeaseEnded { worker, .. } => Some(worker),
            _ => None,
        }
    }

    /// The entry's step, if it is about one.
    pub fn execution(&self) -> Option<ExecutionId> {
        self.about()?.1
    }

    fn about(&self) -> Option<(RunId, Option<ExecutionId>)> {
        match self {
            Self::EventsProcessed { .. }
            | Self::Joined { .. }
            | Self::WorkerReturned { .. }
            | Self::WorkerLeft { .. }
            | Self::LeaseEnded { .. } => None,
            Self::Submitted { run, .. }
            | Self::CancelAsked { run, .. }
            | Self::ClockJumped { run, .. }
            | Self::DatasetPinned { run, .. }
            | Self::RetryAsked { run, .. }
            | Self::RunSettled { run, .. } => Some((*run, None)),
            Self::Transferred { run, execution, .. } | Self::ImageResolved { run, row: execution, .. } => {
                Some((*run, *execution))
            }
            Self::StepCancelAsked { run, execution }
            | Self::ApprovalAsked { run, execution }
            | Self::Approved { run, execution, .. }
            | Self::Evaluated { run, execution, .. }
            | Self::Dispatched { run, execution, .. }
            | Self::Accepted { run, execution, .. }
            | Self::Started { run, execution, .. }
            | Self::Ended { run, execution, .. }
            | Self::Retried { run, execution, .. }
            | Self::Settled { run, execution, .. }
            | Self::LogClosed { run, execution, .. }
            | Self::SnapshotDropped { run, execution, .. }
            | Self::Released { run, execution }
            | Self::FilesLost { run, execution, .. }
            | Self::Followed { run, execution, .. }
            | Self::Reused { run, execution, .. }
            | Self::Detached { run, execution, .. }
            | Self::RebuildStarted { run, execution, .. }
            | Self::RowsPrepared { run, execution, .. }
            | Self::RowOpened { run, execution, .. }
            | Self::RowClosed { run, execution, .. }
            | Self::RowsReopened { run, execution } => Some((*run, Some(*execution))),
        }
    }

    /// The entry's `type` in the journal.
    pub fn word(&self) -> &'static str {
        self.into()
    }

    /// The entry's run or worker, for messages.
    pub fn subject(&self) -> String {
        match self.worker() {
            Some(worker) => format!("worker {worker}"),
            None => self.run().map_or_default(|run| format!("run {run}")),
        }
    }
}
