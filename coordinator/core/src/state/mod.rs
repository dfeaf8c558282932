//! The state that results from the journal's entries. Only [`JournalState::apply`] changes it.

mod apply;
mod approval;
mod attempt_state;
mod attempts;
mod blame;
mod check;
mod clock;
mod compact;
mod datasets;
mod evaluated;
mod files;
mod graph;
mod images;
mod kept_steps;
mod recipes;
mod reopen;
mod results;
mod row_outcomes;
mod rows;
mod sandboxes;
mod shared;
mod sources;
mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::FixedState;
use indexmap::IndexSet;
use longshore_pipeline::Retry;
use longshore_protocol::event::{AttemptId, Hello};
use longshore_protocol::features::DatasetVersion;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Attempt, ExecutionId, Incarnation, Outcome, RunId, StepName, WorkerId};

pub(crate) use self::approval::Approval;
pub(crate) use self::attempt_state::AttemptState;
pub use self::check::Illegal;
use self::compact::{CompactPipeline, CompactStep};
pub(crate) use self::datasets::DatasetKey;
use self::evaluated::Evaluated;
pub(crate) use self::files::{StartSnapshot, StepFiles};
pub(crate) use self::graph::Graph;
pub(crate) use self::images::RunImage;
pub(crate) use self::rows::RowSet;
use self::rows::Rows;
use self::steps::Steps;
pub(crate) use self::steps::{in_same_row, is_of_row, member_of, of_opening};
use super::journal::{End, ImageName, Millis, RunOutcome};

/// The runs and workers that are in memory: all open runs and live workers, and some others.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JournalState {
    pub(crate) runs: BTreeMap<RunId, Run>,
    pub(crate) workers: BTreeMap<WorkerId, Worker>,
}

/// Identifies an attempt within the core. It is smaller than an [`AttemptId`], and holds the step's index so that
/// lookups need no search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AttemptKey {
    pub(crate) run: RunId,
    pub(crate) step: usize,
    pub(crate) attempt: Attempt,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Run {
    pub(crate) id: RunId,
    pub(crate) tenant: Arc<str>,
    pub(crate) pipeline: CompactPipeline,
    pub(crate) graph: Graph,
    pub(crate) submitted_at: Millis,
    pub(crate) settled_at: Option<Millis>,
    /// When the user retried the run last.
    pub(crate) retried_at: Option<Millis>,
    /// When the run's timeout began to count: at the submission or the last retry, by the clock as it is set now.
    pub(crate) timed_from: Millis,
    /// How often the user retried the run.
    pub(crate) retries: u32,
    pub(crate) outcome: Option<RunOutcome>,
    /// Whether the user cancelled the whole run.
    pub(crate) cancelled: bool,
    /// Set if the run was stopped by its timeout, or by a newer run in its concurrency group. Stays `None` if the user
    /// cancelled the run first.
    pub(crate) stopped_by: Option<CancelledBy>,
    /// Whether the user cancelled the run a second time, which also cancels its clean-up steps.
    pub(crate) cleanup_cancelled: bool,
    /// The step whose failure cancelled the others.
    pub(crate) failed_first: Option<String>,
    pub(crate) steps: Steps,
    pub(crate) rows: Rows,
    /// How many entries of `steps.listed` are rebuilds, which are hidden from the user.
    pub(crate) hidden: usize,
    /// The total size of all steps' input lists, and of all text that was rendered with other steps' values.
    pub(crate) rendered_bytes: usize,
    /// The execution id of each step in `steps.listed`. INVARIANT: both collections have the same order. The hasher has
    /// a fixed seed, so that the core stays deterministic. Crafted step names could slow down lookups only in their own
    /// run, which has at most ten thousand steps.
    pub(crate) executions: IndexSet<ExecutionId, FixedState>,
    /// The outcome counts of the run's steps, excluding rebuilds and rows.
    pub(crate) tally: Tally,
    /// The number of rebuilds that are not settled.
    pub(crate) rebuilds_open: u32,
    /// The number of attempts whose logs are unfinished (P14).
    pub(crate) logs_open: u32,
    /// How many of the unfinished logs belong to detached attempts. A detached attempt keeps running after its step was
    /// cancelled, because other steps will reuse its result (P26).
    pub(crate) logs_detached: u32,
    /// The images whose names must be resolved (P24).
    pub(crate) images: BTreeMap<ImageName, RunImage>,
    /// The pinned versions of shared data sets (P39). They stay when the user retries the run.
    pub(crate) datasets: BTreeMap<DatasetKey, DatasetVersion>,
    /// The forward jumps of the clock during this run. The key is the time just after a jump, and the value is the
    /// jump's length.
    pub(crate) clock_jumps: BTreeMap<Millis, u64>,
}

