//! Output is sent and stored in segments, which are groups of consecutive lines.
//!
//! Storing an offset and a timestamp for every line would take as much space as the text, and a busy step writes
//! hundreds of lines per millisecond. So lines that were read together stay in one segment, from the command's pipe to
//! the reader of the log. A segment's lines are counted by counting its newlines.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use schemars::JsonSchema;
use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::line::{Ending, LINE_BYTES_MAX, Line, LineData, LineDataForm, Stream};

/// The maximum size of a segment's data. It fits the longest possible line and its newline.
pub const SEGMENT_BYTES_MAX: usize = LINE_BYTES_MAX + 1;

/// The approximate size of a segment without its output bytes, both as JSON and in memory.
const OVERHEAD_BYTES: usize = 96;

/// One or more consecutive lines of a stream.
///
/// In JSON, the bytes are normally in the field `text`. The field `base64` is used instead if the bytes are not valid
/// UTF-8 (P1), or if base64 is shorter than the escaped text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The stream that the segment belongs to.
    pub stream: Stream,
    /// The offset of the segment's first byte in the stream.
    pub offset: u64,
    /// When the worker read the end of each line, in milliseconds since the Unix epoch, by the worker's clock.
    pub at_ms: u64,
    /// How the segment's last line ended. The others ended with a newline.
    ///
    /// INVARIANT: `ending` is [`Ending::Newline`] if, and only if, the last byte is a newline.
    pub ending: Ending,
    /// The stream's own bytes, newlines included. INVARIANT: not empty.
    pub bytes: Vec<u8>,
}

impl Segment {
    /// The offset after the segment's last byte.
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.bytes.len() as u64)
    }

    /// The segment's size as it counts towards limits. It includes a fixed overhead for the metadata, so that the
    /// limits also work for many short segments.
    pub fn weight(&self) -> usize {
        self.bytes.len() + OVERHEAD_BYTES
    }

    /// How many lines the segment holds.
    pub fn count(&self) -> u64 {
        count_lines(&self.bytes, self.ending)
    }

    /// Returns a segment with at most `count` lines of this segment, skipping the first `skip` lines.
    pub fn part(&self, skip: u64, count: u64) -> Option<Self> {
        let from = end_of_lines(&self.bytes, skip);
        let bytes = &self.bytes[from..];
        let bytes = &bytes[..end_of_lines(bytes, count)];
        let ending = if bytes.last()? == &b'\n' { Ending::Newline } else { self.ending };
        let offset = self.offset.saturating_add(from as u64);
        Some(Self { stream: self.stream, offset, at_ms: self.at_ms, ending, bytes: bytes.to_vec() })
    }

    /// Splits the segment into lines.
    pub fn lines(&self) -> impl Iterator<Item = Line> + '_ {
        let mut offset = self.offset;
        self.bytes.split_inclusive(|byte| *byte == b'\n').map(move |bytes| {
            let (data, ending) = match bytes {
                [data @ .., b'\n'] => (data, Ending::Newline),
                data => (data, self.ending),
            };
            let line = Line { stream: self.stream, offset, at_ms: self.at_ms, ending, data: LineData(data.to_vec()) };
            offset = line.end();
            line
        })
    }

    /// The part of the segment from `offset` on, for a reader that already has the earlier bytes. `None` if nothing is
    /// left.
    pub fn behind(mut self, offset: u64) -> Option<Self> {
        if self.end() <= offset {
            return None;
        }
        let known = usize::try_from(offset.saturating_sub(self.offset)).unwrap_or(usize::MAX);
        self.bytes.drain(..known.min(self.bytes.len()));
        self.offset = self.offset.max(offset);
        Some(self)
    }
}

/// How many lines these bytes hold, if the last line ended with `ending`.
pub fn count_lines(bytes: &[u8], ending: Ending) -> u64 {
    let newlines = memchr::memchr_iter(b'\n', bytes).count() as u64;
    newlines + u64::from(ending != Ending::Newline)
}

/// The index after the first `lines` lines, or the end of the bytes if there are fewer.
fn end_of_lines(bytes: &[u8], lines: u64) -> usize {
    let Some(last) = lines.checked_sub(1) else { return 0 };
    let newline = usize::try_from(last).ok().and_then(|last| memchr::memchr_iter(b'\n', bytes).nth(last));
    newline.map_or(bytes.len(), |newline| newline + 1)
}

