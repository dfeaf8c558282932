//! The writer's in-memory state of the logs that can still receive output.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::LogGap;
use longshore_protocol::RunId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::{Ending, Offsets, Segment, Stream};
use longshore_wire::logs::packed::pack;

use super::seal::{Sealer, Size};
use crate::store::batch::{Batch, LogEnd, LogRow, RowContent};
use crate::store::recover::OpenLog;

/// The approximate maximum size of a database row of log output. Rows are kept small because readers load many rows at
/// once, and because a chunk file can end only at a row boundary.
const ROW_BYTES: usize = 256 * 1024;

/// How many bytes of a log's last line are kept: enough to tell errors apart.
const LAST_LINE_BYTES: usize = 200;

/// The logs that can still grow.
#[derive(Debug, Default)]
pub struct OpenLogs {
    open: BTreeMap<AttemptId, OpenEnd>,
    /// The logs with new lines that have not been added to a database batch yet.
    unwritten: BTreeSet<AttemptId>,
    /// Learns of every row that is written.
    pub sealer: Sealer,
}

/// How far a log has come, and the output that is still in memory.
#[derive(Debug, Default)]
struct OpenEnd {
    /// How many bytes of each stream were accepted. INVARIANT: all output from 0 up to these offsets has arrived, and
    /// the store never has more.
    stored: Offsets,
    lines: u64,
    /// Output that has not been added to a database batch yet.
    unwritten: Vec<Segment>,
    unwritten_lines: u64,
    /// The unfinished last line of each stream. INVARIANT: the line begins at the stream's offset in `stored`.
    partial: Vec<Segment>,
    /// The last non-blank line of stderr, or of stdout if stderr has none. It is lost when the leader changes.
    last_line: Option<(Stream, Vec<u8>)>,
}

/// The result of adding output to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Added {
    /// The offsets up to which the log is now complete.
    pub stored: Offsets,
    /// How many bytes of each stream were new.
    pub new: Offsets,
    /// Whether output before one of the segments is missing (P14).
    pub gap: bool,
    /// Whether the output completed a partial line that readers have already seen.
    pub ended_partial: bool,
}

impl OpenLogs {
    /// Continues the logs that were open when the last leader's term ended.
    pub fn recovered(logs: Vec<OpenLog>) -> Self {
        let mut recovered = Self::default();
        for OpenLog { claim, stored, lines } in logs {
            recovered.sealer.inherit(&claim, lines);
            recovered.open.insert(claim, OpenEnd { stored, lines, ..OpenEnd::default() });
        }
        recovered
    }

    /// Begins the log of an attempt that was dispatched.
    pub fn begin(&mut self, claim: &AttemptId) {
        self.open.entry(claim.clone()).or_default();
    }

    /// How much of a log is stored; `None` if it cannot grow.
    pub fn stored(&self, claim: &AttemptId) -> Option<Offsets> {
        self.open.get(claim).map(|end| end.stored)
    }

    /// Adds output that continues the log. Drops duplicate bytes, and skips output that would leave a gap (P14). `None`
    /// if the log cannot grow. The caller has checked who sent it (P12).
    pub fn add(&mut self, claim: &AttemptId, runs: Vec<Segment>) -> Option<Added> {
        let end = self.open.get_mut(claim)?;
        let before = end.stored;
        let mut gap = false;
        let mut ended_partial = false;
        for run in runs {
            let stored = end.stored.of(run.stream);
            if run.offset > stored {
                gap = true;
                continue;
            }
            if let Some(run) = run.behind(stored) {
                let partials = end.partial.len();
                end.partial.retain(|partial| partial.stream != run.stream);
                ended_partial |= end.partial.len() < partials;
                end.add(run);
            }
        }
        if !end.unwritten.is_empty() {
            self.unwritten.insert(claim.clone());
        }
        let new = Offsets { stdout: end.stored.stdout - before.stdout, stderr: end.stored.stderr - before.stderr };
        Some(Added { stored: end.stored, new, gap, ended_partial })
    }

    /// Records a log's unfinished lines, so that readers can see them. Returns `false` if output before one of the
    /// lines is missing (P14).
    pub fn set_partial(&mut self, claim: &AttemptId, partial: Vec<Segment>) -> bool {
        let Some(end) = self.open.get_mut(claim) else { return true };
        let mut complete = true;
        for run in partial {
            let stored = end.stored.of(run.stream);
            complete &= run.offset <= stored;
            if run.offset == stored {
                end.partial.retain(|partial| partial.stream != run.stream);
                end.partial.push(run);
            }
        }
        complete
    }

