//! Checks that the parts of a step with `split` have divided the same list of tests.

use longshore_pipeline::without_part;
use longshore_protocol::Outcome;
use longshore_protocol::event::AttemptResult;
use longshore_protocol::features::Split;

use crate::state::{Run, Stage};

/// Returns an error for a part that has passed with another list than an earlier part. Shares of different lists can
/// leave a test out, so the two must not both pass.
pub(super) fn disagreement(run: &Run, step: usize, result: &AttemptResult) -> Option<Outcome> {
    let checksum = passed_with(result)?;
    // P20: a rebuild only restores files, and does not change its step's verdict.
    if run.steps[step].rebuild_of.is_some() || run.planned(step).spec.features.split.is_none() {
        return None;
    }
    let name = &run.planned(step).name;
    let whole = without_part(name);
    let has_another_list = |other: &usize| {
        let other = &run.steps[*other];
        // A part that waits for the user's retry still has its earlier result.
        let attempt = other.attempts.last().filter(|_| other.stage == Stage::Ended || other.has_passed());
        let result = attempt.and_then(|attempt| attempt.result());
        result.and_then(passed_with).is_some_and(|theirs| theirs != checksum)
    };
    let instances = run.users_steps().filter(|other| run.planned(*other).name.base() == name.base());
    let mut differing = instances.filter(has_another_list).map(|other| &run.planned(other).name);
    let other = differing.find(|other| without_part(other) == whole)?;
    let reason = format!(
        "`split.list` printed other names here than in {other}, so some tests may have run in no part; \
         list files if the names of tests vary, and start a new run, because a retry keeps the parts that passed"
    );
    Some(Outcome::Error { reason })
}

fn passed_with(result: &AttemptResult) -> Option<&String> {
    result.outputs.as_ref().filter(|_| result.outcome.is_passed())?.values.get(Split::CHECKSUM_VALUE)
}
