//! The types for reading logs. Rows are read in the order in which they were stored, across all logs of a run.

use longshore_core::journal::LogGap;
use longshore_protocol::{Attempt, ExecutionId, RunId, StepName};

/// Which logs to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Logs of this run.
    pub run: RunId,
    /// Only the logs of this step, rebuild or data row. `None` selects all steps and their rebuilds, but no data rows.
    pub execution: Option<ExecutionId>,
    /// Only the log of this attempt.
    pub attempt: Option<Attempt>,
}

/// A row of a log: some lines, or the gap at its end.
#[derive(Debug)]
pub struct StoredRow {
    /// The row's change number, which gives the order in which rows were stored.
    pub change: u64,
    /// The name of the step or rebuild.
    pub step: StepName,
    /// The execution that wrote the log.
    pub execution: ExecutionId,
    /// The attempt.
    pub attempt: Attempt,
    /// The number of the row's first line, from 1.
    pub first_line: u64,
    /// How many lines the row has; 0 for a gap.
    pub lines: u64,
    /// The row's content.
    pub content: StoredContent,
}

/// The content of a row.
#[derive(Debug)]
pub enum StoredContent {
    /// The row's lines, [packed](longshore_wire::logs::packed::pack).
    Open(Vec<u8>),
    /// The row's lines are in a chunk.
    Sealed {
        /// The number of the chunk's first line.
        chunk: u64,
    },
    /// Bytes that never arrived.
    Gap(LogGap),
    /// An empty marker in place of the run's newest log row, when that row belongs to a data row and so is not
    /// selected. A reader that follows the logs continues after the marker, so it does not scan the same million rows
    /// at every change.
    LeftOut,
}

/// A row without its lines, to find a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowPlace {
    /// The row's change number.
    pub change: u64,
    /// The number of the row's first line.
    pub first_line: u64,
    /// How many lines the row has; 0 for a gap.
    pub lines: u64,
}
