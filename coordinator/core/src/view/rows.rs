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
    /// The share of the step's scored rows that must pass, 0 to 100.
    pub min_passed_percent: f64,
    /// Rows times repeats. `None` until the rows are read.
    pub total: Option<u64>,
    /// Where the rows are stored. `None` until the rows are read.
    pub data: Option<RowData>,
    /// The rows that have a result. Once the step is settled, all others were cancelled or skipped with it.
    pub counts: RowCounts,
    /// The rows that have begun, and have no result yet.
    pub open: u64,
    /// When the first row began, since the run was submitted or last retried.
    pub began_at_ms: Option<Millis>,
    /// The number of results since `began_at_ms`.
    pub done: u64,
    /// The number of rows that still need a result, including the open rows.
    pub left: u64,
}

/// One repeat of one row in one step, from when it begins.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RowView {
    /// The pipeline step that this row runs for.
    pub of: StepName,
    /// Which row.
    #[serde(flatten)]
    pub id: RowId,
    /// The row's key.
    pub key: String,
    /// Where the row's line begins in the [rows as they run](RowData::in_running_order).
    pub offset: u64,
    /// The row's short fields that are not lists or objects: what results are grouped by.
    pub fields: BTreeMap<String, serde_json::Value>,
    /// How the row counts. `None` while it is open.
    pub verdict: Option<Verdict>,
    /// The host of the worker that had the row's last attempt.
    pub host: Option<String>,
    /// The row's attempts before the user last retried it.
    pub earlier_attempts: u32,
    /// Whether the row passed after it had failed, by a `retry` rule or the user's retry.
    pub flaky: bool,
    /// Whether the row got another try after a failure, however that ended. Absent before format 12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tried_again: bool,
    /// The hosts on which the row's attempts ended as `infra`, once for each attempt.
    pub infra_hosts: Vec<String>,
    /// If the row did not pass: the last line that it printed, on stderr if there is one. Cut to 200 bytes.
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
