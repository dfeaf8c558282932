//! Formats a run's test results as text. Test names and messages come from user code, and can contain any characters.

use std::fmt::Write as _;

use longshore_protocol::features::TestState;
use longshore_wire::reports::{NamedCase, RunTests};

use super::format::number;
use super::sanitize::sanitize;
use super::steps::printable_cell;
use super::style::{Colour, Style};

/// How many tests are named. The web UI and the API list more.
const NAMED_MAX: usize = 10;
const CHARS_MAX: usize = 160;

/// The counts, and the first tests that failed or are flaky, each with the first line of its message.
pub(crate) fn text(tests: &RunTests, style: Style) -> String {
    let mut text = format!("\n{} {}\n", style.paint(Colour::Bold, "tests:"), tests.counts);
    for NamedCase { step, case, already_fails, .. } in tests.cases.iter().take(NAMED_MAX) {
        let (mark, colour, remark) = match (case.state, already_fails) {
            (TestState::Flaky, _) => ("↻", Colour::Yellow, ", flaky"),
            (_, Some(true)) => ("✗", Colour::Red, ", already fails on the default branch"),
            (_, Some(false)) => ("✗", Colour::Red, ", new"),
            (_, None) => ("✗", Colour::Red, ""),
        };
        let name = printable_cell(format!("{} {}", case.suite, case.name).trim(), CHARS_MAX);
        let _ = writeln!(
            text,
            "  {} {name}  {}",
            style.paint(colour, mark),
            style.paint(Colour::Dim, &format!("in {step}{remark}"))
        );
        if let Some(line) = case.message.lines().next() {
            let _ = writeln!(text, "      {}", printable_cell(&sanitize(line.as_bytes(), false), CHARS_MAX));
        }
    }
    let notable = tests.counts.failed.saturating_add(tests.counts.flaky);
    if let more @ 1.. = notable.saturating_sub(tests.cases.len().min(NAMED_MAX) as u64) {
        let _ = writeln!(text, "  {}", style.paint(Colour::Dim, &format!("and {} more", number(more))));
    }
    text
}