/// Counts a run's finished steps by outcome. A step that fails with `allow_failure` is not counted as failed.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Tally {
    pub(crate) settled: u32,
    pub(crate) failed: u32,
    pub(crate) infra: u32,
    pub(crate) cancelled: u32,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Step {
    pub(crate) execution: ExecutionId,
    pub(crate) stage: Stage,
    /// The number of dependencies that still [block](Run::blocks) the step.
    pub(crate) blockers: u32,
    /// When the step became ready to dispatch, with its dependencies passed and its backoff over. The value is
    /// meaningless before then. It is not reset when a job is lost before it reaches a worker (P6).
    pub(crate) ready_at: Millis,
    /// The number of unfinished steps that start from this step's files.
    pub(crate) children: u32,
    /// The number of children that still need this step's files. Every unfinished child counts. A finished child also
    /// counts if it might have to be rebuilt, because its own files are still needed and exist only in a container
    /// (P20).
    pub(crate) files_needed_by: u32,
    /// Whether the step is counted in its parent's `files_needed_by`.
    pub(crate) needs_parent: bool,
    /// The step's attempts. INVARIANT: index n holds attempt n + 1.
    pub(crate) attempts: Vec<AttemptState>,
    pub(crate) outcome: Option<Outcome>,
    /// Whether the user cancelled this individual step, as opposed to the whole run.
    pub(crate) cancelled: bool,
    pub(crate) approval: Approval,
    pub(crate) charged: Charged,
    /// The files that the step left behind, or their latest rebuild. Boxed to save memory, because there can be a
    /// million steps and few have files.
    pub(crate) files: Option<Box<StepFiles>>,
    /// The input files and values that the step got from the results of other steps.
    pub(crate) evaluated: Option<Box<Evaluated>>,
    /// If this step is a rebuild: the step whose files it rebuilds.
    pub(crate) rebuild_of: Option<usize>,
    /// The rebuilds of the step's files, in order. INVARIANT: only the last one may be unsettled.
    pub(crate) rebuilds: Vec<usize>,
    /// The number of rebuilds before the user last retried the run. These no longer count towards the limit on
    /// rebuilds.
    pub(crate) rebuilds_forgiven: usize,
    /// Whether a rebuild of the step's files has failed. No further rebuild is tried then.
    pub(crate) rebuild_failed: bool,
    /// Why the step's files were lost, as a message for the user. For a rebuild, this refers to the files that it
    /// rebuilds.
    pub(crate) lost_because: Option<String>,
}

/// A step's position in its life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The step has no current attempt. The next attempt may begin at `not_before`.
    Waiting { not_before: Millis },
    /// The step's last attempt is under way.
    Attempting,
    /// The step's last attempt has ended, and the core has not yet decided whether to retry it.
    Ended,
    /// The step has its final outcome.
    Settled,
}

