//! The types for reading data rows: pages of one step's results. Each query reads one range of an index, so its cost
//! does not depend on the number of rows.

use std::fmt;
use std::str::FromStr;

use longshore_core::view::{RowView, Verdict};
use longshore_pipeline::RowId;
use longshore_protocol::StepName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A query for one page of a step's data rows. Only rows that have started are found.
#[derive(Clone, Copy, Debug)]
pub struct ResultQuery<'a> {
    /// The step whose rows are read.
    pub step: &'a StepName,
    /// Which rows to read, and in which order.
    pub rows: Rows<'a>,
    /// Whether the order is reversed.
    pub descending: bool,
    /// Only rows after this cursor.
    pub after: Option<&'a RowCursor>,
    /// The maximum number of rows.
    pub limit: u32,
}

impl<'a> ResultQuery<'a> {
    /// The first rows in ascending order.
    pub fn first(step: &'a StepName, rows: Rows<'a>, limit: u32) -> Self {
        Self { step, rows, descending: false, after: None, limit }
    }
}

/// Selects data rows and their sort order. Keys are compared bytewise.
#[derive(Clone, Copy, Debug)]
pub enum Rows<'a> {
    /// All rows, or the rows in one state, sorted by number and repeat.
    ByNumber(Option<RowState>),
    /// All rows, or the rows in one state, sorted by how long their command ran, then by number and repeat. Rows that
    /// did not run come first.
    ByDuration(Option<RowState>),
    /// The rows whose key has this prefix, sorted by key and repeat.
    ByKey(&'a str),
    /// The rows that have one of these keys, sorted by key and repeat. At most 1,000 keys are allowed. The second field
    /// limits the rows to one repeat number.
    WithKeys(&'a [&'a str], Option<u32>),
}

/// The state of a data row: either unfinished (`open`), or the verdict with which it finished.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::EnumString,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum RowState {
    /// The row passed.
    Passed,
    /// The row failed because of the user's code or settings.
    Failed,
    /// The row could not run because of an infrastructure failure.
    Infra,
    /// The row's command reported that its result must not count in the score.
    Unscored,
    /// The row was skipped because its `when` condition is false.
    Skipped,
    /// The row was cancelled.
    Cancelled,
    /// The row has started, and has no result yet.
    Open,
}

impl RowState {
    /// The state of a row with this verdict.
    pub fn of(verdict: Option<Verdict>) -> Self {
        match verdict {
            Some(Verdict::Passed) => Self::Passed,
            Some(Verdict::Failed) => Self::Failed,
            Some(Verdict::Infra) => Self::Infra,
            Some(Verdict::Unscored) => Self::Unscored,
            Some(Verdict::Skipped) => Self::Skipped,
            Some(Verdict::Cancelled) => Self::Cancelled,
            None => Self::Open,
        }
    }

    /// The state's name in JSON and in the store.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

/// A pagination cursor that works for every sort order of rows. It stays valid when its row changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowCursor {
    /// The row's number and repeat.
    pub id: RowId,
    /// How long the row's command ran, in milliseconds.
    pub exec_ms: Option<u64>,
    /// The row's key.
    pub key: String,
}

impl RowCursor {
    /// The cursor that points at a row.
    pub fn at(row: &RowView) -> Self {
        Self { id: row.id, exec_ms: row.exec_ms(), key: row.key.clone() }
    }

    /// A cursor for rows that are sorted by number.
    pub fn at_id(id: RowId) -> Self {
        Self { id, ..Self::default() }
    }
}

impl fmt::Display for RowCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exec_ms = self.exec_ms.map_or_default(|ms| ms.to_string());
        write!(f, "{}.{}.{exec_ms}.{}", self.id.number, self.id.repeat, self.key)
    }
}

impl FromStr for RowCursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let mut parts = text.splitn(4, '.');
            let id = RowId { number: parts.next()?.parse().ok()?, repeat: parts.next()?.parse().ok()? };
            let exec_ms = Some(parts.next()?).filter(|ms| !ms.is_empty()).map(str::parse).transpose().ok()?;
            Some(Self { id, exec_ms, key: parts.next()?.to_owned() })
        };
        read().ok_or_else(|| "`cursor` is not the `next_cursor` of a list of rows".to_owned())
    }
}
