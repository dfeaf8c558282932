//! Compares with the past: what is usual, what is slow, what is flaky.

use longshore_core::journal::Millis;
use longshore_core::view::{RunOutcome, RunSummary, StepView};
use longshore_protocol::Outcome;
use serde::Serialize;

/// Fewer durations say nothing about what is usual.
const SAMPLES_MIN: usize = 3;

/// Less than this is noise, whatever the ratio.
const NOTICEABLE_MS: Millis = 1_000;

/// How some runs did.
#[derive(Serialize)]
pub(crate) struct Figures {
    /// Of the runs that passed or failed; cancels and the fleet's faults say nothing about a pipeline.
    pub(crate) pass_percent: Option<usize>,
    judged: usize,
    /// The median of those that passed without a retry.
    usual_ms: Option<Millis>,
}

impl Figures {
    pub(crate) fn of<'a>(runs: impl IntoIterator<Item = &'a RunSummary>) -> Self {
        let mut passed = 0_usize;
        let mut judged = 0;
        let mut durations = Vec::new();
        for run in runs {
            let has_passed = run.outcome == Some(RunOutcome::Passed);
            passed += usize::from(has_passed);
            judged += usize::from(has_passed || matches!(run.outcome, Some(RunOutcome::Failed | RunOutcome::TimedOut)));
            durations.extend(run.took_ms().filter(|_| has_passed && run.retries == 0));
        }
        Self { pass_percent: (100 * passed).checked_div(judged), judged, usual_ms: median(durations) }
    }
}

fn median(mut durations: Vec<Millis>) -> Option<Millis> {
    durations.sort_unstable();
    durations.get(durations.len() / 2).copied()
}

/// How long the command of a step's last attempt took, if it ran for this step.
pub(crate) fn command_ms(step: &StepView) -> Option<Millis> {
    let attempt = step.attempts.last().filter(|attempt| attempt.started_at_ms.is_some() && !step.cached)?;
    Some(attempt.phases?.exec_ms)
}

/// The median of the commands that passed, if there are enough.
pub(crate) fn usual_ms<'a>(steps: impl Iterator<Item = &'a StepView>) -> Option<Millis> {
    let durations: Vec<_> = steps.filter(|step| step.outcome == Some(Outcome::Passed)).filter_map(command_ms).collect();
    (durations.len() >= SAMPLES_MIN).then(|| median(durations))?
}

/// Half as long again as usual.
pub(crate) fn is_slow(step: &StepView, usual: Option<Millis>) -> bool {
    command_ms(step).zip(usual).is_some_and(|(took, usual)| took >= usual + NOTICEABLE_MS.max(usual / 2))
}

/// It passed after it had failed by its own fault. The fleet's faults do not count.
pub(crate) fn is_flaky(step: &StepView) -> bool {
    let mut outcomes = step.attempts.iter().filter_map(|attempt| attempt.outcome.as_ref());
    step.outcome == Some(Outcome::Passed) && outcomes.any(Outcome::is_users_failure)
}
