//! Lines that have not ended yet (`waiting for the database...`, a test runner's dots). They are shown to people who
//! follow the log, but written, counted and acknowledged only when they end.

use std::time::Duration;

use longshore_protocol::output::{Segment, Stream};
use longshore_protocol::process::watch;
use tokio::time::Instant;

use super::lines::LineSplitter;

/// How long an unfinished line is held back before it is shown to people who follow the log.
const SHOWN_AFTER: Duration = Duration::from_secs(1);

/// The maximum data rate for showing an unfinished line, such as an endless progress bar. The whole line is sent each
/// time, so longer lines are sent less often.
const BYTES_PER_SEC: u64 = 16 * 1024;

/// How often an unfinished line is resent even if it has not changed, because a newly elected coordinator would not
/// have the line.
const REPEATED_AFTER: Duration = Duration::from_secs(30);

/// The unfinished lines of both streams.
#[derive(Debug, Default)]
pub(crate) struct PartialLines {
    /// The unfinished lines that the sender task should send to the coordinator.
    shown: watch::Sender<Vec<Segment>>,
    streams: [OpenLine; 2],
}

/// The unfinished line of one stream, by offsets in the stream.
#[derive(Clone, Copy, Debug, Default)]
struct OpenLine {
    start: u64,
    end: u64,
    /// The line's end offset when it was last shown.
    shown: u64,
    /// When to show the line next.
    due: Option<Instant>,
}

impl PartialLines {
    pub(crate) fn new(shown: watch::Sender<Vec<Segment>>) -> Self {
        Self { shown, ..Self::default() }
    }

    /// Checks the unfinished last line of each stream, and publishes it to live viewers if it is due.
    pub(crate) fn update(&mut self, splitters: &[(Stream, LineSplitter); 2], at_ms: u64) {
        let now = Instant::now();
        for (line, (stream, splitter)) in self.streams.iter_mut().zip(splitters) {
            let start = splitter.line_start();
            let end = splitter.bytes_read();
            if start != line.start {
                // Remove the unfinished version of the line without waking the sender task, which sends the finished
                // line anyway.
                self.shown.send_if_modified(|shown| {
                    shown.retain(|run| run.stream != *stream);
                    false
                });
                *line = OpenLine { start, end: start, shown: start, due: None };
            }
            if end > line.shown && line.end == line.shown {
                let length = Duration::from_millis((end - start) * 1_000 / BYTES_PER_SEC);
                line.due = Some(now + SHOWN_AFTER.max(length));
            }
            line.end = end;
            if line.due.is_some_and(|due| due <= now) {
                line.shown = end;
                line.due = Some(now + REPEATED_AFTER);
                self.shown.send_modify(|shown| {
                    shown.retain(|run| run.stream != *stream);
                    shown.extend(splitter.partial(at_ms));
                });
            }
        }
    }

    /// Waits until it is time to show an unfinished line.
    pub(crate) async fn due(&self) {
        match self.streams.iter().filter_map(|line| line.due).min() {
            Some(due) => tokio::time::sleep_until(due).await,
            None => std::future::pending().await,
        }
    }

    /// Clears the unfinished lines. Call when both streams have ended.
    pub(crate) fn end(&mut self) {
        self.streams = Default::default();
        self.shown.send_if_modified(|shown| {
            shown.clear();
            false
        });
    }
}
