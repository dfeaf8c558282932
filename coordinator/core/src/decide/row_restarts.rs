//! Restarts a data set row whose files are lost (P32).
//!
//! Other steps get their files back from a rebuild, and keep their first result (P20). But a model answers differently
//! each time, so a row would then show one answer and the score of another. Instead, the step that lacks the files ends
//! as `infra`, the row closes without a result, and all its steps run again.

use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{InfraStage, Outcome};

use super::Core;
use super::rows::opening;
use crate::journal::{BeforeRestart, CacheRecord, OpenedRow};
use crate::state::{AttemptState, Run, is_of_row};
use crate::why::words;

impl Core {
    /// Returns the next opening of the finished row that has `step`, or `None` if the row's results are final.
    pub(super) fn restarted(&self, run: &Run, step: usize) -> Option<OpenedRow> {
        let row = run.rows.row_of(step)?;
        let set = run.rows.set_of(step)?;
        let steps = || run.steps_of_row(step);
        let is_needed = steps().any(|step| needs_restart(run, step));
        if !is_needed || row.restarts >= self.config.rebuilds_max || steps().any(|step| forbids_restart(run, step)) {
            return None;
        }
        let mut opened = opening(run, set.members[0], row.stored(), row.id.repeat, set.checkpoint.cursor);
        opened.restarts = row.restarts + 1;
        for ((new, old), earlier) in opened.steps.iter_mut().zip(steps()).zip(&row.earlier) {
            let before = run.rows.before_restart(old);
            let was_relied_on = run.steps[old].has_passed() && run.dependents(old).any(is_of_row);
            new.earlier = *earlier;
            new.before_restart = BeforeRestart {
                must_pass: before.must_pass || was_relied_on,
                tried_again: before.tried_again || run.steps[old].charged.user > 0,
                lost_workers: run.steps[old].charged.lost,
            };
        }
        Some(opened)
    }

    /// Whether a step must run although it has this cache record, because its row was restarted.
    pub(super) fn restart_outdates(&self, run: &Run, step: usize, record: &CacheRecord) -> bool {
        let restarts = run.rows.row_of(step).map_or(0, |row| row.restarts);
        if restarts == 0 {
            return false;
        }
        if !record.shared.result.outcome.is_passed() {
            return run.rows.before_restart(step).must_pass;
        }
        // A worker's list of snapshots can be out of date, and so can the blob store. So trust them only once.
        let has_files = || restarts == 1 && (self.has_snapshot(record) || record.pushed.is_some());
        run.steps[step].children > 0 && !has_files()
    }
}

/// Returns an `infra` outcome for a step that fails now, although it had passed before its row was restarted. Rows that
/// fail early need no files and are never restarted, so counting this failure too would lower the pass rate.
pub(super) fn unscored_failure(run: &Run, step: usize, outcome: &Outcome) -> Option<Outcome> {
    let is_final = outcome.is_users_failure() && !run.has_users_retry_left(step, outcome);
    (is_final && run.rows.before_restart(step).must_pass).then(|| {
        let details = format!("it had passed before the row's files were lost, but now {}", words::ended(outcome));
        Outcome::infra(InfraStage::Exec, InfraCause::Lineage.with(details))
    })
}

/// A failed step's files are not made again, because its failure may not be reproducible. The exception is a step from
/// before the user's retry, whose row could otherwise never get a score.
fn needs_restart(run: &Run, step: usize) -> bool {
    let may_run_again = |parent| is_of_row(parent) && (run.steps[parent].has_passed() || run.is_kept(parent));
    cause(run, step) == Some(InfraCause::Lineage)
        && (run.rows.before_restart(step).must_pass || run.parent(step).is_some_and(may_run_again))
}

/// Neither an exclusive step (P18) nor one that takes its workers down (promise 5) may run again, unless the
/// user has retried the row since.
fn forbids_restart(run: &Run, step: usize) -> bool {
    let may_have_run = || !run.steps[step].attempts.iter().all(AttemptState::ended_before_start);
    run.cancelled_by(step).is_some()
        || cause(run, step) == Some(InfraCause::Poison)
        || (run.planned(step).runs_once() && may_have_run() && !run.is_kept(step))
}

fn cause(run: &Run, step: usize) -> Option<InfraCause> {
    run.steps[step].outcome.as_ref()?.cause()
}
