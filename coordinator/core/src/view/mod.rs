//! The *views*: runs, steps and workers as users see them. The API responds with these types, and the store's read
//! tables hold them as JSON.

mod backlog;
mod live;
mod missing;
mod queue;
mod row_views;
mod rows;
mod steps;
mod waiting;
mod worker_state;

use std::collections::BTreeMap;

use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{Phases, Usage};
use longshore_protocol::features::{OutputFiles, Outputs, TestReport};
use longshore_protocol::observed::Observed;
use longshore_protocol::output::Offsets;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{Attempt, EngineId, ExecutionId, Outcome, PoolName, RunId, SnapshotId, StepName, WorkerId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::backlog::Waited;
pub use self::live::{LiveStep, Reach};
pub use self::missing::Missing;
pub use self::queue::{PoolQueue, QueueView, TenantQueue, WaitReason, WaitingRun, WaitingSteps};
pub use self::rows::{RowView, RowsView};
pub use self::waiting::WaitsFor;
pub use self::worker_state::WorkerState;
use super::journal::Millis;
pub use super::journal::{Origin, RateRange, RowCounts, RunOutcome, Verdict};

/// A run in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunSummary {
    /// The run's id.
    pub run: RunId,
    /// The pipeline's name.
    pub name: String,
    /// The tenant that owns the run.
    pub tenant: String,
    /// The run's labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// When the run was submitted.
    pub submitted_at_ms: Millis,
    /// When the run's last step was settled.
    pub settled_at_ms: Option<Millis>,
    /// When the user retried the run last.
    #[serde(default)]
    pub retried_at_ms: Option<Millis>,
    /// How often the user retried the run.
    #[serde(default)]
    pub retries: u32,
    /// How the run ended, once it is settled.
    pub outcome: Option<RunOutcome>,
    /// Whether the run is being cancelled.
    pub cancelling: bool,
    /// Whether the run has finished but one of its commands is still running, because steps of other runs will reuse
    /// the result (P26). The API's streams end without waiting for that command.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub detached: bool,
    /// Whether the run was left unfinished because the `longshore run` or `longshore up` process that executed it has
    /// exited.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
    /// The number of steps in the run. The JSON field is not called `steps`, because [`RunView`] uses that name for its
    /// list.
    #[serde(rename = "steps_total")]
    pub steps: u32,
    /// The number of settled steps.
    pub steps_settled: u32,
}

impl RunSummary {
    /// The run's labels, each as `key=value`.
    pub fn label_texts(&self) -> impl Iterator<Item = String> {
        self.labels.iter().map(|(key, value)| format!("{key}={value}"))
    }

    /// How long the run took since its submission or last retry; `None` while it is not settled.
    pub fn took_ms(&self) -> Option<Millis> {
        let begun = self.retried_at_ms.unwrap_or(self.submitted_at_ms);
        self.settled_at_ms.map(|settled| settled.saturating_sub(begun))
    }
}

/// A run with its steps. The steps are in the pipeline's order, followed by the instances of computed matrices.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunView {
    /// The run's summary, as in the list of runs.
    #[serde(flatten)]
    pub summary: RunSummary,
    /// Every step.
    pub steps: Vec<StepView>,
}

/// A step of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StepView {
    /// The step's name.
    pub step: StepName,
    /// The step's execution.
    pub execution: ExecutionId,
    /// What the step is doing now.
    pub phase: StepPhase,
    /// How the step ended, once it is settled.
    pub outcome: Option<Outcome>,
    /// Whether the user cancelled this step and it is not settled yet.
    #[serde(default)]
    pub cancelling: bool,
    /// The question for the approver, which can be empty. Set only while the step is waiting for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaits_approval: Option<String>,
    /// Whether the step failed, and its `allow_failure` lets that count as a pass.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failure_allowed: bool,
    /// Whether the step reused the result of a step with the same cache key.
    pub cached: bool,
    /// The files, values and summary that the step produced, once it is settled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs: Option<Box<Outputs>>,
    /// All attempts, oldest first.
    pub attempts: Vec<AttemptView>,
    /// Rebuilds of the step's files after they were lost (P20). Rebuilds do not affect the other fields.
    #[serde(default, rename = "remakes")]
    pub rebuilds: Vec<RebuildView>,
    /// A summary of the step's data set rows. Set if the step or one of its ancestors has `for_each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<Box<RowsView>>,
}

impl StepView {
    /// Whether the step failed by its own fault, and does not have `allow_failure`.
    pub fn fails_its_run(&self) -> bool {
        self.outcome.as_ref().is_some_and(Outcome::is_users_failure) && !self.failure_allowed
    }

    /// The files among the step's outputs, if it has any.
    pub fn output_files(&self) -> Option<&OutputFiles> {
        self.outputs.as_ref()?.files.as_ref()
    }
}

/// A rebuild of a step's files (P20).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RebuildView {
    /// The name of the rebuild's log: `build~1` for the first rebuild of `build`.
    pub name: StepName,
    /// The rebuild's own execution.
    pub execution: ExecutionId,
    /// Why the files were lost. `None` if they were deleted on purpose, and were then needed again to rebuild a later
    /// step's files.
    pub because: Option<String>,
    /// What the rebuild is doing now.
    pub phase: StepPhase,
    /// How the rebuild ended, once it is settled.
    pub outcome: Option<Outcome>,
    /// All attempts, oldest first.
    pub attempts: Vec<AttemptView>,
}

