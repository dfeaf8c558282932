//! Scans one log to search for text or to build its outline. Each call reads a limited amount, and returns the line at
//! which the next call should continue.

use longshore_wire::logs::parts::LogPart;
use longshore_wire::logs::{LogMark, LogMatches, LogOutline};

use super::cause::Cause;
use super::chunks::ChunkError;
use super::finder::Finder;
use super::overwritten::Screen;
use super::plain::plain;
use super::reader::LogReader;

/// How many bytes one call reads. This is a million short lines, and takes a fraction of a second.
const SCAN_BYTES: usize = 32 * 1024 * 1024;

/// A call ends once it has found about this many results.
const FOUND_MAX: usize = 2_000;

/// The maximum length of a group's title. Longer group titles are truncated, because they would not fit on a line.
const TITLE_CHARS_MAX: usize = 200;

/// Finds the lines with this text, whatever its case and its colours. `reader` is at line `from`.
pub async fn search(reader: LogReader, from: u64, text: &str) -> Result<LogMatches, ChunkError> {
    let wanted = text.to_lowercase();
    let mut lines = Vec::new();
    let (end, more) = scan(reader, from, |first, bytes| {
        let text = plain(bytes).to_lowercase();
        if text.contains(&wanted) {
            lines.extend((first..).zip(text.split('\n')).filter(|(_, line)| line.contains(&wanted)).map(|(n, _)| n));
        }
        lines.len() < FOUND_MAX
    })
    .await?;
    Ok(LogMatches { lines, next: more.then_some(end) })
}

/// Finds the groups, the first error and the lines that were drawn over. `reader` is at line `from`.
pub async fn outline(reader: LogReader, from: u64) -> Result<LogOutline, ChunkError> {
    let mut marks = Vec::new();
    let mut finder = Finder::default();
    let mut screen = Screen::default();
    let (end, more) = scan(reader, from, |first, bytes| {
        let text = &plain(bytes);
        screen.read(first, bytes);
        finder.read(first, text);
        if text.contains("group::") {
            marks.extend((first..).zip(text.split('\n')).filter_map(|(line, text)| group_mark(line, text)));
        }
        marks.len() + screen.overwritten.len() < FOUND_MAX
    })
    .await?;
    marks.extend(finder.finish().map(|Cause { line, .. }| LogMark::Error { line }));
    marks.sort_by_key(|(LogMark::Group { line, .. } | LogMark::EndGroup { line } | LogMark::Error { line })| *line);
    Ok(LogOutline { marks, overwritten: screen.overwritten.into_iter().map(<[u64; 2]>::from).collect(), end, more })
}

/// Finds the first error, from where `reader` is. Also returns whether it has left lines unread.
pub async fn cause(reader: LogReader) -> Result<(Option<Cause>, bool), ChunkError> {
    let mut finder = Finder::default();
    let (_, more) = scan(reader, 1, |first, bytes| {
        finder.read(first, &plain(bytes));
        !finder.is_done()
    })
    .await?;
    Ok((finder.finish(), more))
}

fn group_mark(line: u64, text: &str) -> Option<LogMark> {
    match text.strip_prefix("::group::") {
        Some(title) => Some(LogMark::Group { line, title: title.trim().chars().take(TITLE_CHARS_MAX).collect() }),
        None => (text.trim_end() == "::endgroup::").then_some(LogMark::EndGroup { line }),
    }
}

/// Passes the log to `found`, some lines at a time, with the number of the first line. `found` returns whether it wants
/// more. Returns the line after the last one that was read, and whether the log may have more.
async fn scan(
    mut reader: LogReader,
    from: u64,
    mut found: impl FnMut(u64, &[u8]) -> bool + Send,
) -> Result<(u64, bool), ChunkError> {
    let mut next = from;
    let mut bytes = 0;
    loop {
        let page = reader.next_parts().await?;
        if page.is_empty() {
            return Ok((next, false));
        }
        for (_, part) in page {
            let LogPart::Lines(lines) = part else { continue };
            next = lines.n;
            for segment in lines.runs()? {
                let wants_more = found(next, &segment.bytes);
                next += segment.count();
                bytes += segment.weight();
                if !wants_more || bytes >= SCAN_BYTES {
                    return Ok((next, true));
                }
            }
        }
    }
}
