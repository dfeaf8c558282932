//! The state that a new leader reads from the store when its term starts.

use longshore_core::journal::{Entry, Millis};
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Offsets;

/// The last numbers that were assigned. The writer continues after them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counters {
    /// The number of the last journal entry.
    pub seq: u64,
    /// The last change number.
    pub change: u64,
    /// The highest id among the messages that are still in the outbox.
    pub outbox: i64,
}

/// A row of the journal.
#[derive(Clone, Debug, PartialEq)]
pub struct JournalRow {
    /// The entry's number.
    pub seq: u64,
    /// When the entry was appended.
    pub at_ms: Millis,
    /// The entry.
    pub entry: Entry,
}

/// A log that may still grow.
#[derive(Debug)]
pub struct OpenLog {
    /// The attempt whose log it is.
    pub claim: AttemptId,
    /// The offsets up to which the output is stored without gaps.
    pub stored: Offsets,
    /// The log's number of lines.
    pub lines: u64,
}
