//! Reads logs line by line.

use longshore_core::view::Missing;
use longshore_wire::logs::event::{LogEvent, LogLine};
use longshore_wire::logs::packed::unpack;

use super::counted::CountedRuns;
use super::{LogName, LogReader, PAGE_ROWS, Position};
use crate::logs::chunks::ChunkError;
use crate::store::log_rows::{RowPlace, StoredContent, StoredRow};

/// The approximate maximum number of lines in a page. A limit is needed because one database row can hold several
/// hundred thousand empty lines, and each line becomes an event of a hundred bytes.
const PAGE_LINES: usize = 8 * 1024;

type Page = Vec<(Position, LogEvent)>;

impl LogReader {
    /// The next lines, each with its position. Empty if there are no more yet.
    pub async fn next_lines(&mut self) -> Result<Page, ChunkError> {
        let rows = self.store.log_rows(&self.selection, self.position.change, PAGE_ROWS).await?;
        let mut page = Vec::new();
        for row in rows {
            // Stop when the page is full. The remaining lines go into the next page.
            if page.len() >= PAGE_LINES {
                break;
            }
            let skip = if row.change == self.position.change { self.position.lines } else { 0 };
            self.push_row(row, skip, &mut page).await?;
        }
        if let Some((position, _)) = page.last() {
            self.position = *position;
        }
        Ok(page)
    }

    /// Adds the lines of a database row to the page, skipping the first `skip` lines.
    async fn push_row(&mut self, row: StoredRow, skip: u64, page: &mut Page) -> Result<(), ChunkError> {
        if skip >= row.lines.max(1) {
            return Ok(());
        }
        let at = RowPlace { change: row.change, first_line: row.first_line, lines: row.lines };
        let log = LogName { step: &row.step, attempt: row.attempt };
        match row.content {
            StoredContent::LeftOut => self.position = Position { change: row.change, lines: row.lines.max(1) },
            StoredContent::Gap(gap) => {
                let position = Position { change: row.change, lines: 1 };
                page.extend(Missing::at_end(gap).map(|missing| (position, gap_event(log, missing))));
            }
            StoredContent::Open(packed) => push_lines(at, log, &CountedRuns::new(unpack(&packed)?), 0, skip, page),
            StoredContent::Sealed { chunk } => {
                let runs = self.chunk(row.execution, row.attempt, chunk).await?;
                let before = row.first_line - chunk;
                if runs.count >= before + row.lines {
                    push_lines(at, log, &runs, before, skip, page);
                    return Ok(());
                }
                if runs.count > 0 {
                    let run = self.selection.run;
                    let step = &row.step;
                    let line = row.first_line;
                    tracing::error!(%run, %step, line, "a chunk has fewer lines than its rows");
                }
                push_lost(at, log, skip, page);
            }
        }
        Ok(())
    }
}

/// Adds the lines of a database row to the page, skipping the first `skip` lines. The row's lines are in `runs`, where
/// they follow `before` lines that belong to other rows.
fn push_lines(
    row: RowPlace,
    LogName { step, attempt }: LogName<'_>,
    runs: &CountedRuns,
    before: u64,
    skip: u64,
    page: &mut Page,
) {
    let room = PAGE_LINES - page.len().min(PAGE_LINES);
    let count = usize::try_from(row.lines - skip).unwrap_or(usize::MAX).min(room);
    for (index, line) in (skip..).zip(runs.lines_after(before + skip).take(count)) {
        let position = Position { change: row.change, lines: index + 1 };
        let line = LogLine {
            n: row.first_line + index,
            step: step.clone(),
            attempt,
            stream: line.stream,
            at_ms: line.at_ms,
            ending: line.ending,
            data: line.data,
        };
        page.push((position, LogEvent::Line(line)));
    }
}

/// Adds a gap to the page in place of a row's lost lines, not counting the first `skip` lines. If the page ends with an
/// adjacent gap, the two gaps are merged.
fn push_lost(row: RowPlace, log: LogName<'_>, skip: u64, page: &mut Page) {
    let mut first = row.first_line + skip;
    let mut count = row.lines - skip;
    if let Some((_, LogEvent::Gap { step, attempt, gap: Missing::Lines { first: from, count: before }, .. })) =
        page.last()
        && step == log.step
        && *attempt == log.attempt
        && from + before == first
    {
        first = *from;
        count += before;
        page.pop();
    }
    let position = Position { change: row.change, lines: row.lines };
    page.push((position, gap_event(log, Missing::Lines { first, count })));
}

fn gap_event(LogName { step, attempt }: LogName<'_>, gap: Missing) -> LogEvent {
    LogEvent::Gap { step: step.clone(), attempt, gap, text: gap.log_text() }
}
