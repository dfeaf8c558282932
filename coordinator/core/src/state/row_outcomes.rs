//! Computes the outcome of a step from the results of its data rows, and selects the rows that run again when the user
//! retries.

use longshore_pipeline::RowId;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{InfraStage, Outcome};

use super::check::{Checked, ensure};
use super::rows::RowSet;
use super::{Run, member_of};
use crate::journal::{Earlier, RowCounts, Verdict};

/// The tolerance for checking `min_passed`, so that 333 of 1000 rows do not miss `33.3%` by a rounding error.
const TOLERANCE: f64 = 1e-6;

impl Run {
    /// The overall outcome of a step that runs once per row. Call this only when no rows are running or left to run.
    pub(crate) fn outcome_of_rows(&self, member: usize) -> Outcome {
        let set = self.rows.set_of(member).expect("only a member has rows");
        let counts = &set.checkpoint.counts[set.place(member)];
        let cancelled_by = || [member].iter().chain(&set.members).find_map(|member| self.cancelled_by(*member));
        if !set.is_exhausted() {
            let head = set.members[0];
            let is_empty = self.is_skipped_without_tests(head);
            let cause = if is_empty { Outcome::EMPTY_PART } else { self.planned(head).name.as_str() };
            let skipped = || Outcome::Skipped { because: cause.to_owned() };
            return cancelled_by().map_or_else(skipped, |by| Outcome::Cancelled { by });
        }
        if counts.of(Verdict::Cancelled) > 0 {
            return Outcome::Cancelled { by: cancelled_by().unwrap_or(CancelledBy::User) };
        }
        judge(counts, set.for_each.min_passed_percent)
    }

    /// The result that a row's step had before the user retried the row.
    pub(crate) fn earlier_result(&self, step: usize) -> Option<Earlier> {
        let step = self.original(step);
        let row = self.rows.row_of(step)?;
        row.earlier[self.rows.set_of(step)?.place(member_of(step))]
    }

    /// Whether a step's row has been restarted because its files were lost, before or after a retry by the user.
    pub(crate) fn was_restarted(&self, step: usize) -> bool {
        self.rows.row_of(step).is_some_and(|row| row.restarts > 0)
            || self.earlier_result(step).is_some_and(|earlier| earlier.counted.restarted)
    }

    /// Whether a row's step had failed, and the user has asked to run the failed rows again.
    pub(crate) fn retries_failure(&self, step: usize) -> bool {
        self.earlier_result(step).is_some_and(|earlier| earlier.counted.verdict == Verdict::Failed)
            && self.rows.set_of(step).is_some_and(|set| set.retries_failures)
    }

    /// Whether this step, or one of its ancestors in the same data set row, was retried after a failure. Retries after
    /// infrastructure failures do not count.
    pub(crate) fn was_tried_again(&self, step: usize) -> bool {
        let lineage = std::iter::successors(Some(self.original(step)), |step| self.parent(*step));
        lineage.take_while(|step| self.rows.row_of(*step).is_some()).any(|step| {
            let Some((last, before)) = self.steps[step].attempts.split_last() else { return false };
            self.earlier_result(step).is_some_and(|earlier| earlier.failed)
                || self.rows.before_restart(step).tried_again
                || before.iter().any(|attempt| attempt.verdict() == Some(Verdict::Failed))
                || last.follows.as_ref().is_some_and(|follows| follows.tried_again)
        })
    }

    pub(super) fn member_may_settle(&self, member: usize, outcome: &Outcome) -> Checked {
        ensure(self.steps[member].outcome.is_none(), "the step is settled")?;
        ensure(self.rows.set_of(member).is_some_and(|set| set.open == 0), "a row of it is open")?;
        ensure(!outcome.is_passed() || self.outcome_of_rows(member).is_passed(), "its rows ended otherwise")
    }
}

fn judge(counts: &RowCounts, min_percent: f64) -> Outcome {
    let passed = counts.of(Verdict::Passed);
    let scored = counts.scored();
    let infra = counts.of(Verdict::Infra);
    let unscored = counts.of(Verdict::Unscored);
    if infra + unscored > 0 {
        let reason = format!("{infra} infra and {unscored} unscored among {} rows", counts.results());
        Outcome::infra(InfraStage::Exec, reason)
    } else if passed as f64 * 100.0 + TOLERANCE >= scored as f64 * min_percent {
        Outcome::Passed
    } else {
        Outcome::Error { reason: format!("{passed} of {scored} rows passed, and `min_passed` is {min_percent}%") }
    }
}

impl RowSet {
    /// A lower bound on the number of rows that have one of these verdicts in any of their steps.
    pub(crate) fn count(&self, verdicts: &[Verdict]) -> u64 {
        let of_member = |counts: &RowCounts| verdicts.iter().map(|verdict| counts.of(*verdict)).sum();
        self.checkpoint.counts.iter().map(of_member).max().unwrap_or(0)
    }

    /// Marks the rows with these verdicts to run again, for the user's retry. Rows that were cancelled or never started
    /// always run too, because the step cannot pass without them.
    pub(super) fn reopen(&mut self, covered: Vec<Verdict>) {
        self.retried = covered;
        if !self.retried.contains(&Verdict::Cancelled) {
            self.retried.push(Verdict::Cancelled);
        }
        let covered = self.count(&self.retried);
        let checkpoint = &mut self.checkpoint;
        checkpoint.cursor.retried = (covered > 0).then(RowId::default);
        checkpoint.cursor.retries_left = covered;
        checkpoint.began_at = None;
        checkpoint.closed = 0;
        checkpoint.kept_bytes = 0;
    }
}