impl From<Line> for Segment {
    fn from(line: Line) -> Self {
        let Line { stream, offset, at_ms, ending, data: LineData(mut bytes) } = line;
        bytes.extend((ending == Ending::Newline).then_some(b'\n'));
        Self { stream, offset, at_ms, ending, bytes }
    }
}

impl Serialize for Segment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(5))?;
        map.serialize_entry("stream", &self.stream)?;
        map.serialize_entry("offset", &self.offset)?;
        map.serialize_entry("at_ms", &self.at_ms)?;
        map.serialize_entry("ending", &self.ending)?;
        match std::str::from_utf8(&self.bytes) {
            Ok(text) if !is_long_as_text(text) => map.serialize_entry("text", text)?,
            _ => map.serialize_entry("base64", &BASE64.encode(&self.bytes))?,
        }
        map.end()
    }
}

/// Whether `text` is longer as a JSON string than in base64. JSON escapes a control character with six bytes. Without
/// base64, a step that prints zero bytes would send six times as much data as its output limit allows (P15).
fn is_long_as_text(text: &str) -> bool {
    let controls = text.bytes().filter(|byte| *byte < b' ' && !b"\n\r\t".contains(byte)).count();
    5 * controls > text.len() / 3
}

#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "snake_case")]
enum Field {
    Stream,
    Offset,
    AtMs,
    Ending,
    Text,
    Base64,
    /// Unknown fields are ignored (P1).
    #[serde(other)]
    Unknown,
}

impl<'de> Deserialize<'de> for Segment {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(SegmentVisitor)
    }
}

struct SegmentVisitor;

