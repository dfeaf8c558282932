//! Logs as server-sent events. The lines of a page are encoded once for all followers, and sent in one piece.

use std::io::Write as _;

use bytes::Bytes;
use longshore_core::view::Missing;
use longshore_protocol::{Attempt, StepName};
use longshore_storage::logs::chunks::ChunkError;
use longshore_storage::logs::reader::{LogReader, Position};
use longshore_wire::logs::event::{LogEvent, PartialLine};

use super::log_stream::Item;

#[derive(Clone)]
pub(crate) enum Events {
    Encoded(Bytes),
    /// An event that is not part of the stored log, and so has no position of its own. It is sent with the position of
    /// the last stored line.
    Unstored(LogEvent),
}

impl Events {
    pub(super) fn into_bytes(self, position: Position) -> Bytes {
        match self {
            Self::Encoded(bytes) => bytes,
            Self::Unstored(event) => encode(&[(position, event)]),
        }
    }
}

impl Item for Events {
    fn end() -> Self {
        Self::Unstored(LogEvent::End)
    }

    fn keep_alive() -> Self {
        Self::Encoded(Bytes::from_static(b":\n\n"))
    }

    fn partial(line: PartialLine) -> Self {
        Self::Unstored(LogEvent::Partial(line))
    }

    fn unknown_end(step: StepName, attempt: Attempt, text: String) -> Self {
        Self::Unstored(LogEvent::Gap { step, attempt, gap: Missing::EndUnknown, text })
    }

    async fn next_page(reader: &mut LogReader) -> Result<Vec<(Position, Self)>, ChunkError> {
        let lines = reader.next_lines().await?;
        Ok(lines.last().map(|(position, _)| (*position, Self::Encoded(encode(&lines)))).into_iter().collect())
    }
}

fn encode(events: &[(Position, LogEvent)]) -> Bytes {
    let mut bytes = Vec::new();
    for (position, event) in events {
        write!(bytes, "id: {position}\ndata: ").expect("it is in memory");
        // One `data:` line is enough, because compact JSON has no line breaks.
        serde_json::to_writer(&mut bytes, event).expect("our types have string keys and no failing serializers");
        bytes.extend_from_slice(b"\n\n");
    }
    bytes.into()
}
