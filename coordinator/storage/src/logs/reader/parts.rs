//! Reads logs as they are stored: a chunk or a row at a time, without looking at their lines.

use longshore_core::view::Missing;
use longshore_protocol::{Attempt, ExecutionId};
use longshore_wire::logs::packed::{pack, unpack};
use longshore_wire::logs::parts::{LogPart, PackedLines};

use super::counted::CountedRuns;
use super::{ChunkIndex, LogName, LogReader, PAGE_ROWS, Position, log_lost_chunk};
use crate::logs::chunks::ChunkError;
use crate::store::log_rows::{StoredContent, StoredRow};

type Page = Vec<(Position, LogPart)>;

impl LogReader {
    /// The next parts, each with the position after it. Empty if there are no more yet.
    pub async fn next_parts(&mut self) -> Result<Page, ChunkError> {
        let rows = self.store.log_rows(&self.selection, self.position.change, PAGE_ROWS).await?;
        let mut page = Vec::new();
        for row in rows {
            let skip = if row.change == self.position.change { self.position.lines } else { 0 };
            if skip >= row.lines.max(1) {
                continue;
            }
            if let Some(part) = self.whole_chunk(&row, skip).await? {
                // End the page after a chunk, because the chunk holds the following rows too, perhaps thousands.
                page.push(part);
                break;
            }
            self.push_part(row, skip, &mut page).await?;
        }
        if let Some((position, _)) = page.last() {
            self.position = *position;
        }
        Ok(page)
    }

    /// Returns the whole chunk that begins with this row as one part. Returns `None` if that is not possible, for
    /// example because lines of other selected logs were stored between the chunk's lines.
    async fn whole_chunk(&mut self, row: &StoredRow, skip: u64) -> Result<Option<(Position, LogPart)>, ChunkError> {
        let first = row.first_line;
        if skip > 0 || !matches!(row.content, StoredContent::Sealed { chunk } if chunk == first) {
            return Ok(None);
        }
        let Some(lines) = self.lines_of_chunk(row.execution, row.attempt, first).await? else { return Ok(None) };
        let Some(last) = self.store.row_of_line(row.execution, row.attempt, first + lines - 1).await? else {
            return Ok(None);
        };
        if last.first_line + last.lines != first + lines
            || self.store.is_mixed(&self.selection, row.execution, row.attempt, row.change, last.change).await?
        {
            return Ok(None);
        }
        let name = LogName { step: &row.step, attempt: row.attempt };
        let part = match self.files.packed(self.selection.run, row.execution, row.attempt, first, lines).await {
            Err(error @ ChunkError::Lost { .. }) => {
                log_lost_chunk(&error);
                gap(name, Missing::Lines { first, count: lines })
            }
            packed => packed_lines(name, first, lines, packed?),
        };
        Ok(Some((Position { change: last.change, lines: last.lines }, part)))
    }

    /// The number of lines in the chunk that begins with line `first`.
    async fn lines_of_chunk(
        &mut self,
        execution: ExecutionId,
        attempt: Attempt,
        first: u64,
    ) -> Result<Option<u64>, ChunkError> {
        let log = (execution, attempt);
        if let Some(index) = &self.index
            && index.log == log
            && let Some(lines) = index.lines(first)
        {
            return Ok(Some(lines));
        }
        // Load the log's chunk index again, because the cached index belongs to another log, or is older than this
        // chunk.
        let index = ChunkIndex { log, chunks: self.store.chunks(execution, attempt).await? };
        let lines = index.lines(first);
        self.index = Some(index);
        Ok(lines)
    }

    /// Adds the content of a database row to the page, skipping the first `skip` lines.
    async fn push_part(&mut self, row: StoredRow, skip: u64, page: &mut Page) -> Result<(), ChunkError> {
        let log = LogName { step: &row.step, attempt: row.attempt };
        let first = row.first_line + skip;
        let lines = row.lines.saturating_sub(skip);
        let position = Position { change: row.change, lines: row.lines.max(1) };
        let part = match row.content {
            StoredContent::LeftOut => {
                self.position = position;
                return Ok(());
            }
            StoredContent::Gap(log_gap) => {
                page.extend(Missing::at_end(log_gap).map(|missing| (position, gap(log, missing))));
                return Ok(());
            }
            StoredContent::Open(packed) if skip == 0 => packed_lines(log, first, lines, packed),
            StoredContent::Open(packed) => {
                packed_lines(log, first, lines, pack(&CountedRuns::new(unpack(&packed)?).part(skip, lines)))
            }
            StoredContent::Sealed { chunk } => {
                let sealed = self.chunk(row.execution, row.attempt, chunk).await?;
                if sealed.count < first + lines - chunk {
                    lost_lines(log, first, lines, page)
                } else {
                    packed_lines(log, first, lines, pack(&sealed.part(first - chunk, lines)))
                }
            }
        };
        page.push((position, part));
        Ok(())
    }
}

impl ChunkIndex {
    /// The number of lines in the chunk that begins with line `first`.
    fn lines(&self, first: u64) -> Option<u64> {
        let at = self.chunks.binary_search_by_key(&first, |(first, _)| *first).ok()?;
        Some(self.chunks[at].1)
    }
}

fn packed_lines(LogName { step, attempt }: LogName<'_>, n: u64, lines: u64, packed: Vec<u8>) -> LogPart {
    LogPart::Lines(PackedLines { step: step.clone(), attempt, n, lines, packed: packed.into() })
}

fn gap(LogName { step, attempt }: LogName<'_>, gap: Missing) -> LogPart {
    LogPart::Gap { step: step.clone(), attempt, gap, text: gap.log_text() }
}

/// Returns a gap for lost lines. If the page ends with an adjacent gap, that gap is removed and merged into the result.
fn lost_lines(log: LogName<'_>, first: u64, count: u64, page: &mut Page) -> LogPart {
    if let Some((_, LogPart::Gap { step, attempt, gap: Missing::Lines { first: from, count: before }, .. })) =
        page.last()
        && step == log.step
        && *attempt == log.attempt
        && from + before == first
    {
        let missing = Missing::Lines { first: *from, count: before + count };
        page.pop();
        return gap(log, missing);
    }
    gap(log, Missing::Lines { first, count })
}
