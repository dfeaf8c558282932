//! Compares with earlier runs, to find usual durations, slow steps and flaky steps.

use longshore_core::journal::Millis;
use longshore_core::view::{RunOutcome, RunSummary, StepView};
use longshore_protocol::Outcome;
use serde::Serialize;

/// The minimum number of earlier results from which a step's typical duration is computed.
const SAMPLES_MIN: usize = 3;

/// A step is not marked as slow unless it exceeds its usual duration by at least this much. Smaller differences are
/// noise, even for a short step.
const NOTICEABLE_MS: Millis = 1_000;

/// The statistics of a set of runs.
#[derive(Serialize)]
pub(crate) struct Figures {
    /// The pass rate among the runs that passed or failed. Cancelled runs and infrastructure failures are ignored.
    pub(crate) pass_percent: Option<usize>,
    judged: usize,
    /// The median duration of the runs that passed without a retry.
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

/// How long the command of a step's last attempt took. `None` if the command did not start, or the result came from the
/// cache.
pub(crate) fn command_ms(step: &StepView) -> Option<Millis> {
    let attempt = step.attempts.last().filter(|attempt| attempt.started_at_ms.is_some() && !step.cached)?;
    Some(attempt.phases?.exec_ms)
}

/// Returns the median command duration of the steps that passed, or `None` if too few steps passed.
pub(crate) fn usual_ms<'a>(steps: impl Iterator<Item = &'a StepView>) -> Option<Millis> {
    let durations: Vec<_> = steps.filter(|step| step.outcome == Some(Outcome::Passed)).filter_map(command_ms).collect();
    (durations.len() >= SAMPLES_MIN).then(|| median(durations))?
}

/// Whether the step took about 1.5 times its usual duration, or longer.
pub(crate) fn is_slow(step: &StepView, usual: Option<Millis>) -> bool {
    command_ms(step).zip(usual).is_some_and(|(took, usual)| took >= usual + NOTICEABLE_MS.max(usual / 2))
}

/// Whether the step passed after an earlier attempt had failed. Infrastructure failures do not count.
pub(crate) fn is_flaky(step: &StepView) -> bool {
    let mut outcomes = step.attempts.iter().filter_map(|attempt| attempt.outcome.as_ref());
    step.outcome == Some(Outcome::Passed) && outcomes.any(Outcome::is_users_failure)
}
