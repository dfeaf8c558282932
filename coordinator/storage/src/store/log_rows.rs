//! What readers get of logs: rows in the order of storing, which is one order for all logs of a run.

use longshore_core::journal::LogGap;
use longshore_protocol::{Attempt, ExecutionId, RunId, StepName};

/// Which logs to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Logs of this run.
    pub run: RunId,
    /// Only those of this step, rebuild or data row. `None`: those of all steps and their rebuilds, and of no data row.
    pub execution: Option<ExecutionId>,
    /// Only the one of this attempt.
    pub attempt: Option<Attempt>,
}

/// A row of a log: some lines, or the gap at its end.
#[derive(Debug)]
pub struct StoredRow {
    /// The number of its change: its place in the order of storing.
    pub change: u64,
    /// The name of the step or rebuild.
    pub step: StepName,
    /// Its execution.
    pub execution: ExecutionId,
    /// The attempt.
    pub attempt: Attempt,
    /// The number of its first line, from 1.
    pub first_line: u64,
    /// How many lines it has; 0 for a gap.
    pub lines: u64,
    /// Its content.
    pub content: StoredContent,
}

/// The content of a row.
#[derive(Debug)]
pub enum StoredContent {
    /// Its lines, [packed](longshore_wire::logs::packed::pack).
    Open(Vec<u8>),
    /// Its lines are in a chunk.
    Sealed {
        /// The number of the chunk's first line.
        chunk: u64,
    },
    /// Bytes that never arrived.
    Gap(LogGap),
    /// It is the run's newest, and belongs to the log of a data row. A follower continues after it, and so does not
    /// pass the same million rows at every change.
    LeftOut,
}

/// A row without its lines, to find a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowPlace {
    /// The number of its change.
    pub change: u64,
    /// The number of its first line.
    pub first_line: u64,
    /// How many lines it has; 0 for a gap.
    pub lines: u64,
}
