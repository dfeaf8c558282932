//! A workspace is a container with its files and its history. A step acquires one, runs in it and releases it.
//!
//! ```text
//!   image or snapshot ── create ──┐                  ┌─ Park ───▶ parked ── evict: commit ──┐
//!   parked ─── a child takes it ──┼─▶ in use ─▶ fate ┼─ Reset ──▶ spare ─── idle ───────────┤
//!   spare ── any step takes it ───┘      │       ▲   ├─ Retire ─▶ retired ─ expired ────────┼─▶ removed
//!                                        └ commit┘   └─ Remove ─────────────────────────────┘
//! ```
//!
//! [`policy`] decides what happens to a container. [`acquire`], [`siblings`], [`commit`] and [`release`] apply those
//! decisions. [`evict`] removes containers from the [pool](crate::state::pool), and [`adopt`] takes over parked
//! containers after a restart. [`unused`] starts containers in advance for sandboxes. [`container`] creates and removes
//! any container.

mod acquire;
pub(crate) mod adopt;
pub(crate) mod commit;
pub(crate) mod container;
pub(crate) mod evict;
mod release;
mod siblings;
mod unused;

use longshore_engine::{ContainerName, Engine, SnapshotForm};
use longshore_protocol::fit::MadeWith;
use longshore_protocol::job::Job;
use longshore_protocol::reuse::ContainerUse;
use longshore_protocol::{Fence, Outcome};

pub(crate) use self::acquire::Inherited;
use crate::chain::Chain;
use crate::disk::records::ParkedContainer;
use crate::policy::{self, Cause, Facts, Fate, Kind};
use crate::state::context::Context;
use crate::state::pool::Next;

/// The workspace of one attempt, from before its container exists until it is released.
#[derive(Debug)]
pub(crate) struct Workspace {
    /// The container's name. It comes from the attempt that the container was created for: this attempt, its parent or
    /// a sibling (P19).
    container: ContainerName,
    made_with: MadeWith,
    supervised: bool,
    /// Whether the container was created for this attempt, and runs on the Engine's root.
    lacks_root: bool,
    /// Whether the worker's previous process may have begun to seal the container.
    may_be_sealed: bool,
    /// The kind of snapshot that its files become.
    form: SnapshotForm,
    /// The work in the container that has not been committed.
    chain: Chain,
    /// Whether the container was reused, or else why a new one was needed. It is set once the workspace has a
    /// container. The reason for a new container does not survive a restart of the worker.
    origin: Option<ContainerUse>,
    /// Whether the next sibling can reuse the container. `None` if this step does not share containers with siblings.
    next: Option<Next>,
}

impl Workspace {
    /// Creates an attempt's workspace, without creating a container. `taken` is the container that the attempt had
    /// taken before the worker's restart.
    pub(crate) fn new(job: &Job, fence: &Fence, taken: Option<&ParkedContainer>, supervised: bool) -> Self {
        Self {
            container: Self::container_of(fence, taken),
            made_with: MadeWith::of(&job.tenant, &job.spec),
            supervised,
            lacks_root: false,
            may_be_sealed: false,
            form: policy::snapshot_form(job),
            chain: taken.map_or_default(|taken| taken.chain),
            origin: taken.map(|_| ContainerUse::Reused),
            next: None,
        }
    }

    /// The name of an attempt's container: the container that it has `taken`, or else its own.
    pub(crate) fn container_of(fence: &Fence, taken: Option<&ParkedContainer>) -> ContainerName {
        taken.map_or_else(|| ContainerName::of(fence), |taken| taken.container.clone())
    }

    /// Where the command runs.
    pub(crate) fn container(&self) -> &ContainerName {
        &self.container
    }

    /// Whether a supervisor runs the command.
    pub(crate) fn is_supervised(&self) -> bool {
        self.supervised
    }

    /// Whether the step has got a new container on the Engine's root.
    pub(crate) fn lacks_root(&self) -> bool {
        self.lacks_root
    }

    /// For a data row, whether its container was reused, or why it needed a new one. `None` for other steps.
    pub(crate) fn container_use(&self, job: &Job) -> Option<ContainerUse> {
        self.origin.filter(|_| job.spec.features.row.is_some())
    }

    /// Adds a command's run time to the container's uncommitted work.
    pub(crate) fn add_run(&mut self, ms: u64) {
        self.chain.add_run(ms);
    }

    /// Rules out further commands, because the worker's previous process may have begun the container's snapshot.
    pub(crate) fn assume_sealed(&mut self) {
        self.may_be_sealed = true;
    }

    /// The reason, if any, why the container must be committed now that its command has ended.
    pub(crate) fn commit_cause<E: Engine>(&self, context: &Context<E>, job: &Job, outcome: &Outcome) -> Option<Cause> {
        policy::commit_cause(&self.facts(context, job, outcome))
    }

    /// Decides what happens to the container after its step.
    pub(crate) fn fate<E: Engine>(
        &self,
        context: &Context<E>,
        job: &Job,
        outcome: &Outcome,
        is_committed: bool,
        may_still_run: bool,
    ) -> Fate {
        // A step that was cached, or could not be prepared, has no container.
        let is_idle = context.containers.has(&self.container) && !may_still_run;
        policy::fate(&Facts { is_idle, is_committed, ..self.facts(context, job, outcome) })
    }

    fn facts<'a, E: Engine>(&self, context: &Context<E>, job: &'a Job, outcome: &'a Outcome) -> Facts<'a> {
        let is_reusable = self.supervised && !self.may_be_sealed && job.spec.features.shares_containers();
        let spare = context.limit(Kind::Spare);
        let retired = context.limit(Kind::Retired);
        Facts {
            handover: &job.handover,
            hands_over_failed: job.hands_over_failed,
            has_secrets: !job.spec.features.secrets.is_empty(),
            is_row: job.spec.features.row.is_some(),
            outcome,
            is_idle: true,
            is_committed: false,
            supervised: self.supervised,
            may_park: is_reusable && context.config.parked_max() > 0,
            may_reset: matches!(self.next, Some(Next::Reset(_))) && spare.admits_any(),
            spares: context.pool.len(Kind::Spare),
            spares_max: spare.count,
            may_retire: retired.admits_any(),
            is_flooded: outcome.is_users_failure() && context.pool.filled_within(Kind::Retired, retired, policy::FLOOD),
            chain: self.chain,
            costs: *context.costs(),
        }
    }
}
