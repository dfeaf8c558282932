//! Reads log lines in the order in which they were stored. The lines of all logs of a run are interleaved in that
//! order.

mod ahead;
mod counted;
mod lines;
mod parts;

use std::str::FromStr;
use std::sync::Arc;

use longshore_protocol::{Attempt, ExecutionId};

use self::ahead::Ahead;
use super::chunks::ChunkFiles;
use crate::store::log_rows::Selection;
use crate::store::{Store, StoreError};

/// How many database rows are read at a time when searching for a log's last lines. The rows' content is not read.
const TAIL_ROWS: u32 = 256;

/// A position in a run's log stream, which is sent as the id of an SSE event. The client has received all lines up to
/// this position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{change}-{lines}")]
pub struct Position {
    /// The sequence number of the database change that stored the log row.
    pub change: u64,
    /// How many of the row's lines the client has. A gap counts as one.
    pub lines: u64,
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('-').and_then(|(change, lines)| Some((change.parse().ok()?, lines.parse().ok()?)));
        parts
            .map(|(change, lines)| Self { change, lines })
            .ok_or_else(|| format!("{text:?} is not a position in a log"))
    }
}

/// Reads the selected logs, [line by line](Self::next_lines) or [in parts](Self::next_parts).
#[derive(Debug)]
pub struct LogReader {
    store: Arc<dyn Store>,
    files: ChunkFiles,
    selection: Selection,
    position: Position,
    ahead: Ahead,
}

impl LogReader {
    /// Reads from the beginning.
    pub fn new(store: Arc<dyn Store>, files: ChunkFiles, selection: Selection) -> Self {
        Self { store, files, selection, position: Position::default(), ahead: Ahead::default() }
    }

    /// How far the reader has read.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Continues after a position.
    #[must_use]
    pub fn after(mut self, position: Position) -> Self {
        self.seek(position);
        self
    }

    /// Moves the reader, so that it continues after `position`.
    pub fn seek(&mut self, position: Position) {
        if position < self.position {
            self.ahead.rows.clear();
        }
        self.position = position;
    }

    /// Moves the reader to line `n` of one log, counted from 1. If the log is shorter, the reader starts at the log's
    /// current end.
    pub async fn from_line(mut self, execution: ExecutionId, attempt: Attempt, n: u64) -> Result<Self, StoreError> {
        if let Some(row) = self.store.row_of_line(execution, attempt, n).await? {
            let lines = (n - row.first_line).min(row.lines.max(1));
            self.position = Position { change: row.change, lines };
        }
        Ok(self)
    }

    /// Moves the reader to the start of the last `lines` lines that exist now.
    pub async fn tail(mut self, lines: u64) -> Result<Self, StoreError> {
        let mut found = 0;
        let mut before = i64::MAX as u64;
        // Search backwards through the rows. Rows that are added meanwhile are not missed: they come after the position
        // that is found, so the reader returns them later.
        loop {
            let rows = self.store.rows_before(&self.selection, before, TAIL_ROWS).await?;
            for row in &rows {
                if found >= lines {
                    self.position = Position { change: row.change, lines: row.lines.max(1) };
                    return Ok(self);
                }
                found += row.lines;
                if found > lines {
                    self.position = Position { change: row.change, lines: found - lines };
                    return Ok(self);
                }
            }
            match rows.last() {
                Some(last) if rows.len() == TAIL_ROWS as usize => before = last.change,
                _ => return Ok(self),
            }
        }
    }
}
