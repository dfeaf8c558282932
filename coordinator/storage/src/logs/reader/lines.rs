//! Reads logs line by line.

use longshore_core::view::Missing;
use longshore_protocol::output::Segment;
use longshore_wire::logs::event::{LogEvent, LogLine};
use longshore_wire::logs::packed::unpack;

use super::ahead::Row;
use super::counted::CountedRuns;
use super::{LogReader, Position};
use crate::logs::chunks::ChunkError;
use crate::store::log_rows::{PAGE_BYTES, StoredContent, StoredRow};

/// The approximate maximum number of lines in a page. A limit is needed because one database row can hold several
/// hundred thousand empty lines, and each line becomes an event of a hundred bytes.
const PAGE_LINES: usize = 8 * 1024;

type Page = Vec<(Position, LogEvent)>;

impl LogReader {
    /// The next lines, each with its position. Empty if there are no more yet.
    pub async fn next_lines(&mut self) -> Result<Page, ChunkError> {
        self.look_ahead().await?;
        if self.ahead.rows.front().is_some_and(Row::needs_load) {
            self.load().await?;
        }
        let mut page = Vec::new();
        let mut position = self.position;
        let mut bytes = 0;
        for row in self.ahead.rows.iter().take_while(|row| !row.needs_load()) {
            if page.len() >= PAGE_LINES || bytes >= PAGE_BYTES {
                break;
            }
            let skip = row.lines_before(position);
            position = row.end();
            let runs = match (&row.stored.content, &row.lines) {
                (StoredContent::LeftOut, _) => continue,
                (StoredContent::Gap(gap), _) => {
                    page.extend(Missing::at_end(*gap).map(|missing| (position, gap_event(&row.stored, missing))));
                    continue;
                }
                (StoredContent::Open(packed), _) => unpack(packed)?,
                (StoredContent::Sealed(_), Some(runs)) if !runs.is_empty() => runs.clone(),
                (StoredContent::Sealed(_), _) => {
                    push_lost(row, skip, &mut page);
                    continue;
                }
            };
            bytes += runs.iter().map(|run| run.bytes.len() as u64).sum::<u64>();
            position = push_lines(&row.stored, runs, skip, &mut page);
        }
        self.position = position;
        Ok(page)
    }
}

/// Adds as many of a row's lines as fit to the page, skipping the first `skip` lines. Returns the position after them.
fn push_lines(row: &StoredRow, runs: Vec<Segment>, skip: u64, page: &mut Page) -> Position {
    let end = row.lines.min(skip + (PAGE_LINES - page.len()) as u64);
    for (index, line) in (skip..end).zip(CountedRuns::new(runs).lines_after(skip)) {
        let position = Position { change: row.change, lines: index + 1 };
        let line = LogLine {
            n: row.first_line + index,
            step: row.step.clone(),
            attempt: row.attempt,
            stream: line.stream,
            at_ms: line.at_ms,
            ending: line.ending,
            data: line.data,
        };
        page.push((position, LogEvent::Line(line)));
    }
    Position { change: row.change, lines: end }
}

/// Adds a gap to the page in place of a row's lost lines, not counting the first `skip` lines. If the page ends with an
/// adjacent gap, the two gaps are merged.
fn push_lost(row: &Row, skip: u64, page: &mut Page) {
    let mut first = row.stored.first_line + skip;
    let mut count = row.stored.lines - skip;
    if let Some((_, LogEvent::Gap { step, attempt, gap: Missing::Lines { first: from, count: before }, .. })) =
        page.last()
        && *step == row.stored.step
        && *attempt == row.stored.attempt
        && from + before == first
    {
        first = *from;
        count += before;
        page.pop();
    }
    page.push((row.end(), gap_event(&row.stored, Missing::Lines { first, count })));
}

fn gap_event(row: &StoredRow, gap: Missing) -> LogEvent {
    LogEvent::Gap { step: row.step.clone(), attempt: row.attempt, gap, text: gap.log_text() }
}
