//! Prints the output of all steps of a run, and prefixes each line with its step's name.

use std::collections::{BTreeMap, VecDeque};

use longshore_client::logs::{LogGap, LogLines};
use longshore_protocol::{Attempt, StepName};
use longshore_wire::logs::event::PartialLine;

use super::lines::LinePrinter;
use super::sanitize::sanitize;
use super::steps::TAIL_LINES;
use super::style::{Colour, Style};
use super::table::width;

/// The colours that tell step names apart. Red and green are reserved for outcomes.
const STEP_COLOURS: [Colour; 4] = [Colour::Cyan, Colour::Magenta, Colour::Blue, Colour::Yellow];

/// The maximum width to which step names are padded, so that one long name does not push all output to the right.
const PADDING_MAX: usize = 24;

/// Prints output, and remembers what it printed of each step.
pub(super) struct StepOutput {
    style: Style,
    pub(super) printer: LinePrinter,
    steps: BTreeMap<StepName, Printed>,
}

/// Tracks the output that has been printed for a step's latest attempt.
#[derive(Default)]
struct Printed {
    colour: usize,
    attempt: Option<Attempt>,
    bytes: u64,
    tail: VecDeque<String>,
}

impl StepOutput {
    pub(super) fn new(style: Style) -> Self {
        Self { style, printer: LinePrinter::new(style), steps: BTreeMap::new() }
    }

    /// Gives each step a colour.
    pub(super) fn add_steps<'a>(&mut self, names: impl Iterator<Item = &'a StepName>) {
        for name in names {
            let colour = self.steps.len();
            self.steps.entry(name.clone()).or_insert_with(|| Printed { colour, ..Printed::default() });
        }
    }

    pub(super) fn lines(&mut self, lines: &LogLines, out: &mut Vec<u8>) {
        let prefix = self.prefix(&lines.step);
        self.printer.lines(lines, Some(&prefix), out);
        let printed = self.steps.entry(lines.step.clone()).or_default();
        if printed.attempt != Some(lines.attempt) {
            *printed = Printed { colour: printed.colour, attempt: Some(lines.attempt), ..Printed::default() };
        }
        printed.bytes += lines.bytes();
        printed.tail.extend(lines.tail(TAIL_LINES).into_iter().map(|line| sanitize(line, self.style.colour)));
        printed.tail.drain(..printed.tail.len().saturating_sub(TAIL_LINES));
    }

    pub(super) fn partial(&mut self, line: &PartialLine, out: &mut Vec<u8>) {
        let prefix = self.prefix(&line.step);
        self.printer.partial(line, Some(&prefix), out);
    }

    pub(super) fn gap(&mut self, gap: &LogGap, out: &mut Vec<u8>) {
        let prefix = self.prefix(&gap.step);
        out.extend(format!("{prefix}{}\n", self.style.paint(Colour::Yellow, &gap.text)).into_bytes());
    }

    /// How many bytes of this attempt's output were printed. `None` if none were, or if another attempt of the step has
    /// printed since.
    pub(super) fn bytes(&self, step: &StepName, attempt: Attempt) -> Option<u64> {
        let printed = self.steps.get(step).filter(|printed| printed.attempt == Some(attempt))?;
        Some(printed.bytes)
    }

    /// The last lines that the step printed.
    pub(super) fn tail(&self, step: &StepName) -> impl Iterator<Item = &String> {
        self.steps.get(step).into_iter().flat_map(|printed| &printed.tail)
    }

    fn prefix(&self, step: &StepName) -> String {
        let colour = STEP_COLOURS[self.steps.get(step).map_or(0, |printed| printed.colour) % STEP_COLOURS.len()];
        let longest = self.steps.keys().map(|name| width(name.as_str())).max().unwrap_or(0).min(PADDING_MAX);
        // Pad step names only on a terminal. A program that reads the output splits each line at the first ` | `, and
        // expects the exact name before it.
        let padding = if self.style.is_terminal { longest.saturating_sub(width(step.as_str())) } else { 0 };
        let name = format!("{step}{}", " ".repeat(padding));
        format!("{} {} ", self.style.paint(colour, &name), self.style.paint(Colour::Dim, "|"))
    }
}
