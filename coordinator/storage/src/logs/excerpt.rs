//! What people need of a failed step's log: its first error, and its last lines.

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

/// The error is looked for among so many last lines. At 60 bytes each, that is what one scan reads.
const SEARCHED_LINES: u64 = 500_000;

/// If those are longer, also among so many.
const END_LINES: u64 = 10_000;

/// Last lines of a log without a cause, and of one with.
const LAST_LINES: usize = 15;
const LAST_LINES_AFTER_CAUSE: usize = 8;

/// Logs whose excerpts are kept: those of ten pages, in a few megabytes at most.
const KEPT_MAX: usize = 500;

/// Those of closed logs, the oldest first. A live page asks for them again and again.
#[derive(Default)]
pub struct Excerpts(Mutex<IndexMap<(ExecutionId, Attempt), LogExcerpt>>);

impl Excerpts {
    /// That of the log which each `reader` reads from its beginning.
    pub async fn of(
        &self,
        key: (ExecutionId, Attempt),
        is_closed: bool,
        reader: impl Fn() -> LogReader,
    ) -> Result<LogExcerpt, ChunkError> {
        if let Some(known) = self.0.lock().get(&key) {
            return Ok(known.clone());
        }
        let found = find_cause(&reader).await;
        // The last lines can do without it.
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

/// Each line once.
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
