//! The journal's data about rows, and the requests by which the core reads rows (P32).

use std::collections::BTreeSet;

use longshore_pipeline::{ForEach, RowData, RowId};
use longshore_protocol::features::OutputFiles;
use longshore_protocol::{BlobHash, ExecutionId, Outcome, RunId, StepName};
use serde::{Deserialize, Serialize};

use super::row_counts::{Counted, RowCounts, Verdict};
use super::time::Millis;

/// The name of a large row's file in the root of its container. Small rows are in `/dev`, which counts as memory and
/// holds only 64 MiB.
pub const LARGE_ROW_FILE: &str = ".longshore-row.json";

/// Which row of a step opens next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowCursor {
    /// The number of times that any row was opened, including reopenings for the user's retries.
    pub opened: u64,
    /// How many rows were opened for the first time.
    pub begun: u64,
    /// The byte offset of the next row that has never been opened.
    pub offset: u64,
    /// The last row that the user's retry has reopened. Set only until all rows that the retry covers have been
    /// reopened.
    pub retried: Option<RowId>,
    /// A lower bound on the number of rows that the retry has yet to reopen.
    pub retries_left: u64,
}

/// A summary of a step's closed rows, which is all that the state keeps of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// Which row is next.
    pub cursor: RowCursor,
    /// The row counts for each step that runs once per row, in the pipeline's order.
    pub counts: Vec<RowCounts>,
    /// When the first row opened, since the run was submitted or last retried.
    pub began_at: Option<Millis>,
    /// How many rows have closed since `began_at`.
    pub closed: u64,
}

/// A row as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRow {
    /// The row's place in its source, from 1.
    pub number: u64,
    /// The row's key.
    pub key: String,
    /// The row's JSON. If `file` is set, this has only the short fields and the fields that templates can read.
    pub json: String,
    /// Set if the row is too large for a job: a tar with the whole row as [`LARGE_ROW_FILE`]. Since format 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<OutputFiles>,
    /// Where the row's line begins.
    pub offset: u64,
    /// Where the next row's line begins.
    pub end: u64,
}

/// A row that is being loaded to run. Each repeat of a row is opened separately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenedRow {
    /// The row.
    pub row: StoredRow,
    /// The number of the repeat, counted from 1.
    pub repeat: u32,
    /// The row's instance of each step that runs once per row, in the pipeline's order.
    pub steps: Vec<RowStep>,
    /// The cursor after the row.
    pub cursor: RowCursor,
}

impl OpenedRow {
    /// Which row and repeat.
    pub fn id(&self) -> RowId {
        RowId { number: self.row.number, repeat: self.repeat }
    }
}

/// The instance of a per-row step for one row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowStep {
    /// The step's name, such as `solve#17`.
    pub name: StepName,
    /// The instance's execution. The step gets a new execution each time that the row opens, so its attempts count from
    /// 1.
    pub execution: ExecutionId,
    /// The result that the step replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<Earlier>,
}

/// A row's result before the user retried it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    /// What the result had added to the counts.
    pub counted: Counted,
    /// The row's attempts so far.
    pub attempts: u32,
    /// Whether one of the earlier attempts failed.
    pub failed: bool,
}

/// The core's request for rows. The driver answers each request once while this coordinator is the leader, with
/// [`Input::Rows`](super::Input::Rows), after it has saved the entries of the same decision.
#[derive(Clone, Debug, PartialEq)]
pub struct RowsWanted {
    /// The step that asks. The answer repeats this value.
    pub by: RowsAsker,
    /// Which rows are requested.
    pub question: RowsQuestion,
    /// The parts of a row that its steps' templates can read, each as a path of field names.
    pub used_paths: BTreeSet<Vec<String>>,
}

/// Identifies a step that requests rows, at the time of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowsAsker {
    /// The run.
    pub run: RunId,
    /// How often the user had retried the run.
    pub retries: u32,
    /// The step with `for_each`.
    pub head: ExecutionId,
}

/// Which rows the core wants.
#[derive(Clone, Debug, PartialEq)]
pub enum RowsQuestion {
    /// All rows of a range or of a step's output are to be checked and stored.
    Prepare {
        /// The definition of the rows.
        for_each: Box<ForEach>,
        /// The step outputs that contain the file of rows.
        outputs: Option<OutputFiles>,
    },
    /// The next rows that never ran.
    Next {
        /// The stored rows.
        blob: BlobHash,
        /// The byte offset of the first requested row.
        offset: u64,
        /// The maximum number of rows to return.
        limit: usize,
    },
    /// The next rows that the user's retry covers, in the order of their ids.
    Retried {
        /// The stored rows.
        blob: BlobHash,
        /// The steps that run for each row, in the pipeline's order.
        members: Vec<StepName>,
        /// A row is retried if any of its steps has one of these verdicts.
        verdicts: Vec<Verdict>,
        /// Only rows after this one.
        after: RowId,
        /// The maximum number of rows to return.
        limit: usize,
    },
}

/// The answer to a [`RowsQuestion`].
#[derive(Clone, Debug, PartialEq)]
pub enum RowsAnswer {
    /// The rows are stored.
    Prepared(RowData),
    /// The next rows. The list is empty only if no rows are left.
    Next(Vec<StoredRow>),
    /// The next rows to retry, each with its repeat number and the earlier results of its steps. The list is empty only
    /// if no rows are left.
    Retried(Vec<(StoredRow, u32, Vec<Earlier>)>),
    /// The rows cannot be read. The outcome is `error` if the pipeline is at fault, and otherwise `infra`.
    Failed(Outcome),
}
