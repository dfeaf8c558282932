//! Formats steps with rows. Only the row counts are used, so the cost does not depend on the number of rows.

use std::fmt::Write as _;

use longshore_core::view::{RowsView, RunView, StepView, Verdict};
use longshore_protocol::Outcome;
use longshore_wire::format::rate_range;

use super::format::{counted_rows, number, percent};
use super::sanitize::printable;
use super::style::{Colour, Style, mark};
use super::table::Table;

/// The verdicts, in the order in which they are shown.
pub(super) const VERDICTS: [Verdict; 6] =
    [Verdict::Passed, Verdict::Failed, Verdict::Infra, Verdict::Unscored, Verdict::Skipped, Verdict::Cancelled];

/// The heading of the column with the lowest and the highest pass rate that `infra` and `unscored` rows allow.
pub(super) const POSSIBLE_RATE: &str = "possible rate";

/// Returns the run's steps that have data rows.
pub(crate) fn members(run: &RunView) -> impl Iterator<Item = (&StepView, &RowsView)> + Clone {
    run.steps.iter().filter_map(|step| Some((step, step.rows.as_deref()?)))
}

/// Counts a step's rows with this verdict. Rows that never started get their verdict when the step ends.
pub(crate) fn count(step: &StepView, rows: &RowsView, verdict: Verdict) -> u64 {
    let of_the_rest = match step.outcome {
        None => None,
        Some(Outcome::Skipped { .. }) => Some(Verdict::Skipped),
        Some(_) => Some(Verdict::Cancelled),
    };
    let rest = rows.total.unwrap_or(0).saturating_sub(rows.counts.results());
    rows.counts.of(verdict) + if of_the_rest == Some(verdict) { rest } else { 0 }
}

/// Whether a row of the run has one of these verdicts.
pub(crate) fn has_rows(run: &RunView, verdicts: &[Verdict]) -> bool {
    members(run).any(|(step, rows)| verdicts.iter().any(|verdict| count(step, rows, *verdict) > 0))
}

/// Colours a text about rows with this verdict.
pub(super) fn paint(verdict: Verdict, text: &str, style: Style) -> String {
    let colour = match verdict {
        Verdict::Passed => Colour::Green,
        Verdict::Failed => Colour::Red,
        Verdict::Infra | Verdict::Unscored => Colour::Magenta,
        Verdict::Cancelled => Colour::Yellow,
        Verdict::Skipped => Colour::Dim,
    };
    style.paint(colour, text)
}

/// Formats the count of each verdict that occurs, as in `160 passed` and `4 failed`.
pub(super) fn counts(step: &StepView, rows: &RowsView, style: Style) -> Vec<String> {
    let counts = VERDICTS.into_iter().map(|verdict| (verdict, count(step, rows, verdict)));
    let text =
        |(verdict, count): (Verdict, u64)| paint(verdict, &format!("{} {}", number(count), verdict.word()), style);
    counts.filter(|(_, count)| *count > 0).map(text).collect()
}

/// Formats a step's row totals, as in `164 rows: 160 passed, 4 failed`. `None` if the rows were never read.
pub(super) fn totals(step: &StepView, rows: &RowsView, style: Style) -> Option<String> {
    let total = counted_rows(rows.total?);
    let counts = counts(step, rows, style);
    Some(if counts.is_empty() { total } else { format!("{total}: {}", counts.join(", ")) })
}

/// Formats a table with each step's row counts, and the reason for any step that did not pass. The text is empty if the
/// run has no data rows.
pub(crate) fn rows_table(run: &RunView, style: Style) -> String {
    let is_shown = |verdict: &Verdict| *verdict <= Verdict::Infra || has_rows(run, &[*verdict]);
    let verdicts: Vec<Verdict> = VERDICTS.into_iter().filter(is_shown).collect();
    let has_cached = members(run).any(|(_, rows)| rows.counts.cached > 0);
    let is_going = members(run).any(|(step, _)| step.outcome.is_none());
    let heads = ["rows"].into_iter().chain(verdicts.iter().map(|verdict| verdict.word()));
    let heads = heads.chain(is_going.then_some("left")).chain(has_cached.then_some("cached")).chain(["pass rate"]);
    let has_missing = has_rows(run, &[Verdict::Infra, Verdict::Unscored]);
    let heads = heads.chain(has_missing.then_some(POSSIBLE_RATE));
    let mut table = Table::new(["step"]).right(heads);
    for (step, rows) in members(run) {
        let mut cells = vec![step.step.to_string(), rows.total.map_or_default(number)];
        cells.extend(verdicts.iter().map(|verdict| cell(*verdict, count(step, rows, *verdict), style)));
        cells.extend(is_going.then(|| number(if step.outcome.is_none() { rows.left } else { 0 })));
        cells.extend(has_cached.then(|| number(rows.counts.cached)));
        let passed = rows.counts.of(Verdict::Passed);
        let scored = rows.counts.scored();
        cells.push(if scored == 0 { String::new() } else { percent(passed as f64 / scored as f64) });
        cells.extend(has_missing.then(|| rate_range(rows.counts.rate_range()).unwrap_or_default()));
        table.row(cells);
    }
    let mut text = table.section();
    for (step, _) in members(run) {
        if let Some(outcome @ (Outcome::Error { reason } | Outcome::Infra { reason, .. })) = &step.outcome {
            let (mark, colour) = mark(outcome);
            let _ = writeln!(text, "{}", style.paint(colour, &format!("{mark} {}: {}", step.step, printable(reason))));
        }
    }
    text
}

/// Formats a row count for a table cell, in the verdict's colour. A zero is not coloured.
pub(super) fn cell(verdict: Verdict, count: u64, style: Style) -> String {
    if count == 0 { "0".to_owned() } else { paint(verdict, &number(count), style) }
}

/// How many rows of each step reused a container, and why the others did not.
pub(crate) fn containers_table(run: &RunView) -> String {
    let mut table = Table::new(["step"]).right(["rows"]).left(["container"]);
    for (step, rows) in members(run) {
        for (origin, count) in &rows.counts.containers {
            let text = origin.why_new().map_or_else(|| "reused".to_owned(), |why| format!("new: {why}"));
            table.row([step.step.to_string(), number(*count), text]);
        }
    }
    table.section()
}

/// Suggests commands to run next.
pub(crate) fn next_commands(run: &RunView, style: Style) -> String {
    let id = run.summary.run.short();
    let is_settled = run.summary.outcome.is_some();
    let mut commands = Vec::new();
    if members(run).any(|(_, rows)| rows.total.is_some()) {
        commands.push(("results:", format!("longshore results {id}")));
    }
    for (label, only, verdicts) in [
        ("rows without a score:", "infra", &[Verdict::Infra, Verdict::Unscored][..]),
        ("rows that did not run:", "missing", &[Verdict::Cancelled]),
    ] {
        if is_settled && has_rows(run, verdicts) {
            commands.push((label, format!("longshore retry {id} --only {only}")));
        }
    }
    let width = commands.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    let line =
        |(label, command): (&str, String)| style.paint(Colour::Dim, &format!("  {label:width$} {command}")) + "\n";
    commands.into_iter().map(line).collect()
}
