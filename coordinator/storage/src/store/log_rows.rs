//! The types for reading logs. Rows are read in the order in which they were stored, across all logs of a run.

use longshore_core::journal::LogGap;
use longshore_protocol::{Attempt, ExecutionId, RunId, StepName};

use super::chunks::ChunkPlace;

/// How many rows a reader may ask for without a limit on their size. A row has up to 256 KiB.
pub const ROWS_OF_ANY_SIZE: u32 = 16;

/// How many bytes of lines a reader gets at most if it asks for more rows than that.
pub const PAGE_BYTES: u64 = 4 * 1024 * 1024;

/// Which logs to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Logs of this run.
    pub run: RunId,
    /// Only the logs of this execution, which is a step, a snapshot rebuild or a data row. `None` selects all steps and
    /// their rebuilds, but no data rows.
    pub execution: Option<ExecutionId>,
    /// Only the log of this attempt.
    pub attempt: Option<Attempt>,
}

/// A database row of a log. It holds either some lines, or a marker for output that is missing at the end of the log.
#[derive(Debug)]
pub struct StoredRow {
    /// The row's change number, which gives the order in which rows were stored.
    pub change: u64,
    /// The log's name. This is the step's name, or a separate name if the step ran again to rebuild its snapshot.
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
#[derive(Clone, Debug)]
pub enum StoredContent {
    /// The row's lines, [packed](longshore_wire::logs::packed::pack).
    Open(Vec<u8>),
    /// The row's lines are in a chunk.
    Sealed(ChunkPlace),
    /// Bytes that never arrived.
    Gap(LogGap),
    /// An empty marker that only advances the reader's position. It replaces the run's newest stored log output if that
    /// output is not selected because it comes from a `for_each` data row. Without the marker, a reader that follows
    /// the logs could scan the same million unselected database rows after every change.
    LeftOut,
}

/// The position and line count of a log row, without its content. Used to seek in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowPlace {
    /// The row's change number.
    pub change: u64,
    /// The number of the row's first line.
    pub first_line: u64,
    /// How many lines the row has; 0 for a gap.
    pub lines: u64,
}

/// How many unsealed rows of one log are read at a time.
pub const UNSEALED_ROWS_MAX: usize = 1_024;

/// The first rows of a log that are in no chunk: at most [`UNSEALED_ROWS_MAX`], with about [`PAGE_BYTES`] at most.
#[derive(Debug, Default)]
pub struct UnsealedRows {
    /// Whether the log is that of a data row.
    pub is_of_data_row: bool,
    /// Each row with its [packed](longshore_wire::logs::packed::pack) lines, in order. A gap is not among them.
    pub rows: Vec<(RowPlace, Vec<u8>)>,
    /// Whether the log has further rows.
    pub has_more: bool,
}
