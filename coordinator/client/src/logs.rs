//! Reads the output of a run's steps. Current coordinators send many lines at a time, and older coordinators send one
//! line at a time.

use longshore_core::view::Missing;
use longshore_protocol::output::{Line, Segment};
use longshore_protocol::{Attempt, StepName};
use longshore_wire::logs::event::{LogEvent, LogLine, PartialLine};
use longshore_wire::logs::parts::{self, Decoder, LogPart};
use serde::Serialize;

use crate::error::ClientError;
use crate::events::SseParser;
use crate::stream::{Format, Next, ResumingStream};

/// The stream of a run's log.
pub type LogStream = ResumingStream<LogDecoder>;

impl LogStream {
    /// Returns the next log item. Reconnects whenever the server closes the stream, so the caller must stop at
    /// [`LogItem::End`].
    pub async fn next_item(&mut self) -> Result<LogItem, ClientError> {
        loop {
            if let Next::Item((_, item)) = self.next().await? {
                return Ok(item);
            }
        }
    }
}

/// One item of a [`LogStream`].
#[derive(Debug)]
pub enum LogItem {
    /// Complete lines of output.
    Lines(LogLines),
    /// Output is missing at this position.
    Gap(LogGap),
    /// The beginning of a line that has not ended.
    Partial(PartialLine),
    /// The log is complete, and no more items follow.
    End,
}

/// Consecutive lines of one attempt.
#[derive(Debug)]
pub struct LogLines {
    /// The step that wrote the lines.
    pub step: StepName,
    /// The attempt that wrote the lines.
    pub attempt: Attempt,
    /// The number of the first line, from 1.
    pub first: u64,
    /// The bytes that the step wrote, in segments. Older coordinators do not send the segments' offsets.
    pub runs: Vec<Segment>,
}

/// Output that was lost.
#[derive(Debug, Serialize)]
pub struct LogGap {
    /// The step whose log has the gap.
    pub step: StepName,
    attempt: Attempt,
    gap: Missing,
    /// A human-readable description of the gap.
    pub text: String,
}

impl LogLines {
    /// Splits the segments into single lines.
    pub fn lines(&self) -> impl Iterator<Item = LogLine> {
        let line = |(n, Line { stream, at_ms, ending, data, .. })| LogLine {
            n,
            step: self.step.clone(),
            attempt: self.attempt,
            stream,
            at_ms,
            ending,
            data,
        };
        (self.first..).zip(self.runs.iter().flat_map(Segment::lines)).map(line)
    }

    /// How many bytes the step wrote, newlines included.
    pub fn bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.bytes.len() as u64).sum()
    }

    /// The last lines, `count` at most, without their newlines.
    pub fn tail(&self, count: usize) -> Vec<&[u8]> {
        let lines = self.runs.iter().rev().flat_map(|run| {
            let bytes = run.bytes.strip_suffix(b"\n").unwrap_or(&run.bytes);
            bytes.rsplit(|byte| *byte == b'\n')
        });
        let mut tail: Vec<&[u8]> = lines.take(count).collect();
        tail.reverse();
        tail
    }
}

/// Decodes a log stream in either of the two formats that coordinators send.
#[derive(Debug)]
pub enum LogDecoder {
    /// The coordinator sends many lines at a time, as [`parts`].
    Parts(Decoder),
    /// An older coordinator sends one server-sent event for each line.
    Events(SseParser),
}

impl Format for LogDecoder {
    /// A log item, paired with the id from which the stream can resume after that item.
    type Item = (Option<String>, LogItem);

    const ACCEPT: &'static str = "application/vnd.longshore.log, text/event-stream";

    fn start(content_type: Option<&str>) -> Self {
        match content_type {
            Some(parts::MEDIA_TYPE) => Self::Parts(Decoder::default()),
            _ => Self::Events(SseParser::default()),
        }
    }

    fn push(&mut self, bytes: &[u8]) -> Result<Vec<Self::Item>, String> {
        let mut items = Vec::new();
        match self {
            Self::Parts(decoder) => {
                decoder.push(bytes);
                while let Some((id, part)) = decoder.next_part()? {
                    items.extend(from_part(part)?.map(|item| (Some(id), item)));
                }
            }
            Self::Events(parser) => {
                for event in parser.parse(bytes) {
                    let item = serde_json::from_str(&event.data).map_err(|error| error.to_string())?;
                    items.push((event.id, from_event(item)));
                }
            }
        }
        Ok(items)
    }

    fn id(item: &Self::Item) -> Option<&str> {
        let (id, _) = item;
        id.as_deref()
    }
}

