//! The types with which the API shows the rows of a data set and their results.

use std::collections::BTreeMap;

use longshore_pipeline::{RowData, RowId};
use longshore_protocol::StepName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::StepView;
use crate::journal::{Millis, RowCounts, Verdict};

/// A summary of a step's rows. Its size does not depend on the number of rows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RowsView {
    /// The step that has the `for_each`: this one, or an ancestor.
    pub head: StepName,
    /// How often each row runs.
    pub repeat: u32,
    /// The percentage of the step's rows that must pass, 0 to 100. Only rows that passed or failed are counted.
    pub min_passed_percent: f64,
    /// The number of rows multiplied by the number of repeats. `None` until the rows are read.
    pub total: Option<u64>,
    /// Where the rows are stored. `None` until the rows are read.
    pub data: Option<RowData>,
    /// Counts of the rows that have a result. If the step has finished, any rows not counted here were cancelled or
    /// skipped along with the step.
    pub counts: RowCounts,
    /// The rows that have begun, and have no result yet.
    pub open: u64,
    /// When the first row began. This is reset when the user retries the run.
    pub began_at_ms: Option<Millis>,
    /// The number of results since `began_at_ms`.
    pub done: u64,
    /// The number of rows that still need a result, including the rows in progress.
    pub left: u64,
}

/// The status of one data set row in one step. Each repeat of a row has its own view, which exists once the row has
/// begun.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RowView {
    /// The pipeline step that this row runs for.
    pub of: StepName,
    /// The row's number and repeat number.
    #[serde(flatten)]
    pub id: RowId,
    /// The row's key.
    pub key: String,
    /// The byte offset of the row's line in the [blob that lists the rows in running order](RowData::in_running_order).
    pub offset: u64,
    /// The row's short scalar fields, by which results can be grouped.
    pub fields: BTreeMap<String, serde_json::Value>,
    /// The category of the row's result, such as passed or failed. `None` while the row is in progress.
    pub verdict: Option<Verdict>,
    /// The host of the worker that had the row's last attempt.
    pub host: Option<String>,
    /// The row's attempts before the user last retried it, plus one for each restart after its files were lost.
    pub earlier_attempts: u32,
    /// Whether the row failed at first and passed on a retry. The retry can come from a `retry` rule or from the user.
    pub flaky: bool,
    /// Whether the row was retried after a failure, regardless of the retry's outcome. Results stored before format 12
    /// lack this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tried_again: bool,
    /// Whether the row has started again from its first step, because its files were lost. Added in format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarted: bool,
    /// The hosts on which the row's attempts ended as `infra`, once for each attempt.
    pub infra_hosts: Vec<String>,
    /// The last line that the row wrote to stderr, or else to stdout, cut to 200 bytes. Set only if the row did not
    /// pass.
    pub last_line: Option<String>,
    /// The fields that every step has. The step's name is [`RowId::name`].
    pub view: StepView,
}

impl RowView {
    /// How long the row's command ran, ms. `None` if it did not run, or is still running.
    pub fn exec_ms(&self) -> Option<u64> {
        let last = self.view.attempts.last().filter(|last| last.started_at_ms.is_some())?;
        Some(last.phases?.exec_ms)
    }
}
