//! A streaming format that sends logs as they are stored, in parts of many lines. `GET /v1/runs/{run}/logs` responds in
//! this format if the client accepts [`MEDIA_TYPE`].
//!
//! A part is a line of JSON with its `type`, its `place` and other fields, followed by as many bytes as `bytes` says:
//! [packed](crate::logs::packed) lines for `lines`, none for other types. An empty line keeps the connection alive. To
//! resume after a lost connection, a client sends the last `place` that it received as `Last-Event-ID`, as with
//! server-sent events.

use bytes::{Buf as _, Bytes, BytesMut};
use longshore_core::view::Missing;
use longshore_protocol::output::Segment;
use longshore_protocol::{Attempt, StepName};
use serde::{Deserialize, Serialize};

use super::event::PartialLine;
use super::packed::{UnreadableLog, unpack};

/// The media type of the log format that sends many lines per part. An older coordinator that does not support it
/// responds with another type from the client's `Accept` header.
pub const MEDIA_TYPE: &str = "application/vnd.longshore.log";

/// The size limit for a part's first line. The line holds a few names and numbers, so a coordinator never sends a
/// longer one.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// The size limit for a part. It exceeds a stored log chunk with the longest lines, so a coordinator never sends a
/// larger part.
const PART_BYTES_MAX: usize = 256 * 1024 * 1024;

/// One part of a log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum LogPart {
    /// Some lines of one log.
    Lines(PackedLines),
    /// Output that is missing at this place.
    Gap {
        /// The step whose log has the gap.
        step: StepName,
        /// The attempt.
        attempt: Attempt,
        /// How much is missing.
        gap: Missing,
        /// A human-readable description of the gap.
        text: String,
    },
    /// The beginning of a line that has not ended. Only sent with `partial=true`.
    Partial(PartialLine),
    /// The log is complete. The client should not reconnect.
    End,
    /// Keeps the connection alive.
    #[serde(skip)]
    Idle,
}

/// Some lines of one log, as they are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackedLines {
    /// The step that wrote the lines.
    pub step: StepName,
    /// The attempt.
    pub attempt: Attempt,
    /// The number of the first line in the log of its attempt, from 1.
    pub n: u64,
    /// How many lines.
    pub lines: u64,
    /// The lines, [packed](crate::logs::packed::pack).
    #[serde(skip)]
    pub packed: Bytes,
}

impl PackedLines {
    /// Unpacks the lines.
    pub fn runs(&self) -> Result<Vec<Segment>, UnreadableLog> {
        unpack(&self.packed)
    }
}

/// The first line of a part.
#[derive(Serialize, Deserialize)]
struct Head<P> {
    place: String,
    #[serde(default)]
    bytes: usize,
    #[serde(flatten)]
    part: P,
}

/// Encodes a part. `place` is the position from which a client resumes after receiving the part.
pub fn encode(place: &str, part: &LogPart) -> Bytes {
    let packed = match part {
        LogPart::Idle => return Bytes::from_static(b"\n"),
        LogPart::Lines(lines) => &lines.packed[..],
        LogPart::Gap { .. } | LogPart::Partial(_) | LogPart::End => &[],
    };
    let head = Head { place: place.to_owned(), bytes: packed.len(), part };
    let mut bytes = serde_json::to_vec(&head).expect("our types have string keys and no failing serializers");
    bytes.reserve_exact(1 + packed.len());
    bytes.push(b'\n');
    bytes.extend_from_slice(packed);
    bytes.into()
}

/// Decodes log parts from bytes that arrive in pieces of any size.
#[derive(Debug, Default)]
pub struct Decoder {
    unread: BytesMut,
    /// The next part's stream position, length and fields, kept until its remaining bytes arrive.
    head: Option<(String, usize, LogPart)>,
}

impl Decoder {
    /// Adds received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.unread.extend_from_slice(bytes);
    }

    /// Returns the next part and its stream position, once the whole part has arrived.
    ///
    /// # Errors
    /// Returns a human-readable reason if the bytes are not a valid part.
    pub fn next_part(&mut self) -> Result<Option<(String, LogPart)>, String> {
        let Some((place, bytes, mut part)) =
            self.head.take().map_or_else(|| self.next_head(), |head| Ok(Some(head)))?
        else {
            return Ok(None);
        };
        if self.unread.len() < bytes {
            self.unread.reserve(bytes - self.unread.len());
            self.head = Some((place, bytes, part));
            return Ok(None);
        }
        let packed = self.unread.split_to(bytes).freeze();
        if let LogPart::Lines(lines) = &mut part {
            lines.packed = packed;
        }
        Ok(Some((place, part)))
    }

    fn next_head(&mut self) -> Result<Option<(String, usize, LogPart)>, String> {
        while self.unread.first() == Some(&b'\n') {
            self.unread.advance(1);
        }
        let Some(end) = memchr::memchr(b'\n', &self.unread) else {
            let long = self.unread.len() > HEAD_BYTES_MAX;
            return if long { Err("a part of a log has no first line".to_owned()) } else { Ok(None) };
        };
        let line = self.unread.split_to(end + 1);
        let Head { place, bytes, part } = serde_json::from_slice(&line).map_err(|error| error.to_string())?;
        if bytes > PART_BYTES_MAX {
            return Err(format!("a part of a log is too large: {bytes} bytes"));
        }
        Ok(Some((place, bytes, part)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a panic is how a test fails

    use super::*;

    #[test]
    fn parts_are_decoded_wherever_the_bytes_are_cut() {
        let lines = PackedLines {
            step: "build".into(),
            attempt: Attempt(2),
            n: 7,
            lines: 3,
            packed: Bytes::from_static(b"\n{\n\xff\0"),
        };
        let gap = LogPart::Gap {
            step: "build".into(),
            attempt: Attempt(2),
            gap: Missing::Lines { first: 1, count: 2 },
            text: "…".to_owned(),
        };
        let parts = [LogPart::Lines(lines), LogPart::Idle, gap, LogPart::End];
        let sent: Vec<u8> = parts.iter().zip(1..).flat_map(|(part, n)| encode(&format!("{n}-0"), part)).collect();
        let expected: Vec<(String, LogPart)> =
            [(1, &parts[0]), (3, &parts[2]), (4, &parts[3])].map(|(n, part)| (format!("{n}-0"), part.clone())).into();
        for size in 1..=sent.len() {
            let mut decoder = Decoder::default();
            let mut got = Vec::new();
            for piece in sent.chunks(size) {
                decoder.push(piece);
                while let Some(part) = decoder.next_part().unwrap() {
                    got.push(part);
                }
            }
            assert_eq!(got, expected, "pieces of {size} bytes");
        }
    }

    #[test]
    fn bytes_that_are_not_a_part_are_rejected() {
        for text in ["<html>\n", "{\"place\":\"1-0\",\"type\":\"end\",\"bytes\":999999999999}\n"] {
            let mut decoder = Decoder::default();
            decoder.push(text.as_bytes());
            decoder.next_part().unwrap_err();
        }
    }
}