impl<'de> Visitor<'de> for SegmentVisitor {
    type Value = Segment;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a segment of output")
    }

    /// Reads a segment's fields. This is written by hand, because serde reads a flattened enum into a tree of values
    /// first, which takes longer than the rest of the decoding.
    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Segment, A::Error> {
        let mut stream = None;
        let mut offset = None;
        let mut at_ms = None;
        let mut ending = None;
        let mut bytes = None;
        while let Some(field) = map.next_key()? {
            match field {
                Field::Stream => stream = Some(map.next_value()?),
                Field::Offset => offset = Some(map.next_value()?),
                Field::AtMs => at_ms = Some(map.next_value()?),
                Field::Ending => ending = Some(map.next_value()?),
                Field::Text => bytes = Some(map.next_value::<String>()?.into_bytes()),
                Field::Base64 => {
                    bytes = Some(BASE64.decode(map.next_value::<String>()?).map_err(A::Error::custom)?);
                }
                Field::Unknown => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        let segment = Segment {
            stream: stream.ok_or_else(|| A::Error::missing_field("stream"))?,
            offset: offset.ok_or_else(|| A::Error::missing_field("offset"))?,
            at_ms: at_ms.ok_or_else(|| A::Error::missing_field("at_ms"))?,
            ending: ending.ok_or_else(|| A::Error::missing_field("ending"))?,
            bytes: bytes.ok_or_else(|| A::Error::missing_field("text"))?,
        };
        match segment.bytes.last() {
            None => Err(A::Error::custom("a segment without bytes")),
            Some(last) if (*last == b'\n') != (segment.ending == Ending::Newline) => {
                Err(A::Error::custom("the last byte must be a newline if, and only if, the ending is `newline`"))
            }
            Some(_) => Ok(segment),
        }
    }
}

/// The JSON form of a segment, for the schema.
#[derive(JsonSchema)]
#[serde(rename_all = "snake_case")]
#[allow(dead_code)] // Segment is serialized by hand, above
pub(super) struct SegmentForm {
    /// The stream that the segment belongs to.
    stream: Stream,
    /// The offset of the first byte in the stream.
    offset: u64,
    /// When the end of each line was read, in milliseconds since the Unix epoch, by the worker's clock.
    at_ms: u64,
    /// How the last line ended; the others ended with a newline. The value is `newline` if, and only if, the last byte
    /// is a newline.
    ending: Ending,
    /// The stream's own bytes, newlines included. There is at least one byte.
    #[serde(flatten)]
    data: LineDataForm,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(offset: u64, bytes: &[u8], ending: Ending) -> Segment {
        Segment { stream: Stream::Stderr, offset, at_ms: 1, ending, bytes: bytes.to_vec() }
    }

    #[test]
    fn p1_bytes_survive_json() {
        for bytes in
            [&b"\n"[..], b"a\n\nb\n", "\u{2603}\"\\\n".as_bytes(), b"\xff\xfe\n", b"half \xe2\n", b"\0\r\x1b\n"]
        {
            let segment = segment(7, bytes, Ending::Newline);
            let json = serde_json::to_string(&segment).unwrap();
            assert_eq!(serde_json::from_str::<Segment>(&json).unwrap(), segment, "{json}");
        }
        assert!(serde_json::to_string(&segment(0, b"\xff", Ending::Eof)).unwrap().contains("base64"));
        // Control characters must not inflate a message far beyond the size of its output (P15).
        let zeros = segment(0, &[0; 3000], Ending::Eof);
        let json = serde_json::to_string(&zeros).unwrap();
        assert!(json.len() < 5000, "{}", json.len());
        assert_eq!(serde_json::from_str::<Segment>(&json).unwrap(), zeros);
    }

    #[test]
    fn p1_fields_may_have_any_order_but_none_may_be_missing() {
        let whole = segment(3, b"a\nb\n", Ending::Newline);
        let text = r#"{"text":"a\nb\n","later":{"x":[1]},"ending":"newline","at_ms":1,"offset":3,"stream":"stderr"}"#;
        assert_eq!(serde_json::from_str::<Segment>(text).unwrap(), whole);
        for field in ["stream", "offset", "at_ms", "ending", "text"] {
            let less = text.replace(&format!("\"{field}\""), "\"other\"");
            assert!(serde_json::from_str::<Segment>(&less).is_err(), "{less}");
        }
        for wrong in [text.replace("b\\n", "b"), text.replace("newline", "eof"), text.replace("a\\nb\\n", "")] {
            assert!(serde_json::from_str::<Segment>(&wrong).is_err(), "{wrong}");
        }
        let far = serde_json::from_str::<Segment>(&text.replace(":3,", &format!(":{},", u64::MAX))).unwrap();
        assert_eq!(far.end(), u64::MAX, "a large offset must not overflow");
    }

    #[test]
    fn p14_the_lines_of_a_segment_are_its_bytes() {
        for (bytes, ending, count) in [
            (&b"\n"[..], Ending::Newline, 1),
            (b"a\n\nb\n", Ending::Newline, 3),
            (b"a\nb", Ending::Eof, 2),
            (b"x", Ending::Split, 1),
        ] {
            let segment = segment(10, bytes, ending);
            let lines: Vec<Line> = segment.lines().collect();
            assert_eq!((lines.len() as u64, segment.count()), (count, count));
            assert_eq!(lines.last().unwrap().ending, ending);
            let mut end = segment.offset;
            let mut again = Vec::new();
            for line in lines {
                assert_eq!(line.offset, end);
                end = line.end();
                again.extend(Segment::from(line).bytes);
            }
            assert_eq!((again.as_slice(), end), (bytes, segment.end()));
        }
    }

    #[test]
    fn p14_a_part_of_a_segment_is_a_segment() {
        let whole = segment(10, b"a\n\nbcd\ne", Ending::Eof);
        assert_eq!(whole.part(0, 99), Some(whole.clone()));
        assert_eq!(whole.part(0, 2), Some(segment(10, b"a\n\n", Ending::Newline)));
        assert_eq!(whole.part(1, 2), Some(segment(12, b"\nbcd\n", Ending::Newline)));
        assert_eq!(whole.part(3, 1), Some(segment(17, b"e", Ending::Eof)));
        assert_eq!((whole.part(4, 1), whole.part(0, 0)), (None, None));
    }

    #[test]
    fn p14_known_bytes_are_cut_off() {
        let whole = segment(10, b"ab\ncd\n", Ending::Newline);
        assert_eq!(whole.clone().behind(4), Some(whole.clone()));
        assert_eq!(whole.clone().behind(10), Some(whole.clone()));
        assert_eq!(whole.clone().behind(11), Some(segment(11, b"b\ncd\n", Ending::Newline)));
        assert_eq!(whole.clone().behind(15), Some(segment(15, b"\n", Ending::Newline)));
        assert_eq!(whole.behind(16), None);
    }
}
