//! The journal's data about rows, and the requests by which the core reads rows (P32).

use std::collections::BTreeSet;

use longshore_pipeline::{ForEach, RowData, RowId};
use longshore_protocol::features::OutputFiles;
use longshore_protocol::serialize::is_default;
use longshore_protocol::{BlobHash, ExecutionId, Outcome, RunId, StepName};
use serde::{Deserialize, Serialize};

use super::kept_steps::{KeptSteps, RetriedRow};
use super::row_counts::{Counted, RowCounts, Verdict};
use super::time::Millis;

/// The name of the file, in the container's root directory, that holds a large data set row. Small rows are written to
/// `/dev` instead, but `/dev` uses memory and holds only 64 MiB.
pub const LARGE_ROW_FILE: &str = ".longshore-row.json";

/// A `for_each` step's position in its data set, which determines the row to load next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowCursor {
    /// How many times a row has been loaded to run, including rows that were loaded again for a user's retry.
    pub opened: u64,
    /// How many rows have been loaded to run, not counting retries.
    pub begun: u64,
    /// The byte offset of the next row that has never been opened.
    pub offset: u64,
    /// While a user's retry is loading rows again, the last row that it has loaded. `None` at all other times.
    pub retried: Option<RowId>,
    /// A lower bound on the number of rows that the retry has yet to reopen.
    pub retries_left: u64,
}

/// A summary of a step's finished rows. The core keeps nothing else about finished rows in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// Which row is next.
    pub cursor: RowCursor,
    /// The row counts for each step that runs once per row, in the pipeline's order.
    pub counts: Vec<RowCounts>,
    /// When the first row was loaded to run. This is reset when the user retries the run.
    pub began_at: Option<Millis>,
    /// How many rows have closed since `began_at`.
    pub closed: u64,
    /// The size of the files that those rows keep for a retry. Added in format 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kept_bytes: u64,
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
    /// A tar archive that contains the whole row as [`LARGE_ROW_FILE`]. Set only if the row is too large for a job
    /// message. Added in format 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<OutputFiles>,
    /// How many earlier rows of the source have exactly the same data. Added in format 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub equal_before: u32,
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
    /// The step's position in the data set after this row was loaded.
    pub cursor: RowCursor,
    /// How often the row has been restarted because its files were lost. Added in format 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarts: u32,
    /// The steps that keep their results from before the user's retry. Added in format 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptSteps>,
}

impl OpenedRow {
    /// The id that combines the row's number and its repeat number.
    pub fn id(&self) -> RowId {
        RowId { number: self.row.number, repeat: self.repeat }
    }
}

/// The instance of a per-row step for one row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowStep {
    /// The step's name, such as `solve#17`.
    pub name: StepName,
    /// The instance's execution id. A row gets new ids each time that it is loaded to run, so attempt numbers restart
    /// at 1. Only a [kept step](KeptSteps) has its earlier id.
    pub execution: ExecutionId,
    /// If the user retried the row, the earlier result that this instance will replace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<Earlier>,
    /// What the instance takes over from before a restart of the row. Added in format 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub before_restart: BeforeRestart,
}

/// What a row's step had done before the row was restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BeforeRestart {
    /// Whether the step had passed, and a later step of the row depends on it.
    pub must_pass: bool,
    /// Whether the step had been retried after a failure.
    pub tried_again: bool,
    /// How many workers were lost while they ran the step.
    pub lost_workers: u32,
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

/// The core's request to read data set rows. The driver first saves the journal entries of the same decision, and then
/// answers with [`Input::Rows`](super::Input::Rows). It answers each request once, unless this coordinator stops being
/// the leader.
#[derive(Clone, Debug, PartialEq)]
pub struct RowsWanted {
    /// The step that asks. The answer repeats this value.
    pub by: RowsAsker,
    /// Which rows are requested.
    pub question: RowsQuestion,
    /// The parts of a row that its steps' templates can read, each as a path of field names.
    pub used_paths: BTreeSet<Vec<String>>,
}

/// Identifies the step that requested rows, and the retry of the run during which it did so.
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
    /// Validate and store all rows, which come from a range or from a step's output.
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
    /// The next rows to retry. The list is empty only if no rows are left.
    Retried(Vec<RetriedRow>),
    /// The rows cannot be read. The outcome is `error` if the pipeline is at fault, and otherwise `infra`.
    Failed(Outcome),
}
