//! Builds one page of the table that lists a step's data rows or a matrix's instances, and defines the table's query
//! parameters.

use std::collections::BTreeMap;

use indexmap::IndexSet;
use longshore_core::view::{RowView, StepView};
use longshore_http::ApiError;
use longshore_protocol::StepName;
use longshore_service::ServiceError;
use longshore_service::results::Order;
use longshore_storage::store::results::RowState;
use longshore_wire::results::record::text_of;
use longshore_wire::workers::Hosts;
use serde::{Deserialize, Serialize};

use crate::status::Status;

/// How many lines one page of the table has. They fill a few screens.
pub(crate) const LINES: u32 = 50;

/// How many fields, and how many output values, get a column.
const VALUES_MAX: usize = 6;
/// The maximum number of characters that the table shows of an output value. The detail page of a row or instance shows
/// its values in full.
const VALUE_CHARS_MAX: usize = 40;

/// The query of a page with a table. A form sends unset fields as empty strings.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Asked {
    pub(crate) verdict: String,
    /// The search text. It matches the beginning of a row's key, or any part of an instance's matrix values.
    pub(crate) key: String,
    pub(crate) order: Order,
    pub(crate) descending: bool,
    pub(crate) cursor: String,
    /// What to compare with: `RUN`, or `RUN/STEP` if the step has another name there.
    pub(crate) against: String,
    /// The pagination cursor of the comparison.
    pub(crate) changes: String,
    /// The field to group by, or `values.NAME`.
    pub(crate) by: String,
}

impl Asked {
    pub(crate) fn state(&self) -> Result<Option<RowState>, ApiError> {
        let state = filled(&self.verdict).map(str::parse).transpose();
        Ok(state.map_err(|_| ServiceError::BadRequest(format!("`{}` is not a verdict", self.verdict)))?)
    }
}

pub(crate) fn filled(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

#[derive(Serialize)]
pub(crate) struct Table<'a> {
    /// The names of the values that have a column.
    columns: Vec<&'a str>,
    /// The names of the fields that have a column. The key's own field has none.
    fields: Vec<&'a str>,
    /// What the rows can be grouped by.
    groupings: Vec<String>,
    has_several_places: bool,
    lines: Vec<Line<'a>>,
    /// The `cursor` of the next page.
    next: Option<String>,
}

#[derive(Serialize)]
pub(crate) struct Line<'a> {
    step: &'a StepName,
    number: u64,
    key: &'a str,
    /// Which repeat of the data row this line shows. `None` if the step has no repeats.
    repeat: Option<u32>,
    status: Status,
    /// The last log line, if the row or instance did not pass.
    printed: Option<&'a str>,
    values: BTreeMap<&'a str, String>,
    fields: BTreeMap<&'a str, String>,
    exec_ms: Option<u64>,
    /// The host or the worker on which the row or instance ran.
    place: Option<String>,
    attempts: usize,
    is_flaky: bool,
}

impl<'a> Table<'a> {
    pub(crate) fn of(lines: Vec<Line<'a>>, next: Option<String>) -> Self {
        let names: IndexSet<&str> = lines.iter().flat_map(|line| line.values.keys().copied()).collect();
        let mut fields: IndexSet<&str> = lines.iter().flat_map(|line| line.fields.keys().copied()).collect();
        fields.retain(|name| {
            lines.iter().any(|line| line.fields.get(name) != Some(&shortened(line.key, VALUE_CHARS_MAX)))
        });
        Self {
            groupings: fields
                .iter()
                .map(ToString::to_string)
                .chain(names.iter().map(|name| format!("values.{name}")))
                .collect(),
            has_several_places: lines.iter().flat_map(|line| &line.place).collect::<IndexSet<_>>().len() > 1,
            fields: fields.into_iter().take(VALUES_MAX).collect(),
            columns: names.into_iter().take(VALUES_MAX).collect(),
            lines,
            next,
        }
    }
}

impl<'a> Line<'a> {
    pub(crate) fn of_row(row: &'a RowView, has_repeats: bool) -> Self {
        Self {
            repeat: has_repeats.then_some(row.id.repeat),
            status: Status::of_row(row),
            printed: row.last_line.as_deref(),
            fields: row
                .fields
                .iter()
                .map(|(name, value)| (&**name, shortened(&text_of(value), VALUE_CHARS_MAX)))
                .collect(),
            exec_ms: row.exec_ms(),
            place: row.host.clone(),
            attempts: row.earlier_attempts as usize + row.view.attempts.len(),
            is_flaky: row.flaky,
            ..Self::of_instance(&row.view, row.id.number, &row.key, &Hosts::default())
        }
    }

    pub(crate) fn of_instance(step: &'a StepView, number: u64, key: &'a str, hosts: &Hosts) -> Self {
        let values = step.outputs.iter().flat_map(|outputs| &outputs.values);
        Self {
            step: &step.step,
            number,
            key,
            repeat: None,
            status: Status::of_step(step),
            printed: None,
            values: values.map(|(name, text)| (name.as_str(), shortened(text, VALUE_CHARS_MAX))).collect(),
            fields: BTreeMap::new(),
            exec_ms: crate::usual::command_ms(step),
            place: step.attempts.last().and_then(|last| Some(hosts.name(last.worker.as_ref()?.as_str()).to_owned())),
            attempts: step.attempts.len(),
            is_flaky: crate::usual::is_flaky(step),
        }
    }
}

pub(crate) fn shortened(text: &str, chars_max: usize) -> String {
    text.char_indices().nth(chars_max).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}
