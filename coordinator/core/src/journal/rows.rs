//! What the journal says of rows, and how the core gets them (P32).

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
    /// How often a row was opened, also for the user's retries.
    pub opened: u64,
    /// How many were opened for the first time.
    pub begun: u64,
    /// Where the line of the next of those begins.
    pub offset: u64,
    /// After the user's retry, until every row that it covers was opened again: the last of them so far.
    pub retried: Option<RowId>,
    /// At least so many of those are left.
    pub retries_left: u64,
}

/// All that closed rows leave in the state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// Which row is next.
    pub cursor: RowCursor,
    /// For each member, in the pipeline's order.
    pub counts: Vec<RowCounts>,
    /// When the first row opened, since the run was submitted or last retried.
    pub began_at: Option<Millis>,
    /// How many closed since.
    pub closed: u64,
}

/// A row as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRow {
    /// Its place in its source, from 1.
    pub number: u64,
    /// Its key.
    pub key: String,
    /// The row. With `file`, only its short fields and what templates may read.
    pub json: String,
    /// Set if the row is too large for a job: a tar with the whole row as [`LARGE_ROW_FILE`]. Since format 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<OutputFiles>,
    /// Where its line begins.
    pub offset: u64,
    /// Where the next one does.
    pub end: u64,
}

/// One repeat of a row that opens.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenedRow {
    /// The row.
    pub row: StoredRow,
    /// From 1.
    pub repeat: u32,
    /// Its instance of each member, in the pipeline's order.
    pub steps: Vec<RowStep>,
    /// The cursor after it.
    pub cursor: RowCursor,
}

impl OpenedRow {
    /// Which row and repeat.
    pub fn id(&self) -> RowId {
        RowId { number: self.row.number, repeat: self.repeat }
    }
}

/// A member's instance for one row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowStep {
    /// `solve#17`.
    pub name: StepName,
    /// A new one each time that the row opens, so its attempts count from 1.
    pub execution: ExecutionId,
    /// The result that it replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<Earlier>,
}

/// A row's result before the user retried it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Earlier {
    /// What it had added to the counts.
    pub counted: Counted,
    /// Its attempts so far.
    pub attempts: u32,
    /// Whether one of them failed.
    pub failed: bool,
}

/// The core wants rows. Each is answered once in its term, by [`Input::Rows`](super::Input::Rows), and not before the
/// entries that came with it are saved.
#[derive(Clone, Debug, PartialEq)]
pub struct RowsWanted {
    /// Who asks. The answer repeats it.
    pub by: RowsAsker,
    /// For what.
    pub question: RowsQuestion,
    /// The parts of a row that the templates of its steps may read, each as the names that lead to it.
    pub used_paths: BTreeSet<Vec<String>>,
}

/// A step that wants rows, as it was at that moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowsAsker {
    /// The run.
    pub run: RunId,
    /// How often the user had retried it.
    pub retries: u32,
    /// The head.
    pub head: ExecutionId,
}

/// Which rows the core wants.
#[derive(Clone, Debug, PartialEq)]
pub enum RowsQuestion {
    /// All rows of a range or of a step's output are to be checked and stored.
    Prepare {
        /// Which.
        for_each: Box<ForEach>,
        /// The outputs that have their file.
        outputs: Option<OutputFiles>,
    },
    /// The next ones that never ran.
    Next {
        /// The stored rows.
        blob: BlobHash,
        /// Where the first one begins.
        offset: u64,
        /// At most so many.
        limit: usize,
    },
    /// The next ones that the user's retry covers, in the order of their ids.
    Retried {
        /// The stored rows.
        blob: BlobHash,
        /// In the pipeline's order.
        members: Vec<StepName>,
        /// A row is covered if any member has one of these.
        verdicts: Vec<Verdict>,
        /// Only rows after this one.
        after: RowId,
        /// At most so many.
        limit: usize,
    },
}

/// The answer to a [`RowsQuestion`].
#[derive(Clone, Debug, PartialEq)]
pub enum RowsAnswer {
    /// The rows are stored.
    Prepared(RowData),
    /// At least one, unless there are no more.
    Next(Vec<StoredRow>),
    /// Likewise: each with its repeat, and the results of its members.
    Retried(Vec<(StoredRow, u32, Vec<Earlier>)>),
    /// They cannot be had: an `error` of the author, or `infra`.
    Failed(Outcome),
}
