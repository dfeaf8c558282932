//! Terminal colours, and the symbols and words with which outcomes are shown.

use std::env;
use std::io::{IsTerminal, stdout};

use longshore_core::view::{RunOutcome, RunSummary};
use longshore_protocol::{Outcome, RunId};
use longshore_wire::runs::is_sandbox;

/// Whether stdout is a terminal, and whether it can show colours.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Style {
    pub(crate) is_terminal: bool,
    pub(crate) colour: bool,
}

/// The colours that every terminal has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Colour {
    Bold,
    Dim,
    Red,
    Green,
    Yellow,
    Blue,
    Magenta,
    Cyan,
}

impl Style {
    #[cfg(test)]
    pub(crate) const PLAIN: Self = Self { is_terminal: false, colour: false };

    /// Detects whether stdout is a terminal and can show colours. Respects `NO_COLOR` (<https://no-color.org>) and
    /// `TERM=dumb`.
    pub(crate) fn detect() -> Self {
        let no_color = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let dumb = env::var_os("TERM").is_some_and(|term| term == "dumb");
        let is_terminal = stdout().is_terminal();
        Self { is_terminal, colour: is_terminal && !no_color && !dumb }
    }

    pub(crate) fn paint(self, colour: Colour, text: &str) -> String {
        if !self.colour || text.is_empty() {
            return text.to_owned();
        }
        let code = match colour {
            Colour::Bold => 1,
            Colour::Dim => 2,
            Colour::Red => 31,
            Colour::Green => 32,
            Colour::Yellow => 33,
            Colour::Blue => 34,
            Colour::Magenta => 35,
            Colour::Cyan => 36,
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }

    /// Formats an outcome with its mark and colour, as in `✓ passed`, `✓ cached`, `✗ exit code 1`.
    pub(crate) fn outcome(self, outcome: &Outcome, cached: bool) -> String {
        let (mark, colour) = mark(outcome);
        self.paint(colour, &format!("{mark} {}", short_outcome(outcome, cached)))
    }

    pub(crate) fn run_outcome(self, outcome: RunOutcome) -> String {
        let colour = match outcome {
            RunOutcome::Passed => Colour::Green,
            RunOutcome::Failed | RunOutcome::TimedOut => Colour::Red,
            RunOutcome::Infra => Colour::Magenta,
            RunOutcome::Cancelled => Colour::Yellow,
        };
        self.paint(colour, &outcome.to_string().replace('_', " "))
    }

    /// Formats a run's id. Only a terminal gets the short id, because scripts read the whole id from the output.
    pub(crate) fn run_id(self, run: RunId) -> String {
        if self.is_terminal { run.short() } else { run.to_string() }
    }

    /// Formats a run's outcome, or its current state if it has not finished.
    pub(crate) fn run_state(self, run: &RunSummary) -> String {
        match run.outcome {
            Some(RunOutcome::Cancelled) if is_sandbox(run) => self.paint(Colour::Dim, "closed"),
            Some(outcome) => self.run_outcome(outcome),
            None if run.interrupted => self.paint(Colour::Yellow, "interrupted"),
            None if run.cancelling => self.paint(Colour::Yellow, "cancelling"),
            None => self.paint(Colour::Cyan, "running"),
        }
    }
}

/// Returns the symbol, such as `✓`, and the colour with which an outcome is shown.
pub(crate) fn mark(outcome: &Outcome) -> (&'static str, Colour) {
    match outcome {
        Outcome::Passed => ("✓", Colour::Green),
        Outcome::Failed { .. }
        | Outcome::Signaled { .. }
        | Outcome::TimedOut
        | Outcome::OomKilled
        | Outcome::Error { .. } => ("✗", Colour::Red),
        Outcome::Infra { .. } => ("!", Colour::Magenta),
        Outcome::Cancelled { .. } => ("-", Colour::Yellow),
        Outcome::Skipped { .. } => ("-", Colour::Dim),
    }
}

/// Formats an outcome briefly enough for a table. The reason of an `infra` or `error` outcome is left out.
pub(crate) fn short_outcome(outcome: &Outcome, cached: bool) -> String {
    match outcome {
        Outcome::Passed if cached => "cached".to_owned(),
        Outcome::Infra { stage, .. } => format!("infra ({stage})"),
        Outcome::Error { .. } => outcome.word().to_owned(),
        other => super::format::outcome_text(other),
    }
}
