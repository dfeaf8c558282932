//! Reads logs as they are stored: a chunk or a row at a time, without looking at their lines.

use longshore_core::view::Missing;
use longshore_wire::logs::packed::{pack, unpack};
use longshore_wire::logs::parts::{LogPart, PackedLines};

use super::ahead::{Row, log_lost_chunk};
use super::counted::CountedRuns;
use super::{LogReader, Position};
use crate::logs::chunks::ChunkError;
use crate::store::chunks::ChunkPlace;
use crate::store::log_rows::{PAGE_BYTES, StoredContent, StoredRow};

type Page = Vec<(Position, LogPart)>;

impl LogReader {
    /// The next parts, each with the position after it. Empty if there are no more yet.
    pub async fn next_parts(&mut self) -> Result<Page, ChunkError> {
        self.look_ahead().await?;
        if let Some((chunk, end)) = self.whole_file_at(0) {
            let read = self.files.packed(self.selection.run, &chunk).await;
            let log = &self.ahead.rows[0].stored;
            let part = match read {
                Err(error @ ChunkError::Lost { .. }) => {
                    log_lost_chunk(&error);
                    gap(log, Missing::Lines { first: chunk.first_line, count: chunk.lines })
                }
                packed => packed_lines(log, chunk.first_line, chunk.lines, packed?),
            };
            self.position = end;
            return Ok(vec![(end, part)]);
        }
        if self.ahead.rows.front().is_some_and(Row::needs_load) {
            self.load().await?;
        }
        let mut page = Vec::new();
        let mut position = self.position;
        let mut bytes = 0;
        for (at, row) in self.ahead.rows.iter().enumerate() {
            if bytes >= PAGE_BYTES || row.needs_load() || self.whole_file_at(at).is_some() {
                break;
            }
            push_part(row, row.lines_before(position), &mut page)?;
            position = row.end();
            bytes += row.weight();
        }
        self.position = position;
        Ok(page)
    }

    /// The chunk that begins with this row ahead, and the position after that chunk, if its file can be sent as it is.
    /// That is not possible if lines of other selected logs were stored between the chunk's lines.
    fn whole_file_at(&self, at: usize) -> Option<(ChunkPlace, Position)> {
        let first = self.ahead.rows.get(at).filter(|row| row.lines_before(self.position) == 0)?;
        let chunk = first.chunk().filter(|it| it.in_database.is_none() && it.first_line == first.stored.first_line)?;
        let last = self.ahead.rows.range(at..).take_while(|row| row.chunk() == Some(chunk)).last()?;
        (last.stored.first_line + last.stored.lines == chunk.first_line + chunk.lines).then(|| (chunk, last.end()))
    }
}

/// Adds the content of a row to the page, skipping the first `skip` lines.
fn push_part(row: &Row, skip: u64, page: &mut Page) -> Result<(), ChunkError> {
    let log = &row.stored;
    let first = log.first_line + skip;
    let lines = log.lines.saturating_sub(skip);
    let rest_of = |runs| packed_lines(log, first, lines, pack(&CountedRuns::new(runs).part(skip, lines)));
    let part = match (&log.content, &row.lines) {
        (StoredContent::LeftOut, _) => None,
        (StoredContent::Gap(log_gap), _) => Missing::at_end(*log_gap).map(|missing| gap(log, missing)),
        (StoredContent::Open(packed), _) if skip == 0 => Some(packed_lines(log, first, lines, packed.clone())),
        (StoredContent::Open(packed), _) => Some(rest_of(unpack(packed)?)),
        (StoredContent::Sealed(_), Some(runs)) if !runs.is_empty() => Some(rest_of(runs.clone())),
        (StoredContent::Sealed(_), _) => Some(lost_lines(log, first, lines, page)),
    };
    page.extend(part.map(|part| (row.end(), part)));
    Ok(())
}

fn packed_lines(log: &StoredRow, n: u64, lines: u64, packed: Vec<u8>) -> LogPart {
    LogPart::Lines(PackedLines { step: log.step.clone(), attempt: log.attempt, n, lines, packed: packed.into() })
}

fn gap(log: &StoredRow, gap: Missing) -> LogPart {
    LogPart::Gap { step: log.step.clone(), attempt: log.attempt, gap, text: gap.log_text() }
}

/// Returns a gap for lost lines. If the page ends with an adjacent gap, that gap is removed and merged into the result.
fn lost_lines(log: &StoredRow, first: u64, count: u64, page: &mut Page) -> LogPart {
    if let Some((_, LogPart::Gap { step, attempt, gap: Missing::Lines { first: from, count: before }, .. })) =
        page.last()
        && *step == log.step
        && *attempt == log.attempt
        && from + before == first
    {
        let missing = Missing::Lines { first: *from, count: before + count };
        page.pop();
        return gap(log, missing);
    }
    gap(log, Missing::Lines { first, count })
}