fn from_part(part: LogPart) -> Result<Option<LogItem>, String> {
    Ok(Some(match part {
        LogPart::Lines(lines) => {
            let runs = lines.runs().map_err(|error| error.to_string())?;
            LogItem::Lines(LogLines { step: lines.step, attempt: lines.attempt, first: lines.n, runs })
        }
        LogPart::Gap { step, attempt, gap, text } => LogItem::Gap(LogGap { step, attempt, gap, text }),
        LogPart::Partial(line) => LogItem::Partial(line),
        LogPart::End => LogItem::End,
        LogPart::Idle => return Ok(None),
    }))
}

fn from_event(event: LogEvent) -> LogItem {
    match event {
        LogEvent::Line(LogLine { n, step, attempt, stream, at_ms, ending, data }) => {
            let run = Segment::from(Line { stream, offset: 0, at_ms, ending, data });
            LogItem::Lines(LogLines { step, attempt, first: n, runs: vec![run] })
        }
        LogEvent::Gap { step, attempt, gap, text } => LogItem::Gap(LogGap { step, attempt, gap, text }),
        LogEvent::Partial(line) => LogItem::Partial(line),
        LogEvent::End => LogItem::End,
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::HeaderMap;
    use axum::routing::get;
    use longshore_protocol::RunId;
    use longshore_protocol::output::{Ending, Stream};
    use longshore_wire::logs::packed::pack;
    use longshore_wire::logs::parts::PackedLines;

    use super::*;
    use crate::{Client, LogQuery, Transport};

    fn lines(runs: &[(&str, Ending)]) -> LogLines {
        let run = |(text, ending): &(&str, Ending)| Segment {
            stream: Stream::Stdout,
            offset: 0,
            at_ms: 1,
            ending: *ending,
            bytes: text.as_bytes().to_vec(),
        };
        LogLines { step: "a".into(), attempt: Attempt::FIRST, first: 7, runs: runs.iter().map(run).collect() }
    }

    /// Number and text of each line that a client reads from this response.
    async fn read(content_type: &'static str, body: Vec<u8>) -> Vec<(u64, Vec<u8>)> {
        let answer = async move |headers: HeaderMap| {
            let accepted = headers["accept"].to_str().unwrap().to_owned();
            assert!(accepted.contains(content_type), "{content_type} is not in {accepted}");
            ([("content-type", content_type)], body)
        };
        let router = Router::new().route("/v1/runs/{run}/logs", get(answer));
        let client = Client::new(Transport::in_process(router));
        let mut log = client.logs(RunId::new(), &LogQuery::default());
        let mut lines = Vec::new();
        while let LogItem::Lines(some) = log.next_item().await.unwrap() {
            lines.extend(some.lines().map(|line| (line.n, line.data.0)));
        }
        lines
    }

    #[tokio::test]
    async fn parts_and_an_older_coordinators_events_are_the_same_lines() {
        let lines = lines(&[("one\ntwo\n", Ending::Newline), ("\n", Ending::Newline)]);
        let step = lines.step.clone();
        let attempt = lines.attempt;
        let n = lines.first;
        let packed = PackedLines { step, attempt, n, lines: 3, packed: pack(&lines.runs).into() };
        let parts = [LogPart::Lines(packed), LogPart::Idle, LogPart::End];
        let parts = parts.iter().flat_map(|part| parts::encode("1-0", part)).collect();
        let events = lines.lines().map(LogEvent::Line).chain([LogEvent::End]);
        let events: Vec<_> = events.map(|it| format!("data: {}\n\n", serde_json::to_string(&it).unwrap())).collect();
        let events = events.concat();
        let expected = [(7, b"one".to_vec()), (8, b"two".to_vec()), (9, Vec::new())];
        assert_eq!(read(parts::MEDIA_TYPE, parts).await, expected);
        assert_eq!(read("text/event-stream", events.into_bytes()).await, expected);
    }

    #[test]
    fn the_tail_is_what_was_written_last() {
        let lines = lines(&[("one\n\ntwo\n", Ending::Newline), ("three\n", Ending::Newline), ("end", Ending::Eof)]);
        let tail = |count| -> Vec<String> {
            lines.tail(count).into_iter().map(|line| String::from_utf8(line.to_vec()).unwrap()).collect()
        };
        assert_eq!(tail(2), ["three", "end"]);
        assert_eq!(tail(9), ["one", "", "two", "three", "end"]);
        let numbered: Vec<(u64, String)> =
            lines.lines().map(|line| (line.n, String::from_utf8(line.data.0).unwrap())).collect();
        assert_eq!(numbered.iter().map(|(_, text)| text.as_str()).collect::<Vec<_>>(), tail(9));
        assert_eq!((numbered[0].0, numbered[4].0, lines.bytes()), (7, 11, 18));
    }
}
