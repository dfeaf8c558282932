//! The plan of a schedule: runs, workers and faults, all drawn from a seed. A plan is a plain value, so that [`shrink`]
//! can remove parts of it.
//!
//! [`shrink`]: crate::shrink

mod agents;
mod fault;
mod history;
mod pipeline;
mod random;
mod rows;
mod storage;

use std::fmt;

use longshore_protocol::{ExecutionId, RunId, StepName};

pub use agents::{Act, AgentPlan, SANDBOX_SECS};
pub use fault::{Fault, KINDS, Noise};
pub use history::{Action, ActionKind, FIRST_HISTORY, HISTORY_KINDS};
pub use pipeline::{ExpectedOutput, Files};
pub use rows::{ROW_EXIT, RowsPlan};
pub use storage::StorageFault;

/// Ticks of silence that end a lease. Few enough that leases end within a schedule, and more than a restart of the
/// broker takes. This is the minimum for `exclusive`.
pub const LEASE_TICKS: u32 = 15;

/// Faults stop after this time at the latest.
pub const FAULTS_MS: u64 = 32_000;

/// The tenants. Each tenant's name is also its token.
pub const TENANTS: [&str; 2] = ["ours", "theirs"];

/// The token of workers and of the users of sandboxes.
pub const ADMIN: &str = "admin";

/// One schedule.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed of all random numbers while the schedule runs.
    pub seed: u64,
    pub runs: Vec<RunPlan>,
    /// The users of sandboxes. INVARIANT: if there are any, there are no runs.
    pub agents: Vec<AgentPlan>,
    /// What happens to a repository. INVARIANT: unless this is empty, there are no runs and no agents.
    pub history: Vec<Action>,
    pub coordinators: usize,
    /// The number of slots of each worker.
    pub workers: Vec<u32>,
    pub image: Image,
    pub noise: Noise,
    /// Each fault with its start in ms.
    pub faults: Vec<(u64, Fault)>,
}

/// Where the image that all steps use is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Image {
    /// Every host pulls the same image.
    InRegistry,
    /// Every host has built its own version of the image, which contains the host's name.
    OnEachHost,
    /// Only this host has built the image.
    OnHost(usize),
}

impl Image {
    /// The image's name. The fake Engine's registry does not have images whose name ends in `missing`.
    pub fn reference(self) -> &'static str {
        if self == Self::InRegistry { "sim:latest" } else { "missing:latest" }
    }
}

/// A step's `cache`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cache {
    Content,
    Key,
    Ttl { s: u64 },
}

/// A run, and what its user does.
#[derive(Clone, Debug)]
pub struct RunPlan {
    pub id: RunId,
    pub tenant: &'static str,
    pub no_cache: bool,
    /// Whether the user retries the run as soon as it is settled.
    pub retried: bool,
    pub submitted_ms: u64,
    pub cancelled_ms: Option<u64>,
    pub timeout_s: Option<u64>,
    pub steps: Vec<StepPlan>,
    /// The run's data rows, if any. INVARIANT: a run with rows has no other steps, and is the only run in the plan.
    pub rows: Option<RowsPlan>,
}

/// A step. Its output and exit code are known in advance.
#[derive(Clone, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "each is a field of the pipeline")]
pub struct StepPlan {
    pub name: String,
    /// The index of its parent.
    pub from: Option<usize>,
    pub needs: Vec<usize>,
    /// The number of lines on standard output.
    pub lines: u64,
    /// The number of lines on standard error.
    pub errors: u64,
    pub runs_ms: u64,
    /// How many attempts fail before one passes.
    pub fails: u32,
    /// The exit code of the attempts that fail.
    pub code: u8,
    pub retries: u32,
    pub keep_going: bool,
    pub always: bool,
    pub cache: Option<Cache>,
    /// Whether the step writes to a different file than most of its ancestors. If that file is new, a sibling step can
    /// reuse the container.
    pub adds: bool,
    pub exclusive: bool,
    /// Whether it belongs to the concurrency group, of which one step at a time may run.
    pub grouped: bool,
    pub timeout_s: u64,
}

impl Plan {
    /// Whether every run must end as it would without faults. That is the case if the plan has at most one fault, and a
    /// second copy of the files or a rebuild can repair it.
    pub fn is_mild(&self) -> bool {
        self.noise == Noise::default()
            && match self.faults[..] {
                [(_, Fault::Storage { fault: StorageFault::RemoveImage, .. })] => self.image == Image::InRegistry,
                [] | [(_, Fault::Storage { .. })] => true,
                _ => false,
            }
    }

    /// Whether a fault strikes a host or its Engine, and so may end a container. Killing a worker does not.
    pub fn may_end_containers(&self) -> bool {
        self.faults.iter().any(|(_, fault)| {
            matches!(
                fault,
                Fault::CrashHost { .. }
                    | Fault::RestartEngine { .. }
                    | Fault::EngineError { .. }
                    | Fault::Storage { fault: StorageFault::CrashInTransfer { .. }, .. }
            )
        })
    }

    /// Whether the schedule has no faults.
    pub fn is_quiet(&self) -> bool {
        self.noise == Noise::default() && self.faults.is_empty()
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} coordinators, workers with slots {:?}, image {:?}", self.coordinators, self.workers, self.image)?;
        for run in &self.runs {
            write!(f, "\nrun {} of {} submitted at {} ms", run.id, run.tenant, run.submitted_ms)?;
            if let Some(ms) = run.cancelled_ms {
                write!(f, ", cancelled at {ms} ms")?;
            }
            if let Some(s) = run.timeout_s {
                write!(f, ", timeout {s} s")?;
            }
            write!(
                f,
                "{}{}",
                if run.no_cache { ", no cache" } else { "" },
                if run.retried { ", retried" } else { "" }
            )?;
            if let Some(rows) = &run.rows {
                write!(f, "\n  {rows:?}")?;
            }
            for step in &run.steps {
                write!(f, "\n  {step:?}")?;
            }
        }
        for agent in &self.agents {
            write!(f, "\n{agent:?}")?;
        }
        for action in &self.history {
            write!(f, "\n{action:?}")?;
        }
        if self.noise != Noise::default() {
            write!(f, "\n{:?}", self.noise)?;
        }
        for (at, fault) in &self.faults {
            write!(f, "\nat {at} ms {fault:?}")?;
        }
        Ok(())
    }
}

impl RunPlan {
    /// A step's parent, that one's parent, and so on.
    pub fn ancestors(&self, step: &StepPlan) -> impl Iterator<Item = &StepPlan> {
        std::iter::successors(step.from, |at| self.steps[*at].from).map(|at| &self.steps[at])
    }

    /// The steps that continue with a step's files.
    pub fn children(&self, step: &StepPlan) -> impl Iterator<Item = &StepPlan> {
        self.steps.iter().filter(|child| child.from.is_some_and(|at| self.steps[at].name == step.name))
    }

    /// The execution of a step.
    pub fn execution(&self, step: &StepPlan) -> ExecutionId {
        ExecutionId::of_step(self.id, &StepName::from(step.name.as_str()))
    }

    /// The executions of the steps that fulfil a condition.
    pub fn executions(&self, condition: impl Fn(&StepPlan) -> bool) -> impl Iterator<Item = ExecutionId> {
        self.steps.iter().filter(move |step| condition(step)).map(move |step| self.execution(step))
    }
}
