//! What a new leader reads.

use longshore_core::journal::{Entry, Millis};
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Offsets;

/// The last numbers that were assigned. The writer continues after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counters {
    /// Of the journal's entries.
    pub seq: u64,
    /// Of the changes.
    pub change: u64,
    /// Of the messages that are still in the outbox.
    pub outbox: i64,
}

/// A row of the journal.
#[derive(Clone, Debug, PartialEq)]
pub struct JournalRow {
    /// Its number.
    pub seq: u64,
    /// When it was appended.
    pub at_ms: Millis,
    /// The entry.
    pub entry: Entry,
}

/// A log that may still grow.
#[derive(Debug)]
pub struct OpenLog {
    /// The attempt whose log it is.
    pub claim: AttemptId,
    /// Stored output, without gaps from 0.
    pub stored: Offsets,
    /// Its number of lines.
    pub lines: u64,
    /// The first line that is in no chunk.
    pub open_from: u64,
    /// Offsets before that line.
    pub open_before: Offsets,
    /// Size of the rows that are in no chunk.
    pub open_bytes: u64,
}
