//! Server-sent events: the changes of a run.

use serde::de::DeserializeOwned;

use crate::error::ClientError;
use crate::stream::{Format, Next, ResumingStream};

/// The longest line of an event stream. An event holds at most a whole run or a log line of 64 KiB, so a coordinator
/// never sends a longer line.
const LINE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The stream of a run's events.
pub type EventStream = ResumingStream<SseParser>;

impl EventStream {
    /// Returns the next event, decoded from JSON. Reconnects whenever the server closes the stream, so the caller must
    /// stop at the run's `end` event.
    pub async fn next_event<T: DeserializeOwned>(&mut self) -> Result<T, ClientError> {
        loop {
            if let Next::Item(event) = self.next().await? {
                return event.json();
            }
        }
    }
}

/// One server-sent event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SseEvent {
    pub(crate) id: Option<String>,
    /// The event's name, or `message` if the server gave no name.
    name: String,
    pub(crate) data: String,
}

impl SseEvent {
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        // An error quotes only the start of the data, which is enough to recognize the event.
        let start = &self.data[..self.data.floor_char_boundary(200)];
        serde_json::from_str(&self.data)
            .map_err(|error| ClientError::BadResponse { reason: format!("{error} in {start:?}") })
    }
}

/// Parses server-sent events from bytes that arrive in pieces of any size.
#[derive(Debug, Default)]
pub struct SseParser {
    line: Vec<u8>,
    after_return: bool,
    event: SseEvent,
    has_data: bool,
}

impl Format for SseParser {
    type Item = SseEvent;

    const ACCEPT: &'static str = "text/event-stream";

    fn start(_: Option<&str>) -> Self {
        Self::default()
    }

    fn push(&mut self, bytes: &[u8]) -> Result<Vec<SseEvent>, String> {
        Ok(self.parse(bytes))
    }

    fn id(event: &SseEvent) -> Option<&str> {
        event.id.as_deref()
    }
}

impl SseParser {
    pub(crate) fn parse(&mut self, bytes: &[u8]) -> Vec<SseEvent> {
        let mut events = Vec::new();
        for &byte in bytes {
            // A line ends in \n, \r or \r\n.
            let second_half = byte == b'\n' && std::mem::take(&mut self.after_return);
            if second_half {
                continue;
            }
            self.after_return = byte == b'\r';
            if matches!(byte, b'\n' | b'\r') {
                let line = std::mem::take(&mut self.line);
                events.extend(self.take_line(&line));
            } else if self.line.len() < LINE_BYTES_MAX {
                self.line.push(byte);
            }
        }
        events
    }

    /// Processes one line. An empty line completes the current event, which is then returned.
    fn take_line(&mut self, line: &[u8]) -> Option<SseEvent> {
        if line.is_empty() {
            let mut event = std::mem::take(&mut self.event);
            if event.name.is_empty() {
                "message".clone_into(&mut event.name);
            }
            return std::mem::take(&mut self.has_data).then_some(event);
        }
        let text = String::from_utf8_lossy(line);
        let (field, value) = text.split_once(':').unwrap_or((&text, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "data" => {
                if self.has_data {
                    self.event.data.push('\n');
                }
                self.has_data = true;
                self.event.data.push_str(value);
            }
            "event" => value.clone_into(&mut self.event.name),
            "id" => self.event.id = Some(value.to_owned()),
            // Ignore all other fields. A comment has an empty field name and only keeps the connection alive. `retry`
            // is not needed, because the client chooses its own reconnect delay.
            _ => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::Router;
    use axum::body::{Body, Bytes};
    use axum::http::HeaderMap;
    use axum::routing::get;
    use futures_util::stream;

    use super::*;
    use crate::Transport;

    const STREAM: &[u8] =
        b": hello\n\nid: 7\nevent: step\ndata: {\"a\":1}\n\ndata: one\r\ndata:two\r\n\r\nid: 9\n\nevent: run\rdata\r\r";

    fn expected() -> Vec<SseEvent> {
        let event = |id: Option<&str>, name: &str, data: &str| SseEvent {
            id: id.map(str::to_owned),
            name: name.to_owned(),
            data: data.to_owned(),
        };
        vec![event(Some("7"), "step", "{\"a\":1}"), event(None, "message", "one\ntwo"), event(None, "run", "")]
    }

    #[test]
    fn events_arrive_whole_wherever_the_bytes_are_cut() {
        for size in 1..=STREAM.len() {
            let mut parser = SseParser::default();
            let events: Vec<SseEvent> = STREAM.chunks(size).flat_map(|piece| parser.parse(piece)).collect();
            assert_eq!(events, expected(), "pieces of {size} bytes");
        }
    }

    /// Serves two events per connection. The first connection then breaks off, and later connections close normally.
    fn serve(headers: &HeaderMap, last_ids: &Mutex<Vec<Option<String>>>) -> Body {
        let last = headers.get("last-event-id").map(|id| id.to_str().unwrap().to_owned());
        last_ids.lock().unwrap().push(last.clone());
        let from: u64 = last.map_or(0, |id| id.parse().unwrap());
        let event = |n: u64| Ok::<_, std::io::Error>(Bytes::from(format!("id: {n}\ndata: {n}\n\n")));
        let mut pieces = vec![event(from + 1), event(from + 2)];
        if from == 0 {
            pieces.push(Ok(Bytes::from_static(b"id: 3\ndata: cut in the mid")));
            pieces.push(Err(std::io::Error::other("the connection was lost")));
        }
        Body::from_stream(stream::iter(pieces))
    }

    #[tokio::test]
    async fn a_stream_resumes_after_the_last_whole_event() {
        let last_ids = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&last_ids);
        let router = Router::new().route("/events", get(async move |headers: HeaderMap| serve(&headers, &seen)));
        let mut events = EventStream::new(Transport::in_process(router), "/events".to_owned());
        let mut data = Vec::new();
        while let Next::Item(event) = events.next().await.unwrap() {
            data.push(event.data);
        }
        assert_eq!(data, ["1", "2", "3", "4"]);
        assert_eq!(*last_ids.lock().unwrap(), [None, Some("2".to_owned())]);
    }
}