    /// The beginning of a log's lines that have not ended.
    pub fn partial(&self, claim: &AttemptId) -> &[Segment] {
        self.open.get(claim).map_or(&[], |end| &end.partial)
    }

    /// The last non-blank line of an open log: from stderr if there is one, and otherwise from stdout.
    pub fn last_line(&self, claim: &AttemptId) -> Option<String> {
        let (_, line) = self.open.get(claim)?.last_line.as_ref()?;
        Some(String::from_utf8_lossy(line).into_owned())
    }

    /// Closes a log: it will not grow any more. A gap becomes its last row (P14).
    pub fn close(&mut self, claim: &AttemptId, gap: LogGap, change: &mut u64, batch: &mut Batch) {
        let Some(mut end) = self.open.remove(claim) else { return };
        self.unwritten.remove(claim);
        if gap == LogGap::EndUnknown {
            // Store the unfinished lines as they are. The rest of them will never come, and users have already seen
            // their beginning.
            for partial in std::mem::take(&mut end.partial) {
                end.add(Segment { ending: Ending::Eof, ..partial });
            }
        }
        self.sealer.add(claim, end.write(claim, change, batch));
        self.sealer.close(claim);
        if gap != LogGap::None {
            *change += 1;
            let content = RowContent::Gap(gap);
            batch.log_rows.push(LogRow { change: *change, claim: claim.clone(), first_line: end.lines + 1, content });
        }
        batch.log_ends.push(end.log_end(claim, true));
    }

    /// Puts the lines that were added into the batch.
    pub fn write(&mut self, change: &mut u64, batch: &mut Batch) {
        for key in std::mem::take(&mut self.unwritten) {
            if let Some(end) = self.open.get_mut(&key) {
                self.sealer.add(&key, end.write(&key, change, batch));
                batch.log_ends.push(end.log_end(&key, false));
            }
        }
    }

    /// Removes a finished run's logs from memory. At this point, a log can still be open only if no worker ever claimed
    /// its attempt.
    pub fn forget_run(&mut self, run: RunId) {
        self.open.extract_if(AttemptId::all_of(run), |_, _| true).for_each(drop);
    }
}

impl OpenEnd {
    /// Appends a segment of output. The segment must begin exactly where the accepted output of its stream ends.
    fn add(&mut self, run: Segment) {
        *self.stored.of_mut(run.stream) = run.end();
        self.lines += run.count();
        self.unwritten_lines += run.count();
        let text = run.bytes.trim_ascii_end();
        if !text.is_empty() && (run.stream == Stream::Stderr || !matches!(self.last_line, Some((Stream::Stderr, _)))) {
            let line = &text[memchr::memrchr2(b'\n', b'\r', text).map_or(0, |end| end + 1)..];
            self.last_line = Some((run.stream, line[..line.len().min(LAST_LINE_BYTES)].to_vec()));
        }
        self.unwritten.push(run);
    }

    /// Puts the unwritten output into the batch, in rows of about [`ROW_BYTES`]. Returns the size of these rows.
    fn write(&mut self, of: &AttemptId, change: &mut u64, batch: &mut Batch) -> Size {
        let mut first_line = self.lines + 1 - std::mem::take(&mut self.unwritten_lines);
        let mut size = Size::default();
        let mut unwritten = std::mem::take(&mut self.unwritten).into_iter().peekable();
        while unwritten.peek().is_some() {
            let mut row = Vec::new();
            let mut weight = 0;
            while let Some(run) = unwritten.next_if(|_| weight < ROW_BYTES) {
                weight += run.weight();
                row.push(run);
            }
            *change += 1;
            let lines = row.iter().map(Segment::count).sum();
            let content = RowContent::Lines { lines, data: pack(&row) };
            batch.log_rows.push(LogRow { change: *change, claim: of.clone(), first_line, content });
            first_line += lines;
            size.add(Size { rows: 1, weight: weight as u64 });
        }
        size
    }

    fn log_end(&self, of: &AttemptId, closed: bool) -> LogEnd {
        LogEnd { claim: of.clone(), stored: self.stored, lines: self.lines, closed }
    }
}
