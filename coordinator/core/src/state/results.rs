//! Determines how a step's outcome affects the steps that depend on it.

use longshore_pipeline::RowId;
use longshore_protocol::features::Outputs;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{ExecutionId, Outcome, StepName};

use super::{AttemptState, Run, Stage, is_of_row};
use crate::journal::{Counted, Verdict};

impl Run {
    pub(crate) fn named(&self, name: &StepName) -> Option<usize> {
        self.find(&ExecutionId::of_step(self.id, name))
    }

    /// Whether the step `after` may run regardless of the outcome of the step `before`.
    pub(crate) fn only_waits(&self, before: usize, after: usize) -> bool {
        // A step whose matrix has been computed only collects its instances' outcomes, so a failed dependency does not
        // block it.
        if self.graph.instances.contains_key(&after) {
            return true;
        }
        // A step that continues the rows of a `for_each` step is never blocked as a whole. Whether it runs is decided
        // for each row, and the step itself only sums up the rows' results.
        if self.rows.head_of(after).is_some_and(|head| head != after) {
            return true;
        }
        let written = self.graph.placeholder.get(&after).copied().unwrap_or_else(|| self.node(after));
        !self.planned(after).when.is_passed() || self.graph.asked.contains(&(self.node(before), written))
    }

    /// Whether the step `before` prevents its dependent `after` from running.
    pub(crate) fn blocks(&self, before: usize, after: usize) -> bool {
        self.steps[before].outcome.is_none() || !(self.counts_as_passed(before) || self.only_waits(before, after))
    }

    /// Whether a step has failed by its own fault, and has `allow_failure`.
    pub(crate) fn is_allowed_failure(&self, step: usize) -> bool {
        self.steps[step].outcome.as_ref().is_some_and(Outcome::is_users_failure) && self.planned(step).allow_failure
    }

    pub(crate) fn counts_as_passed(&self, step: usize) -> bool {
        self.steps[step].has_passed() || self.is_allowed_failure(step) || self.is_skipped_without_tests(step)
    }

    /// Whether a step was skipped because it belongs to a part of a step with `split` that had no tests.
    pub(crate) fn is_skipped_without_tests(&self, step: usize) -> bool {
        matches!(&self.steps[step].outcome, Some(Outcome::Skipped { because }) if because == Outcome::EMPTY_PART)
    }

    /// The dependents that `step` no longer blocks, now that it has finished.
    pub(crate) fn unblocked_by(&self, step: usize) -> Vec<usize> {
        self.dependents(step).filter(|after| !self.blocks(step, *after)).collect()
    }

    /// Whether some child could continue with this step's files even if this step fails or is cancelled.
    pub(crate) fn hands_over_failed_files(&self, step: usize) -> bool {
        let wants_them = |child: usize| {
            self.steps[child].stage != Stage::Settled
                && (self.planned(step).allow_failure || self.only_waits(step, child))
        };
        self.pipeline.is_extended && self.steps[step].rebuild_of.is_none() && self.children_of(step).any(wants_them)
    }

    /// The outputs of a finished step. They always come from the original attempt, even if the step's files were
    /// rebuilt later.
    pub(crate) fn outputs(&self, step: usize) -> Option<&Outputs> {
        let step = &self.steps[step];
        let result = step.attempts.last()?.result()?;
        let outcome = step.outcome.as_ref()?;
        let was_not_retried = matches!(outcome, Outcome::Cancelled { .. }) && result.outcome.is_users_failure();
        result.outputs.as_deref().filter(|_| *outcome == result.outcome || was_not_retried)
    }

    /// The step that caused this step to be skipped, or else this step itself.
    fn first_to_blame(&self, step: usize) -> usize {
        let mut first = step;
        while let Some(Outcome::Skipped { because }) = &self.steps[first].outcome
            && let Some(before) = self.blamed(step, because)
        {
            first = before;
        }
        first
    }

    pub(crate) fn verdict_of_row(&self, step: usize) -> Verdict {
        let first = &self.steps[self.first_to_blame(step)];
        let has_judged = first.attempts.last().is_some_and(AttemptState::has_judged);
        first.outcome.as_ref().map_or(Verdict::Skipped, |outcome| Verdict::of_row(outcome, has_judged))
    }

    /// The step that a skipped step's outcome names as the cause.
    fn blamed(&self, skipped: usize, name: &str) -> Option<usize> {
        match RowId::of_name(name).filter(|_| is_of_row(skipped)) {
            Some((member, _)) => Some(self.seen_from(skipped, self.named(&member)?)),
            None => self.named(&name.into()),
        }
    }

    /// What a finished step of a data set row contributes to the row statistics.
    pub(crate) fn counted(&self, step: usize) -> Counted {
        let last = self.steps[step].attempts.last();
        let result = last.and_then(|attempt| attempt.result());
        let has_started = last.is_some_and(|attempt| attempt.started_at.is_some());
        Counted {
            verdict: self.verdict_of_row(step),
            cached: result.is_some_and(|result| result.cached),
            container: result.and_then(|result| result.container_use),
            exec_ms: result.filter(|_| has_started).map(|result| result.phases.exec_ms),
            restarted: self.was_restarted(step),
        }
    }

    /// Whether the step did not pass for a harmless reason: either the step or one of its dependencies had a false
    /// condition or an allowed failure.
    pub(crate) fn is_excused(&self, step: usize) -> bool {
        let first = self.first_to_blame(step);
        let is_skipped = matches!(self.steps[first].outcome, Some(Outcome::Skipped { .. }));
        self.pipeline.is_extended && (is_skipped || self.is_allowed_failure(first))
    }

    /// Whether the step failed, or was skipped or cancelled because of a failure or the run's timeout. Allowed failures
    /// do not count, and neither do cancellations by a user or a newer run.
    pub(crate) fn went_wrong(&self, step: usize) -> bool {
        let first = self.first_to_blame(step);
        self.steps[first].outcome.as_ref().filter(|_| !self.is_allowed_failure(first)).is_some_and(|outcome| {
            match outcome {
                Outcome::Cancelled { by } => matches!(by, CancelledBy::Sibling(_) | CancelledBy::RunTimeout),
                outcome => outcome.is_users_failure() || outcome.is_infra(),
            }
        })
    }
}
