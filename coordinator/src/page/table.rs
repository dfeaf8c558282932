//! The table of a step's rows or of a matrix's instances: what the viewer asked for, and one page of lines.

use std::collections::BTreeMap;

use indexmap::IndexSet;
use longshore_core::view::{RowView, StepView};
use longshore_protocol::StepName;
use serde::{Deserialize, Serialize};

use super::status::Status;
use crate::api::ApiError;
use crate::results::{Order, RowState};

/// Lines on a page: a few screens.
pub(super) const LINES: u32 = 50;

/// Values that have a column, and how much of each is shown. A line's own page has all of them in full.
const VALUES_MAX: usize = 6;
const VALUE_CHARS_MAX: usize = 40;

/// The query of a page with a table. A form sends what is not chosen as an empty text.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Asked {
    pub(super) verdict: String,
    /// The beginning of a row's key, or any part of an instance's values.
    pub(super) key: String,
    pub(super) order: Order,
    pub(super) descending: bool,
    pub(super) cursor: String,
    /// A run, and after a `/` its step if that has another name.
    pub(super) against: String,
    /// Where the comparison continues.
    pub(super) changes: String,
}

impl Asked {
    pub(super) fn state(&self) -> Result<Option<RowState>, ApiError> {
        let state = filled(&self.verdict).map(str::parse).transpose();
        state.map_err(|_| ApiError::BadRequest(format!("`{}` is no verdict", self.verdict)))
    }
}

pub(super) fn filled(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

#[derive(Serialize)]
pub(super) struct Table<'a> {
    /// The names of the values that have a column.
    columns: Vec<&'a str>,
    lines: Vec<Line<'a>>,
    /// The `cursor` of the next page.
    next: Option<String>,
}

#[derive(Serialize)]
pub(super) struct Line<'a> {
    step: &'a StepName,
    number: u64,
    key: &'a str,
    /// `None` where there are no repeats.
    repeat: Option<u32>,
    status: Status,
    /// Its last line, if it did not pass.
    printed: Option<&'a str>,
    values: BTreeMap<&'a str, String>,
    exec_ms: Option<u64>,
    /// Its host, or its worker.
    place: Option<String>,
    attempts: usize,
    is_flaky: bool,
}

impl<'a> Table<'a> {
    pub(super) fn of(lines: Vec<Line<'a>>, next: Option<String>) -> Self {
        let names: IndexSet<&str> = lines.iter().flat_map(|line| line.values.keys().copied()).collect();
        Self { columns: names.into_iter().take(VALUES_MAX).collect(), lines, next }
    }
}

impl<'a> Line<'a> {
    pub(super) fn of_row(row: &'a RowView, has_repeats: bool) -> Self {
        Self {
            repeat: has_repeats.then_some(row.id.repeat),
            status: Status::of_row(row),
            printed: row.last_line.as_deref(),
            exec_ms: row.exec_ms(),
            place: row.host.clone(),
            attempts: row.earlier_attempts as usize + row.view.attempts.len(),
            is_flaky: row.flaky,
            ..Self::of_instance(&row.view, row.id.number, &row.key)
        }
    }

    pub(super) fn of_instance(step: &'a StepView, number: u64, key: &'a str) -> Self {
        let values = step.outputs.iter().flat_map(|outputs| &outputs.values);
        Self {
            step: &step.step,
            number,
            key,
            repeat: None,
            status: Status::of_step(step),
            printed: None,
            values: values.map(|(name, text)| (name.as_str(), shortened(text))).collect(),
            exec_ms: super::usual::command_ms(step),
            place: step.attempts.last().and_then(|last| Some(last.worker.as_ref()?.to_string())),
            attempts: step.attempts.len(),
            is_flaky: super::usual::is_flaky(step),
        }
    }
}

fn shortened(text: &str) -> String {
    text.char_indices().nth(VALUE_CHARS_MAX).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}
