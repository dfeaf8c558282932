//! Formats steps as text: single status lines while a run is in progress, and a table when it ends.

use std::fmt::Write as _;

use longshore_core::view::{RebuildView, RunView, StepPhase, StepView};
use longshore_protocol::{Outcome, StepName};
use longshore_wire::workers::Hosts;

use super::format::{duration, outcome_text};
use super::rows::totals;
use super::sanitize::{printable, visible};
use super::style::{Colour, Style, mark, short_outcome};
use super::table::Table;

/// How many lines from the end of a failed step's log are shown in the final report. This is about the length of a
/// compiler error.
pub(crate) const TAIL_LINES: usize = 10;

/// The maximum number of failed steps whose last log lines are shown in the final report. Further failed steps appear
/// only in the table of steps.
const TAILS_MAX: usize = 3;

/// Formats a table with each step's name, outcome, attempts, worker and duration.
pub(crate) fn steps_table(run: &RunView, hosts: &Hosts, style: Style) -> String {
    let mut table = Table::new(["step", "outcome"]).right(["attempts"]).left(["worker"]).right(["duration"]);
    for step in &run.steps {
        let outcome = match &step.outcome {
            Some(outcome) if step.failure_allowed => {
                style.paint(Colour::Yellow, &format!("✗ {}, allowed", short_outcome(outcome, false)))
            }
            Some(outcome) => style.outcome(outcome, step.cached),
            None if step.awaits_approval.is_some() => "  needs approval".to_owned(),
            None => format!("  {}", phase_word(step.phase)),
        };
        let worker = step.attempts.iter().rev().find_map(|attempt| attempt.worker.as_ref());
        let has_ended = step.attempts.last().is_some_and(|attempt| attempt.ended_at_ms.is_some());
        table.row([
            step.step.to_string(),
            outcome,
            if step.rows.is_some() { String::new() } else { step.attempts.len().to_string() },
            origin(step, style).unwrap_or_else(|| worker.map_or_default(|id| hosts.name(id.as_str())).to_owned()),
            if has_ended { duration(last_attempt_ms(step)) } else { String::new() },
        ]);
    }
    table.render()
}

/// Formats the line for a settled step, as in `✓ build  2.8 s` or `✗ test  exit code 1  0.4 s`.
pub(super) fn settled_line(step: &StepView, outcome: &Outcome, style: Style) -> String {
    let (mark, colour) = mark(outcome);
    let colour = if step.failure_allowed { Colour::Yellow } else { colour };
    let mut line = style.paint(colour, &format!("{mark} {}", step.step));
    if let Some(totals) = step.rows.as_ref().and_then(|rows| totals(step, rows, style)) {
        return format!("{line}  {totals}");
    }
    if *outcome != Outcome::Passed || step.cached {
        let _ = write!(line, "  {}", short_outcome(outcome, step.cached));
    }
    if let Outcome::Infra { reason, .. } | Outcome::Error { reason } = outcome {
        let _ = write!(line, ": {}", printable(reason));
    }
    if step.failure_allowed {
        line.push_str(", allowed");
    }
    if let Some(origin) = origin(step, style) {
        let _ = write!(line, "  {}", style.paint(Colour::Dim, &origin));
    } else if !step.attempts.is_empty() {
        let _ = write!(line, "  {}", style.paint(Colour::Dim, &duration(last_attempt_ms(step))));
    }
    line
}

/// If the step reused the result of an identical step, returns a text that names the run in which the command was
/// executed.
fn origin(step: &StepView, style: Style) -> Option<String> {
    let origin = step.attempts.last()?.origin.as_ref()?;
    Some(format!("from run {}", style.run_id(origin.run)))
}

/// Formats the line that announces a new attempt and says how the previous one ended, as in
/// `↻ test  attempt 2: exit code 1`.
pub(super) fn retried_line(step: &StepView, style: Style) -> String {
    let attempt = step.attempts.len();
    let previous = attempt - 1;
    let reason = match &step.attempts[previous - 1].outcome {
        Some(Outcome::Passed) => "a step that it waits for is retried".to_owned(),
        Some(outcome) => printable(&outcome_text(outcome)),
        None if step.attempts[previous - 1].origin.is_some() => {
            "the equal step that it followed gave no result".to_owned()
        }
        None => format!("no worker took attempt {previous}"),
    };
    style.paint(Colour::Yellow, &format!("↻ {}  attempt {attempt}: {reason}", step.step))
}

