//! Checks that the parts of a step with `split` have divided the same list of tests, and finds the steps that a part
//! without tests leaves with nothing to do.

use longshore_pipeline::without_part;
use longshore_protocol::event::AttemptResult;
use longshore_protocol::features::Split;
use longshore_protocol::{Outcome, StepName};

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

/// Whether a step is a part without tests, or was skipped for one. Such a step has left nothing behind.
pub(super) fn is_empty(run: &Run, step: usize) -> bool {
    let has_no_tests = || run.outputs(step).is_some_and(|outputs| outputs.values.contains_key(Split::EMPTY_VALUE));
    (run.planned(step).spec.features.split.is_some() && run.steps[step].has_passed() && has_no_tests())
        || run.is_skipped_without_tests(step)
}

/// Whether a step would work on the files of a part without tests.
pub(super) fn continues_empty_part(run: &Run, step: usize) -> bool {
    let inputs = run.planned(step).inputs.iter().map(|input| &input.from);
    run.parent(step).is_some_and(|parent| is_empty(run, parent)) || is_paired_with_empty_part(run, step, inputs)
}

/// Whether a step has an instance for each part, and all the parts among the steps that it `uses` are empty. A step
/// without such instances must run, because no other instance does its work. So must a part of another `split`, which
/// has tests of its own.
pub(super) fn is_paired_with_empty_part<'a>(run: &Run, step: usize, uses: impl Iterator<Item = &'a StepName>) -> bool {
    if run.planned(step).spec.features.split.is_some() {
        return false;
    }
    let has_part = |name: &StepName| without_part(name) != name.as_str();
    let mut parts = uses.filter(|name| has_part(name) && has_part(&run.planned(step).name)).peekable();
    parts.peek().is_some() && parts.all(|name| run.named(name).is_some_and(|part| is_empty(run, part)))
}

fn passed_with(result: &AttemptResult) -> Option<&String> {
    result.outputs.as_ref().filter(|_| result.outcome.is_passed())?.values.get(Split::CHECKSUM_VALUE)
}