/// How many of a step's attempts count against each retry limit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Charged {
    pub(crate) infra: u32,
    pub(crate) user: u32,
    /// Attempts that count against no limit, but lengthen the backoff.
    pub(crate) gone: u32,
    /// The number of workers that were lost while running the step.
    pub(crate) lost: u32,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Worker {
    pub(crate) incarnation: Incarnation,
    pub(crate) hello: Hello,
    /// The worker's events are processed up to this number (P9).
    pub(crate) number: u64,
    /// Whether the worker's lease is valid. INVARIANT: once an input has been handled, a worker with an expired lease
    /// owns no unfinished attempts, because nothing would ever end them. Sandboxes are the exception (P34).
    pub(crate) alive: bool,
    /// Whether the worker has said that it leaves. Its lease still runs out as usual, because it may be restarting.
    pub(crate) left: bool,
    /// The worker's unfinished attempts, each with the number of the event in which the worker accepted it. Every
    /// heartbeat sent after that event must list the attempt (P7).
    pub(crate) owned: BTreeMap<AttemptKey, u64>,
    /// INVARIANT: the attempts in `owned` that are sandboxes and have started.
    pub(crate) live_sandboxes: std::collections::BTreeSet<AttemptKey>,
    /// The worker's finished attempts whose logs are not fully stored yet. Each has an event number, after which every
    /// heartbeat must list the attempt.
    pub(crate) spooled: BTreeMap<AttemptKey, u64>,
}

/// How a worker is related to an attempt that it reports on (P12).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// There is no such attempt: its run was removed from memory or never existed.
    Unknown,
    /// The attempt has not ended, and no worker has accepted it yet.
    Unowned(AttemptKey),
    /// The attempt has not ended, and this worker owns it.
    Owner(AttemptKey),
    /// This worker owned the attempt and reported `finished`.
    Finished(AttemptKey),
    /// Another worker owns the attempt, or it ended without a report from this worker.
    Stale,
}

impl JournalState {
    pub(crate) fn key(&self, claim: &AttemptId) -> Option<AttemptKey> {
        let run = self.runs.get(&claim.run)?;
        let step = run.find(&claim.execution)?;
        run.steps[step].attempt(claim.attempt)?;
        Some(AttemptKey { run: claim.run, step, attempt: claim.attempt })
    }

    /// Looks up an attempt. INVARIANT: a key names an existing attempt, and does not outlive its run.
    pub(crate) fn attempt(&self, key: AttemptKey) -> &AttemptState {
        let run = self.runs.get(&key.run).expect("a key's run is in memory");
        run.steps[key.step].attempt(key.attempt).expect("a key's attempt exists")
    }

    pub(crate) fn step(&self, run: RunId, step: usize) -> &Step {
        &self.runs.get(&run).expect("an indexed run is in memory").steps[step]
    }

    /// The id by which messages name an attempt.
    pub(crate) fn attempt_id(&self, key: AttemptKey) -> AttemptId {
        AttemptId { run: key.run, execution: self.step(key.run, key.step).execution, attempt: key.attempt }
    }

    /// P12: whether a worker owns an attempt, and so may report on it.
    pub(crate) fn ownership(&self, worker: &WorkerId, claim: &AttemptId) -> Ownership {
        let Some(key) = self.key(claim) else { return Ownership::Unknown };
        let attempt = self.attempt(key);
        match (&attempt.end, &attempt.owner) {
            (None, None) => Ownership::Unowned(key),
            (None, Some(owner)) if owner == worker => Ownership::Owner(key),
            (Some(End::Finished(_)), Some(owner)) if owner == worker => Ownership::Finished(key),
            _ => Ownership::Stale,
        }
    }
}

impl Run {
    pub(crate) fn find(&self, execution: &ExecutionId) -> Option<usize> {
        self.executions.get_index_of(execution).or_else(|| self.rows.executions.get(execution).copied())
    }

    /// The index of the step with this execution. The execution must come from an entry that the state has accepted.
    pub(crate) fn index(&self, execution: &ExecutionId) -> usize {
        self.find(execution).expect("the state accepted the entry, so its run has the step")
    }

