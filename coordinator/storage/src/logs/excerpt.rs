//! The excerpt of a failed step's log: its first error, and its last lines.

use indexmap::IndexMap;
use longshore_protocol::{Attempt, ExecutionId};
use longshore_wire::logs::event::LogEvent;
use longshore_wire::logs::{ExcerptLine, LogExcerpt};
use parking_lot::Mutex;

use super::cause::{Cause, PlainLine};
use super::chunks::ChunkError;
use super::plain::plain;
use super::reader::LogReader;
use super::scan;

/// How many lines at the end of a log are searched for the error. At 60 bytes per line, one scan covers them.
const SEARCHED_LINES: u64 = 500_000;

/// One scan reads a limited number of bytes, and may stop before the end of a log with long lines. In that case, this
/// many lines at the end of the log are searched too.
const END_LINES: u64 = 10_000;

/// How many last lines an excerpt shows if no error was found.
const LAST_LINES: usize = 15;
/// How many last lines an excerpt shows after an error.
const LAST_LINES_AFTER_CAUSE: usize = 8;

/// How many excerpts are cached. This is enough for ten web pages, and takes a few megabytes at most.
const KEPT_MAX: usize = 500;

/// A cache of the excerpts of closed logs, oldest first. The web UI requests them again on every live update.
#[derive(Default)]
pub struct Excerpts(Mutex<IndexMap<(ExecutionId, Attempt), LogExcerpt>>);

impl Excerpts {
    /// Returns the excerpt of an attempt's log. Each call of `reader` must return a reader at the start of that log.
    pub async fn of(
        &self,
        execution: ExecutionId,
        attempt: Attempt,
        is_closed: bool,
        reader: impl Fn() -> LogReader,
    ) -> Result<LogExcerpt, ChunkError> {
        let key = (execution, attempt);
        if let Some(known) = self.0.lock().get(&key) {
            return Ok(known.clone());
        }
        let found = find_cause(&reader).await;
        // If the search for the error fails, the excerpt still shows the last lines.
        let is_final = is_closed && found.is_ok();
        let cause = found.ok().flatten();
        let count = if cause.is_some() { LAST_LINES_AFTER_CAUSE } else { LAST_LINES };
        let excerpt = joined(cause, last_lines(reader(), count).await?);
        if is_final {
            let mut kept = self.0.lock();
            kept.insert(key, excerpt.clone());
            if kept.len() > KEPT_MAX {
                kept.shift_remove_index(0);
            }
        }
        Ok(excerpt)
    }
}

async fn find_cause(reader: impl Fn() -> LogReader) -> Result<Option<Cause>, ChunkError> {
    let (first, is_cut) = scan::cause(reader().tail(SEARCHED_LINES).await?).await?;
    if !is_cut || first.as_ref().is_some_and(|cause| cause.is_certain) {
        return Ok(first);
    }
    Ok(scan::cause(reader().tail(END_LINES).await?).await?.0.or(first))
}

async fn last_lines(reader: LogReader, count: usize) -> Result<Vec<ExcerptLine>, ChunkError> {
    let events = reader.tail(count as u64).await?.next_lines().await?;
    let lines = events.into_iter().filter_map(|(_, event)| match event {
        LogEvent::Line(line) => Some(PlainLine::new(line.n, &plain(&line.data.0)).into()),
        LogEvent::Gap { text, .. } => Some(ExcerptLine { n: None, text }),
        LogEvent::Partial(_) | LogEvent::End => None,
    });
    Ok(lines.take(count + 1).collect())
}

/// Joins the error's context with the last lines, without duplicates.
fn joined(cause: Option<Cause>, last: Vec<ExcerptLine>) -> LogExcerpt {
    let Some(Cause { line, is_certain, mut context }) = cause else {
        return LogExcerpt { lines: last, ..LogExcerpt::default() };
    };
    let next = last.iter().find_map(|line| line.n);
    context.retain(|line| next.is_none_or(|next| line.n < next));
    let left_out = context.last().zip(next).map(|(end, next)| next - end.n - 1).filter(|count| *count > 0);
    let note = left_out
        .map(|count| ExcerptLine { n: None, text: format!("… {} more", longshore_wire::format::count(count)) });
    LogExcerpt {
        cause: Some(line),
        is_certain,
        lines: context.into_iter().map(Into::into).chain(note).chain(last).collect(),
    }
}

impl From<PlainLine> for ExcerptLine {
    fn from(PlainLine { n, text }: PlainLine) -> Self {
        Self { n: Some(n), text }
    }
}