/// Formats the line that announces a rebuild of a step's files. The step keeps its outcome (P20), and the rebuild's
/// output follows under the rebuild's own name.
pub(super) fn rebuilt_line(step: &StepView, rebuild: &RebuildView, style: Style) -> String {
    style.paint(Colour::Yellow, &format!("↻ {}  {}", step.step, rebuild_reason(rebuild)))
}

/// Says why a step was rebuilt, as in `rebuilt as build~1, its files were lost: test did not find them`.
pub(crate) fn rebuild_reason(rebuild: &RebuildView) -> String {
    match &rebuild.because {
        Some(because) => format!("rebuilt as {}, its files were lost: {because}", rebuild.name),
        None => format!("rebuilt as {}, a later step needs its files again", rebuild.name),
    }
}

/// Whether an outcome is a failure, for which the end of the step's log is shown.
pub(crate) fn is_failure(outcome: &Outcome) -> bool {
    outcome.is_users_failure() || outcome.is_infra()
}

/// Returns the first few failed steps, ignoring those with `allow_failure`. Steps with data rows are left out too,
/// because they have no log of their own.
pub(crate) fn failed_steps(run: &RunView) -> impl Iterator<Item = (&StepView, &Outcome)> {
    let settled = run.steps.iter().filter_map(|step| Some((step, step.outcome.as_ref()?)));
    settled
        .filter(|(step, outcome)| is_failure(outcome) && step.rows.is_none() && !step.failure_allowed)
        .take(TAILS_MAX)
}

/// Whether a step has a log. A step that the coordinator ended before any worker saw it has none.
pub(crate) fn has_log(step: &StepView) -> bool {
    step.attempts.iter().any(|attempt| attempt.worker.is_some() || attempt.origin.is_some())
}

/// Returns the instances that were created at run time from a step's computed matrix. The step's own name may already
/// contain matrix values that it inherited from its parent.
pub(crate) fn computed_instances<'a>(
    step: &StepView,
    run: &'a RunView,
) -> impl Iterator<Item = &'a StepView> + use<'a> {
    let name = step.step.as_str();
    let prefix = name.strip_suffix(']').map_or_else(|| format!("{name}["), |open| format!("{open},"));
    let others = if step.attempts.is_empty() { &run.steps[..] } else { &[] };
    others.iter().filter(move |other| other.step.as_str().starts_with(&prefix))
}

/// Formats the report for a failed step, including the last lines of its log.
pub(crate) fn failure<'a>(
    step: &StepName,
    outcome: &Outcome,
    tail: impl IntoIterator<Item = &'a String>,
    style: Style,
) -> String {
    let (mark, colour) = mark(outcome);
    let mut text =
        format!("\n{}\n", style.paint(colour, &format!("{mark} {step}: {}", printable(&outcome_text(outcome)))));
    for line in tail {
        let _ = writeln!(text, "    {line}");
    }
    text
}

/// Formats a data row's key, field or output value for a table cell. The result is a single line, truncated after
/// `chars_max` characters.
pub(crate) fn printable_cell(text: &str, chars_max: usize) -> String {
    // Do not use `sanitize`, which drops escape sequences and the text before a carriage return. Two different keys
    // could then look the same.
    let shown: String = text.chars().take(chars_max).map(|c| if c == '\t' { '\u{2409}' } else { visible(c) }).collect();
    if text.chars().nth(chars_max).is_some() { shown + "…" } else { shown }
}

/// What a step is doing, in one word.
pub(crate) fn phase_word(phase: StepPhase) -> &'static str {
    match phase {
        StepPhase::Waiting => "waiting",
        StepPhase::Queued => "queued",
        StepPhase::Preparing => "preparing",
        StepPhase::Running => "running",
        StepPhase::Settled => "settled",
    }
}

/// Returns how long the step's last attempt spent on a worker. If no worker took the attempt, returns its time in the
/// queue. Returns 0 if the step has no attempt.
fn last_attempt_ms(step: &StepView) -> u64 {
    let Some(attempt) = step.attempts.last() else { return 0 };
    let from = attempt.accepted_at_ms.unwrap_or(attempt.dispatched_at_ms);
    attempt.ended_at_ms.map_or(0, |end| end.saturating_sub(from))
}