    /// The pipeline's steps and the instances of computed matrices, without rebuilds and rows.
    pub(crate) fn users_steps(&self) -> impl Iterator<Item = usize> {
        (0..self.steps.listed.len()).filter(|step| self.steps[*step].rebuild_of.is_none())
    }

    /// The number of steps, not counting rebuilds and rows.
    pub(crate) fn users_count(&self) -> usize {
        self.steps.listed.len() - self.hidden
    }

    /// The steps that are not settled, including rebuilds and the steps of rows.
    pub(crate) fn unsettled(&self) -> impl Iterator<Item = usize> {
        self.steps.iter().filter(|(_, step)| step.stage != Stage::Settled).map(|(index, _)| index)
    }

    /// Who has cancelled the whole run, if anyone.
    pub(crate) fn ended_by(&self) -> Option<CancelledBy> {
        if self.cancelled { Some(CancelledBy::User) } else { self.stopped_by.clone() }
    }

    /// Whether a cancel would change anything.
    pub(crate) fn is_new_cancel(&self, by: &CancelledBy) -> bool {
        match by {
            CancelledBy::User => !self.cancelled || (self.pipeline.has_cleanup && !self.cleanup_cancelled),
            CancelledBy::RunTimeout | CancelledBy::NewerRun => self.ended_by().is_none(),
            CancelledBy::Sibling(_) => self.failed_first.is_none(),
        }
    }

    /// Who has cancelled a step, if anyone. A step with `keep_going` ignores the failure of others, and a clean-up step
    /// ignores the first cancel of its run. A rebuild of lost files is not cancelled while any step is waiting for
    /// those files.
    pub(crate) fn cancelled_by(&self, step: usize) -> Option<CancelledBy> {
        let is_row = is_of_row(step) && self.steps[step].rebuild_of.is_none();
        if self.steps[if is_row { member_of(step) } else { step }].cancelled {
            return Some(CancelledBy::User);
        }
        if let Some(by) = self.ended_by() {
            let serves_cleanup = self.steps[step].rebuild_of.is_some() || !self.planned(step).when.is_passed();
            let is_spared = serves_cleanup && self.pipeline.has_cleanup && !self.cleanup_cancelled;
            if !is_spared {
                return Some(by);
            }
        }
        if let Some(of) = self.steps[step].rebuild_of {
            return (self.steps[of].children == 0).then(|| self.who_ended_children(of));
        }
        let failed = self.failed_first.as_ref()?;
        (!self.planned(step).outlives_failures).then(|| CancelledBy::Sibling(failed.clone()))
    }

    /// Returns who caused a step's children to end without needing its files. This is reported as the cause when a
    /// rebuild of those files is cancelled.
    fn who_ended_children(&self, step: usize) -> CancelledBy {
        let mut children = self.children_of(step).filter_map(|child| self.steps[child].outcome.as_ref());
        let because = children.find_map(|outcome| match outcome {
            Outcome::Skipped { because } => Some(because.clone()),
            _ => None,
        });
        let failed = || because.or_else(|| self.failed_first.clone()).map(CancelledBy::Sibling);
        self.ended_by().or_else(failed).unwrap_or(CancelledBy::User)
    }

    /// For a rebuild, returns the pipeline step that it rebuilds. Any other step is returned unchanged.
    pub(crate) fn original(&self, step: usize) -> usize {
        self.steps[step].rebuild_of.unwrap_or(step)
    }

    /// The step's definition in the pipeline. A rebuild has the definition of the step that it rebuilds.
    pub(crate) fn planned(&self, step: usize) -> &CompactStep {
        let step = self.original(step);
        self.pipeline.steps.get(step).unwrap_or_else(|| &self.rows.planned[&step])
    }

    /// A step's node in the [`Graph`]. A rebuild, or an instance for a data set row, uses the node of the pipeline step
    /// that it comes from.
    pub(crate) fn node(&self, step: usize) -> usize {
        if is_of_row(step) { member_of(step) } else { self.original(step) }
    }

