//! Formats the data rows whose results differ between two runs of a step.

use longshore_core::view::Verdict;
use longshore_protocol::{RunId, StepName};
use longshore_wire::results::{Change, ChangeList, ChangedRow};
use serde::Serialize;

use super::format::number;
use super::json;
use super::rows::paint;
use super::style::{Colour, Style};
use super::summary::{last_words, row_label};
use crate::cli::Output;

/// Prints the changes of one step page by page, and counts them.
#[derive(Serialize)]
pub(crate) struct Comparison<'a> {
    step: &'a StepName,
    against: RunId,
    newly_fail: u64,
    newly_pass: u64,
    still_fail: u64,
    not_compared: u64,
    #[serde(skip)]
    output: Output,
    #[serde(skip)]
    style: Style,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(step: &'a StepName, against: RunId, output: Output, style: Style) -> Self {
        Self { step, against, newly_fail: 0, newly_pass: 0, still_fail: 0, not_compared: 0, output, style }
    }

    /// Counts a page of changes, and returns a line of output for each change.
    pub(crate) fn add(&mut self, page: &ChangeList) -> String {
        let count = |change| page.changes.iter().filter(|row| row.change == change).count() as u64;
        self.newly_fail += count(Change::NewlyFails);
        self.newly_pass += count(Change::NewlyPasses);
        self.still_fail += page.still_fail;
        self.not_compared += page.not_compared;
        page.changes.iter().map(|row| self.line(row)).collect()
    }

    /// Formats one change, as in `newly fails   test  HumanEval/3  exit code 1: AssertionError`.
    fn line(&self, row: &ChangedRow) -> String {
        if self.output == Output::Json {
            return json::line("change", row);
        }
        let (change, words) = match row.change {
            Change::NewlyFails => (paint(Verdict::Failed, "newly fails ", self.style), last_words(&row.now)),
            Change::NewlyPasses => {
                (paint(Verdict::Passed, "newly passes", self.style), format!("was: {}", last_words(&row.before)))
            }
        };
        let label = row_label(&row.now, row.now.repeat > 1);
        format!("{change}  {}  {label}  {}\n", self.step, self.style.paint(Colour::Dim, &words))
    }

    /// Formats the comparison's last line, which has the totals.
    pub(crate) fn totals(&self) -> String {
        if self.output == Output::Json {
            return json::line("compared", self);
        }
        let [fail, pass, still] = [self.newly_fail, self.newly_pass, self.still_fail].map(number);
        let others = match self.not_compared {
            0 => String::new(),
            count => format!("; {} failed in one run and without a score in the other", number(count)),
        };
        let step = self.style.paint(Colour::Bold, self.step.as_str());
        format!("{step}: {fail} newly failing, {pass} newly passing, {still} still failing{others}\n")
    }
}
