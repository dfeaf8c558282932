//! What the store knows about the chunks of logs. A chunk replaces its rows, but readers still get these rows, in the
//! order in which they were stored. So a position in a log means the same before and after sealing.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use longshore_protocol::{Attempt, ExecutionId, StepName};

use super::log_rows::{RowPlace, StoredContent, StoredRow};

/// How many rows a page may have for each row that was asked for. The rows of chunks have no content, so they are cheap.
const SEALED_PER_ROW: usize = 16;

/// Where the lines of a sealed row are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkPlace {
    /// The execution that wrote the log.
    pub execution: ExecutionId,
    /// The attempt.
    pub attempt: Attempt,
    /// The number of the chunk's first line.
    pub first_line: u64,
    /// How many lines the chunk has.
    pub lines: u64,
    /// About how many bytes the chunk has when it is unpacked.
    pub weight: u64,
    /// Set if the chunk is in the database and not in a file. The number is the change of the chunk's last row.
    pub in_database: Option<u64>,
}

/// The change and the number of lines of each row of a chunk. Each row is stored as two LEB128 numbers: the distance
/// from the change of the row before, and its lines. That takes about three bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowIndex(pub Vec<u8>);

impl RowIndex {
    /// The index of these rows, which must be in order.
    pub fn of(rows: &[RowPlace]) -> Self {
        let mut bytes = Vec::new();
        let mut before = 0;
        for row in rows {
            for mut number in [row.change - before, row.lines] {
                while number >= 0x80 {
                    bytes.push(number.to_le_bytes()[0] | 0x80);
                    number >>= 7;
                }
                bytes.push(number.to_le_bytes()[0]);
            }
            before = row.change;
        }
        Self(bytes)
    }

    /// The rows of a chunk that begins with the line `first_line`.
    pub fn rows(&self, first_line: u64) -> impl Iterator<Item = RowPlace> {
        let mut bytes = self.0.iter();
        let mut number = move || {
            let mut number = 0;
            for shift in (0..u64::BITS).step_by(7) {
                let byte = bytes.next()?;
                number |= u64::from(byte & 0x7f) << shift;
                if byte & 0x80 == 0 {
                    break;
                }
            }
            Some(number)
        };
        let mut row = RowPlace { change: 0, first_line, lines: 0 };
        std::iter::from_fn(move || {
            let change = row.change.checked_add(number()?)?;
            row = RowPlace { change, first_line: row.first_line.checked_add(row.lines)?, lines: number()? };
            Some(row)
        })
    }
}

/// A chunk with the index of its rows.
#[derive(Clone, Debug)]
pub struct IndexedChunk {
    /// The name of the chunk's log.
    pub step: StepName,
    /// Where the chunk is.
    pub place: ChunkPlace,
    /// The chunk's rows.
    pub index: RowIndex,
}

impl IndexedChunk {
    /// The chunk's rows, in order.
    pub fn rows(&self) -> impl Iterator<Item = RowPlace> {
        self.index.rows(self.place.first_line)
    }

    fn stored(&self, RowPlace { change, first_line, lines }: RowPlace) -> StoredRow {
        let ChunkPlace { execution, attempt, .. } = self.place;
        let content = StoredContent::Sealed(self.place);
        StoredRow { change, step: self.step.clone(), execution, attempt, first_line, lines, content }
    }
}

/// What a store has found for [`Store::log_rows`](super::Store::log_rows), all in one snapshot.
#[derive(Debug)]
pub struct Found {
    /// The first rows from the wanted change on, in order.
    pub rows: Vec<StoredRow>,
    /// Whether there may be more rows.
    pub has_more_rows: bool,
    /// All chunks that have rows both before and from the wanted change on, and the first `limit + 1` later chunks.
    pub chunks: Vec<IndexedChunk>,
}

impl Found {
    /// Merges the rows with those of the chunks, from the change `from` on. The page ends before the first change at
    /// which something that was not found could have a row.
    pub fn into_page(self, from: u64, limit: u32) -> Vec<StoredRow> {
        let Self { rows, has_more_rows, chunks } = self;
        let limit = limit as usize;
        let later: Vec<u64> =
            chunks.iter().filter_map(|chunk| Some(chunk.rows().next()?.change)).filter(|it| *it >= from).collect();
        let end_of_chunks = later.iter().max().copied().filter(|_| later.len() > limit);
        let end_of_rows = rows.last().map(|row| row.change + 1).filter(|_| has_more_rows);
        let end = end_of_chunks.into_iter().chain(end_of_rows).min().unwrap_or(u64::MAX);

        let wanted = |row: &RowPlace| (from..end).contains(&row.change);
        let mut sealed: Vec<_> = chunks.iter().map(|chunk| chunk.rows().filter(wanted).peekable()).collect();
        let mut next: BinaryHeap<_> =
            sealed.iter_mut().enumerate().filter_map(|(at, rows)| Some(Reverse((rows.peek()?.change, at)))).collect();
        let mut rows = rows.into_iter().filter(|row| row.change < end).peekable();
        let mut page = Vec::new();
        let mut last_chunk = None;
        while let Some(Reverse((change, at))) = next.pop() {
            page.extend(std::iter::from_fn(|| rows.next_if(|row| row.change < change)));
            // Do not end a page within a chunk's consecutive rows, because a whole chunk can be sent as it is stored.
            if page.len() >= limit.saturating_mul(SEALED_PER_ROW) && last_chunk != Some(at) {
                return page;
            }
            last_chunk = Some(at);
            page.extend(sealed[at].next().map(|row| chunks[at].stored(row)));
            next.extend(sealed[at].peek().map(|row| Reverse((row.change, at))));
        }
        page.extend(rows);
        page
    }
}

/// The newest `limit` of these rows before a change, newest first.
pub fn newest_before(rows: impl Iterator<Item = RowPlace>, before: u64, limit: u32) -> Vec<RowPlace> {
    let mut newest = BinaryHeap::new();
    for row in rows.filter(|row| row.change < before) {
        newest.push(Reverse(row));
        if newest.len() > limit as usize {
            newest.pop();
        }
    }
    newest.into_sorted_vec().into_iter().map(|Reverse(row)| row).collect()
}