    /// If `step` belongs to a data set row, returns that row's instance of the pipeline step `node`. If there is no
    /// such instance, returns `node` itself.
    pub(crate) fn seen_from(&self, step: usize, node: usize) -> usize {
        let has_instance = is_of_row(step) && self.rows.head_of(node) == self.rows.head_of(member_of(step));
        if has_instance { in_same_row(step, node) } else { node }
    }

    /// The steps that depend on `step`. If `step` belongs to a data set row, only steps of the same row are included.
    pub(crate) fn dependents(&self, step: usize) -> impl Iterator<Item = usize> {
        let all = self.graph.dependents[self.node(step)].iter().map(move |after| self.seen_from(step, *after));
        all.filter(move |after| is_of_row(*after) == is_of_row(step))
    }

    /// The step's `retry` rule from the pipeline. `None` for a rebuild of lost files, because the user did not ask for
    /// that work (P20).
    pub(crate) fn users_rule(&self, step: usize) -> Option<&Retry> {
        self.steps[step].rebuild_of.is_none().then(|| &self.planned(step).retry)
    }

    /// The step whose files this step continues with.
    pub(crate) fn parent(&self, step: usize) -> Option<usize> {
        self.graph.parent[self.node(step)].map(|parent| self.seen_from(step, parent))
    }

    /// The name under which people see the step: `build`, or `build~2` for the second rebuild of `build`. No step's
    /// name has a `~`.
    pub(crate) fn log_name(&self, step: usize) -> StepName {
        let name = &self.planned(step).name;
        let Some(of) = self.steps[step].rebuild_of else { return name.clone() };
        let n = self.steps[of].rebuilds.iter().take_while(|rebuild| **rebuild != step).count() + 1;
        StepName::from(format!("{name}~{n}"))
    }

    /// Whether all of the run's steps and rebuilds are settled.
    pub(crate) fn all_settled(&self) -> bool {
        self.tally.settled as usize == self.users_count() && self.rebuilds_open == 0
    }

    /// Whether the run is settled and its logs are closed: it changes only if the user retries it.
    pub(crate) fn is_done(&self) -> bool {
        self.outcome.is_some() && self.logs_open == 0
    }

    /// The run's outcome, once every step is settled. Skipped steps do not count: a step is skipped only because
    /// another step did not pass, or because a condition is false.
    pub(crate) fn verdict(&self) -> RunOutcome {
        match self.tally {
            Tally { failed: 1.., .. } => RunOutcome::Failed,
            Tally { cancelled: 1.., .. } if self.stopped_by == Some(CancelledBy::RunTimeout) => RunOutcome::TimedOut,
            Tally { infra: 1.., .. } => RunOutcome::Infra,
            Tally { cancelled: 1.., .. } => RunOutcome::Cancelled,
            Tally { .. } => RunOutcome::Passed,
        }
    }
}

impl Step {
    pub(crate) fn new(execution: ExecutionId, blockers: u32, children: u32, rebuild_of: Option<usize>) -> Self {
        Self {
            execution,
            stage: Stage::Waiting { not_before: 0 },
            blockers,
            ready_at: 0,
            children,
            files_needed_by: children,
            needs_parent: true,
            attempts: Vec::new(),
            outcome: None,
            cancelled: false,
            approval: Approval::NotAsked,
            charged: Charged::default(),
            files: None,
            evaluated: None,
            rebuild_of,
            rebuilds: Vec::new(),
            rebuilds_forgiven: 0,
            rebuild_failed: false,
            lost_because: None,
        }
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.outcome.as_ref().is_some_and(Outcome::is_passed)
    }

    pub(crate) fn attempt(&self, attempt: Attempt) -> Option<&AttemptState> {
        self.attempts.get((attempt.0 as usize).checked_sub(1)?)
    }

    /// The number of the last attempt; 0 before the first.
    pub(crate) fn last(&self) -> Attempt {
        Attempt(u32::try_from(self.attempts.len()).expect("attempts are counted in 32 bits"))
    }
}
