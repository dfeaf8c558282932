//! The types for single lines of a step's log, as they are returned to clients.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The longest line that is kept whole. A longer one is split into several, marked with [`Ending::Split`].
pub const LINE_BYTES_MAX: usize = 64 * 1024;

/// One of the two output streams.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

impl Stream {
    /// The stream's name, for labels and tables.
    pub fn word(self) -> &'static str {
        self.into()
    }
}

/// One line, or a part of a line that was too long. In the stream, it spans `data` plus the trailing newline, if there
/// is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The stream that the line belongs to.
    pub stream: Stream,
    /// The offset of the line's first byte in the stream.
    pub offset: u64,
    /// When the worker read the line's end, in milliseconds since the Unix epoch, by the worker's clock.
    pub at_ms: u64,
    /// How the line ended.
    pub ending: Ending,
    /// The bytes without the newline.
    pub data: LineData,
}

/// How a line ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// The line ended with a newline byte, which is not part of the data.
    Newline,
    /// The line was split after [`LINE_BYTES_MAX`] bytes. The stream's next line continues it.
    Split,
    /// The line ended with the end of the stream, without a newline.
    Eof,
}

/// A line's unchanged bytes. In JSON they are `text` if they are UTF-8, else `base64` (P1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineData(pub Vec<u8>);

impl Serialize for LineData {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeMap;
        let mut map = serializer.serialize_map(Some(1))?;
        match std::str::from_utf8(&self.0) {
            Ok(text) => map.serialize_entry("text", text)?,
            Err(_) => map.serialize_entry("base64", &BASE64.encode(&self.0))?,
        }
        map.end()
    }
}

/// The two ways in which a line's bytes are encoded in JSON. This type is used for deserializing and for the JSON
/// schema.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum LineDataForm {
    /// Bytes that are UTF-8.
    Text(String),
    /// Any other bytes, in base64.
    Base64(String),
}

impl<'de> Deserialize<'de> for LineData {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match LineDataForm::deserialize(deserializer)? {
            LineDataForm::Text(text) => Ok(Self(text.into_bytes())),
            LineDataForm::Base64(text) => BASE64.decode(text).map(Self).map_err(serde::de::Error::custom),
        }
    }
}

impl JsonSchema for LineData {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "LineData".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        LineDataForm::json_schema(generator)
    }
}

impl Line {
    /// The offset after the line's last byte, the newline included.
    pub fn end(&self) -> u64 {
        self.offset.saturating_add(self.data.0.len() as u64 + u64::from(self.ending == Ending::Newline))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(data: &[u8]) -> Line {
        Line { stream: Stream::Stderr, offset: 7, at_ms: 1, ending: Ending::Newline, data: LineData(data.to_vec()) }
    }

    #[test]
    fn p1_bytes_survive_json() {
        for data in [&b""[..], b"plain", "snowman \u{2603}".as_bytes(), b"\xff\xfe", b"half \xe2\x98", b"\0\r\n\x1b"] {
            let data = LineData(data.to_vec());
            let json = serde_json::to_string(&data).unwrap();
            assert_eq!(serde_json::from_str::<LineData>(&json).unwrap(), data, "{json}");
        }
        assert!(serde_json::to_string(&LineData(b"\xff".to_vec())).unwrap().contains("base64"));
    }

    #[test]
    fn p14_an_offset_counts_the_newline() {
        assert_eq!(line(b"abc").end(), 11);
        assert_eq!(Line { ending: Ending::Split, ..line(b"abc") }.end(), 10);
    }
}
