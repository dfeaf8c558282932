//! The results of data rows: lists, and changes since another run.

pub mod record;
pub mod summary;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::record::Record;

/// The response to `GET /v1/runs/{run}/steps/{step}/rows`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RowList {
    /// The data rows that have started. If the request filters by both key and verdict, a page may be short or empty
    /// even though more rows follow.
    pub rows: Vec<Record>,
    /// The `cursor` of the next page, if more rows may follow.
    pub next_cursor: Option<String>,
}

/// How a row's result has changed. A row counts as changed only if both runs scored it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::EnumString, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(rename = "RowChange")]
pub enum Change {
    /// The row passed in the other run, and fails in this one.
    NewlyFails,
    /// The row failed in the other run, and passes in this one.
    NewlyPasses,
}

/// A row that has changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChangedRow {
    /// How the result has changed.
    pub change: Change,
    /// The row's result in this run.
    pub now: Record,
    /// The row's result in the other run.
    pub before: Record,
}

/// The response to `GET /v1/runs/{run}/steps/{step}/changes`. The counts cover only this page, so add them up over all
/// pages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeList {
    /// The rows that newly fail, followed by the rows that newly pass. A page can be short or empty even though more
    /// pages follow.
    pub changes: Vec<ChangedRow>,
    /// Rows that fail in both runs.
    pub still_fail: u64,
    /// How many rows fail in one run and are missing or unscored in the other run.
    pub not_compared: u64,
    /// The `cursor` of the next page, if more changes may follow.
    pub next_cursor: Option<String>,
}
