//! Checks the outcome of each step and each attempt against the plan.

use longshore_protocol::event::AttemptResult;
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::{Attempt, ExecutionId, Fence, Outcome, SnapshotId};

use super::Checker;
use crate::plan::{Image, RunPlan, StepPlan};

impl Checker<'_> {
    /// Checks that each step is displayed with the outcome with which it last settled.
    pub(super) fn check_shown(&self) {
        for run in &self.plan.runs {
            let Some(state) = self.tables.run(run.id) else { continue };
            for view in &state.view.steps {
                let shown = view.outcome.as_ref();
                let settled = self.settled.get(&view.execution);
                if shown != settled {
                    self.violated(format!("{} of {} is shown as {shown:?}, settled as {settled:?}", view.step, run.id));
                }
            }
        }
    }

    /// Promise 2: an outcome is one that the command can have.
    pub(super) fn check_settled(&self, execution: ExecutionId, settled: &Outcome) {
        if self.is_rebuild(execution) {
            return;
        }
        let (run, step) = self.steps[&execution];
        self.check_outcome(run, step, settled, None);
        let last = self.last_attempt(execution).and_then(|(_, facts)| Some(&facts.result()?.outcome));
        if settled.is_passed() && last != Some(settled) {
            self.violated(format!(
                "{} of {} is settled as passed, but its last attempt ended with {last:?}",
                step.name, run.id
            ));
        }
    }

    /// Like `check_settled`, but for an attempt that has ended. P12: the result must come from the worker that owns the
    /// attempt.
    pub(super) fn check_result(&self, execution: ExecutionId, attempt: Attempt) {
        let (run, step) = self.steps[&execution];
        let facts = &self.attempts[&(execution, attempt)];
        let Some(AttemptResult { outcome, cached, snapshot, .. }) = facts.result() else { return };
        let name = format!("{} of {}, attempt {attempt}", step.name, run.id);
        let fence = facts.owners.last().map(|owner| Fence { execution, attempt, owner: owner.clone() });
        if fence.is_none() && !outcome.is_infra() {
            self.violated(format!("{name}: {outcome} without an owner (P12)"));
        }
        let is_owners = |snapshot: &SnapshotId| {
            fence.as_ref().is_some_and(|fence| step.cache.is_some() || *snapshot == SnapshotId::ephemeral(fence))
        };
        if snapshot.as_ref().is_some_and(|snapshot| !is_owners(snapshot)) {
            self.violated(format!("{name}: {snapshot:?} is not its owner's (P12)"));
        }
        // A retry would hide this loss. An exclusive step's container ends with its lease, also while its worker is down.
        let is_lost_in_restart =
            matches!(outcome, Outcome::Infra { reason, .. } if reason.contains("did not survive the worker's restart"));
        if is_lost_in_restart && !step.exclusive && !self.plan.may_end_containers() {
            self.violated(format!("{name}: its restarted worker did not find its container (P10, P19)"));
        }
        let ran_for_its_step = !(self.is_rebuild(execution) || (*cached && step.cache.is_some()));
        // A detached attempt keeps running for other runs after its own run has settled. Its own run no longer keeps
        // files for it, and may be retried.
        let was_left = self.sharing.is_detached((execution, attempt))
            && (outcome.cause() == Some(InfraCause::SnapshotLost) || matches!(outcome, Outcome::Cancelled { .. }));
        if ran_for_its_step && !was_left {
            self.check_outcome(run, step, outcome, Some(attempt));
        }
    }

    /// Whether the plan gives the fleet a reason to fail an attempt, or a whole step.
    fn may_be_infra(&self, run: &RunPlan, step: &StepPlan, cause: Option<InfraCause>, is_attempt: bool) -> bool {
        let quiet = self.plan.is_quiet();
        let built = self.plan.image != Image::InRegistry;
        let may_not_repeat =
            |step: &StepPlan| step.exclusive || step.fails > 0 || step.runs_ms >= step.timeout_s * 1_000;
        // The only host that has the run's image may be down, or unable to export it.
        let only_copy = built && !quiet;
        match cause {
            _ if !self.plan.is_mild() || (is_attempt && !quiet) => true,
            Some(InfraCause::ImageMissing) => only_copy || (is_attempt && built),
            Some(InfraCause::ImageDiffers) => only_copy,
            Some(InfraCause::Lineage) => {
                only_copy || ((run.retried || !quiet) && run.ancestors(step).any(may_not_repeat))
            }
            _ => false,
        }
    }

    /// Checks the outcome of an attempt, or, without one, the outcome of the step.
    fn check_outcome(&self, run: &RunPlan, step: &StepPlan, outcome: &Outcome, attempt: Option<Attempt>) {
        let fails = |attempt: Attempt| attempt.0 <= step.fails;
        let in_time = step.runs_ms < step.timeout_s * 1_000;
        let another_failed = run.steps.iter().any(|other| {
            let outcome = self.settled.get(&run.execution(other));
            other.name != step.name && outcome.is_some_and(|outcome| !outcome.is_passed())
        });
        let possible = match outcome {
            Outcome::Passed => attempt.is_none_or(|attempt| !fails(attempt)),
            Outcome::Failed { exit } => *exit == step.code && step.fails > 0 && attempt.is_none_or(fails),
            Outcome::TimedOut => !in_time,
            Outcome::Cancelled { by: CancelledBy::User } => run.cancelled_ms.is_some(),
            Outcome::Cancelled { by: CancelledBy::RunTimeout } => run.timeout_s.is_some(),
            Outcome::Cancelled { .. } | Outcome::Skipped { .. } => {
                another_failed || run.cancelled_ms.is_some() || run.timeout_s.is_some()
            }
            // P16: the supervisor may discard output only once that output is on the worker's disk.
            Outcome::Infra { reason, .. } => {
                self.may_be_infra(run, step, outcome.cause(), attempt.is_some()) && !reason.contains("is not here from")
            }
            Outcome::Signaled { .. } | Outcome::OomKilled | Outcome::Error { .. } => false,
        };
        if !possible {
            let which = attempt.map_or_else(|| "settled".to_owned(), |attempt| format!("attempt {attempt}"));
            self.violated(format!(
                "{} of {}, {which}: {outcome} is no possible outcome of its command (promise 2)",
                step.name, run.id
            ));
        }
    }
}
