//! The states of runs, steps and attempts, as the web UI names and colours them.

use longshore_core::view::{AttemptView, RowView, RunOutcome, RunSummary, StepPhase, StepView, Verdict};
use longshore_protocol::Outcome;
use longshore_storage::store::results::RowState;
use longshore_wire::runs::is_sandbox;
use serde::Serialize;

/// The CSS class for a status. The variants are ordered by importance, and a group of steps is shown with the most
/// important (first) class among its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Class {
    Failed,
    Infra,
    Running,
    Waiting,
    Cancelled,
    /// The step failed, and has `allow_failure`.
    Allowed,
    Passed,
    Cached,
    Skipped,
    /// Some repeats of a row passed, and some failed.
    Mixed,
}

impl Class {
    pub(crate) fn of_state(state: RowState) -> Self {
        match state {
            RowState::Passed => Self::Passed,
            RowState::Failed => Self::Failed,
            RowState::Infra | RowState::Unscored => Self::Infra,
            RowState::Skipped => Self::Skipped,
            RowState::Cancelled => Self::Cancelled,
            RowState::Open => Self::Running,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct Status {
    pub(crate) class: Class,
    /// The status in one or two words.
    word: &'static str,
    /// Further details, which may be empty.
    detail: String,
}

impl Status {
    fn new(class: Class, word: &'static str) -> Self {
        Self { class, word, detail: String::new() }
    }

    pub(crate) fn of_run(run: &RunSummary) -> Self {
        match run.outcome {
            None if run.interrupted => Self::new(Class::Cancelled, "interrupted"),
            None if run.cancelling => Self::new(Class::Running, "cancelling"),
            None => Self::new(Class::Running, "running"),
            Some(RunOutcome::Passed) => Self::new(Class::Passed, "passed"),
            Some(RunOutcome::Failed) => Self::new(Class::Failed, "failed"),
            Some(RunOutcome::TimedOut) => Self::new(Class::Failed, "timed out"),
            Some(RunOutcome::Infra) => Self::new(Class::Infra, "infra"),
            Some(RunOutcome::Cancelled) if is_sandbox(run) => Self::new(Class::Skipped, "closed"),
            Some(RunOutcome::Cancelled) => Self::new(Class::Cancelled, "cancelled"),
        }
    }

    pub(crate) fn of_step(step: &StepView) -> Self {
        match (&step.outcome, step.phase) {
            (Some(Outcome::Passed), _) if step.cached => Self::new(Class::Cached, "cached"),
            (Some(outcome), _) if step.failure_allowed => {
                let Self { word, detail, .. } = Self::of_outcome(outcome);
                Self {
                    class: Class::Allowed,
                    word: "failed, allowed",
                    detail: if detail.is_empty() { word.to_owned() } else { detail },
                }
            }
            // Too few of the step's rows have passed.
            (Some(outcome @ Outcome::Error { .. }), _) if step.rows.iter().any(|it| it.counts.results() > 0) => {
                Self { word: "failed", ..Self::of_outcome(outcome) }
            }
            (Some(outcome), _) => Self::of_outcome(outcome),
            (None, _) if step.cancelling => Self::new(Class::Running, "cancelling"),
            (None, _) if step.awaits_approval.is_some() => Self::new(Class::Waiting, "needs approval"),
            (None, StepPhase::Running) => Self::new(Class::Running, "running"),
            (None, StepPhase::Preparing) => Self::new(Class::Running, "preparing"),
            (None, StepPhase::Queued) => Self::new(Class::Waiting, "queued"),
            (None, StepPhase::Waiting | StepPhase::Settled) => Self::new(Class::Waiting, "waiting"),
        }
    }

    /// The status of a data row. If the row was skipped because it did not pass in the parent step, the status shows
    /// the verdict from the parent step.
    pub(crate) fn of_row(row: &RowView) -> Self {
        match (&row.view.outcome, RowState::of(row.verdict)) {
            (Some(outcome @ Outcome::Skipped { .. }), state)
                if ![RowState::Skipped, RowState::Open].contains(&state) =>
            {
                // Leave out the row's number, so that equal failures have equal texts.
                let text = outcome.to_string();
                let detail = text.rsplit_once('#').map_or(&*text, |(of_step, _)| of_step).to_owned();
                Self { class: Class::of_state(state), word: state.word(), detail }
            }
            _ => Self::of_step(&row.view),
        }
    }

    pub(crate) fn of_attempt(attempt: &AttemptView) -> Self {
        match &attempt.outcome {
            Some(outcome) => Self::of_outcome(outcome),
            None if attempt.ended_at_ms.is_some() => Self::new(Class::Skipped, "not started"),
            None if attempt.accepted_at_ms.is_some() || attempt.origin.is_some() => {
                Self::new(Class::Running, "running")
            }
            None => Self::new(Class::Waiting, "queued"),
        }
    }

    fn of_outcome(outcome: &Outcome) -> Self {
        let (class, word, detail) = match outcome {
            Outcome::Passed => (Class::Passed, "passed", String::new()),
            Outcome::Failed { exit } => (Class::Failed, "failed", format!("exit code {exit}")),
            Outcome::Signaled { signal } => (Class::Failed, "failed", format!("signal {signal}")),
            Outcome::TimedOut => (Class::Failed, "timed out", String::new()),
            Outcome::OomKilled => (Class::Failed, "out of memory", String::new()),
            Outcome::Error { reason } => (Class::Failed, "error", reason.clone()),
            Outcome::Cancelled { by } => (Class::Cancelled, "cancelled", format!("by {by}")),
            Outcome::Skipped { because } => (Class::Skipped, "skipped", format!("because of {because}")),
            Outcome::Infra { reason, .. } if Verdict::of(outcome) == Verdict::Unscored => {
                (Class::Infra, "unscored", reason.trim_start_matches("unscored: ").to_owned())
            }
            Outcome::Infra { reason, .. } => (Class::Infra, "infra", reason.clone()),
        };
        Self { class, word, detail }
    }
}