/// What a step is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepPhase {
    /// The step is waiting for its dependencies, for room on a job queue, or for the backoff before a retry.
    Waiting,
    /// The step is waiting for a worker: its job is on a queue.
    Queued,
    /// A worker has claimed the step and prepares its container.
    Preparing,
    /// The step's command runs.
    Running,
    /// The step has its final outcome.
    Settled,
}

/// One attempt at a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AttemptView {
    /// The attempt's number, from 1.
    pub attempt: Attempt,
    /// The worker that claimed the attempt.
    pub worker: Option<WorkerId>,
    /// The attempt's container's name.
    pub container: Option<String>,
    /// When the attempt's job was put on a queue.
    pub dispatched_at_ms: Millis,
    /// When a worker claimed the attempt.
    pub accepted_at_ms: Option<Millis>,
    /// When the attempt's command started.
    pub started_at_ms: Option<Millis>,
    /// When the attempt ended.
    pub ended_at_ms: Option<Millis>,
    /// How the attempt ended. `None` if it has not ended, if its job never reached a worker, or if its job was
    /// withdrawn.
    pub outcome: Option<Outcome>,
    /// The snapshot of the attempt's files.
    pub snapshot: Option<SnapshotId>,
    /// Whether the attempt's container was kept, so that a child could continue in it.
    #[serde(default)]
    pub parked: bool,
    /// The final length of each output stream, once known.
    pub output: Option<Offsets>,
    /// How long each phase took.
    pub phases: Option<Phases>,
    /// The resources that the attempt's command used, if the supervisor process in its container could measure them.
    #[serde(default)]
    pub usage: Option<Usage>,
    /// The resource limits that the attempt reached, and the hosts that it tried to contact through the worker's
    /// network proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed: Option<Box<Observed>>,
    /// What the attempt's test reports say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tests: Option<Box<TestReport>>,
    /// Whether the attempt's log will not grow any more.
    pub log_closed: bool,
    /// The step with the same cache key that ran the command instead of this attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// Whether the attempt's container was new or reused. Set only for data set rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_use: Option<ContainerUse>,
}

/// A worker, as the coordinator sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct WorkerView {
    /// The worker's id.
    pub worker: WorkerId,
    /// The worker's host's name.
    pub host: String,
    /// The Docker Engine that the worker uses.
    pub engine: EngineId,
    /// The pool that the worker serves.
    pub pool: PoolName,
    /// The worker's version, with its commit after a `+` if that is known.
    pub version: String,
    /// What the worker can do: `transfers`, `features`, `chained_builds`. Older coordinators leave this empty.
    #[serde(default)]
    pub capabilities: Capabilities,
    /// The shared data sets that the worker offers, if any.
    #[serde(default, skip_serializing_if = "std::collections::BTreeSet::is_empty")]
    pub datasets: std::collections::BTreeSet<longshore_protocol::DatasetName>,
    /// How many steps the worker runs at the same time.
    pub slots: u32,
    /// The memory, CPUs and GPUs that the worker has for steps. Absent for workers before 0.3.0.
    #[serde(default, skip_serializing_if = "Capacity::is_unknown")]
    pub capacity: Capacity,
    /// How many slots are free, as last reported.
    pub slots_free: u32,
    /// How many attempts the worker has claimed and not finished. Older coordinators do not report this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u32>,
    /// How many sandboxes the worker has in addition to its running attempts, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sandboxes: Option<std::num::NonZeroUsize>,
    /// Whether the worker's lease is still valid.
    pub alive: bool,
    /// Whether the worker was told to stop, and has ended cleanly. Its lease still lasts a while, for a restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub left: bool,
    /// Seconds since the worker's last heartbeat (P8).
    pub silent_ticks: u32,
    /// The snapshots on the worker's Engine.
    pub snapshots: u32,
    /// The number of containers that the worker is keeping for child steps to reuse.
    #[serde(default)]
    pub parked: u32,
    /// How many containers the worker has started in advance for sandboxes, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spares: Option<std::num::NonZeroUsize>,
    /// The free space on the disk of the worker's Docker Engine, if the worker can measure it.
    pub disk_free_bytes: Option<u64>,
    /// Whether the worker takes no steps because its Docker Engine's disk is nearly full.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// Whether the worker takes no steps, because an operator has drained it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// Whether the worker takes no steps, because the API refuses its token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub token_refused: bool,
}

/// A step that a worker has claimed and not finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RunningStep {
    /// The worker.
    pub worker: WorkerId,
    /// The run.
    pub run: RunId,
    /// The run's name.
    pub name: String,
    /// The run's tenant.
    pub tenant: String,
    /// The name of the step or rebuild.
    pub step: StepName,
    /// When the worker has claimed the step.
    pub accepted_at_ms: Option<Millis>,
}

/// A snapshot that live workers have listed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotView {
    /// The snapshot's name as an image.
    pub snapshot: SnapshotId,
    /// The workers whose Engines have the snapshot.
    pub workers: Vec<WorkerId>,
    /// Whether a step of an open run might still start from the snapshot.
    pub needed: bool,
}
