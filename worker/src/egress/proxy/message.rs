//! Finds the head and the end of an HTTP/1 message (RFC 9112). A parser would reject or normalize what a broken peer
//! sends, so these functions only look at the bytes.

use std::io;

use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _};

/// The limit for a head, and for a line of a chunked body. Common servers accept no more.
pub(super) const HEAD_BYTES_MAX: usize = 128 * 1024;

/// A start line, header lines and an empty line.
pub(super) struct Head(pub(super) Vec<u8>);

impl Head {
    /// Returns `None` if the connection ends before the head begins.
    pub(super) async fn read(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Option<Self>> {
        let mut from = from.take(HEAD_BYTES_MAX as u64);
        let mut head = Self(Vec::new());
        while from.read_until(b'\n', &mut head.0).await? > 0 {
            if head.is_complete() {
                return Ok(Some(head));
            }
            head.drop_empty_line();
        }
        if head.0.is_empty() { Ok(None) } else { Err(io::ErrorKind::InvalidData.into()) }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.0.ends_with(b"\n\r\n") || self.0.ends_with(b"\n\n")
    }

    /// Some peers send an empty line after a body.
    pub(super) fn drop_empty_line(&mut self) {
        if matches!(&self.0[..], b"\n" | b"\r\n") {
            self.0.clear();
        }
    }

    /// Each line includes its end.
    pub(super) fn lines(&self) -> impl Iterator<Item = &[u8]> {
        self.0.split_inclusive(|byte| *byte == b'\n')
    }

    /// The values of all headers with this name.
    pub(super) fn values(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        self.lines().skip(1).filter_map(move |line| value_of(line, name))
    }

    /// The items of all headers with this name, whose values are lists.
    fn items(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        self.values(name).flat_map(|value| value.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
    }

    /// Whether the sender wants no further message on this connection.
    pub(super) fn is_last(&self, version: &[u8]) -> bool {
        let has = |option: &[u8]| self.items("connection").any(|it| it.eq_ignore_ascii_case(option));
        has(b"close") || (version != b"HTTP/1.1" && !has(b"keep-alive"))
    }

    /// Returns `None` if the head says nothing about a body.
    pub(super) fn body(&self) -> Option<Body> {
        if let Some(coding) = self.items("transfer-encoding").last() {
            return Some(if coding.eq_ignore_ascii_case(b"chunked") { Body::line(Line::Size) } else { Body::Endless });
        }
        let mut lengths = self.items("content-length");
        let first = lengths.next()?;
        let is_clear = first.iter().all(u8::is_ascii_digit) && lengths.all(|other| other == first);
        let length = String::from_utf8_lossy(first).parse().ok().filter(|_| is_clear);
        Some(length.map_or(Body::Endless, Body::Bytes))
    }

    /// The status of a response.
    pub(super) fn status(&self) -> Option<u16> {
        let line = str::from_utf8(self.lines().next()?.get(..12)?).ok()?;
        line.strip_prefix("HTTP/")?.split_once(' ')?.1.parse().ok()
    }
}

/// The value of a header line, if it has this name.
pub(super) fn value_of<'a>(line: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let (own, rest) = line.split_at_checked(name.len())?;
    rest.strip_prefix(b":").filter(|_| own.eq_ignore_ascii_case(name.as_bytes())).map(<[u8]>::trim_ascii)
}

/// What is still to come of a body.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Body {
    Bytes(u64),
    /// The rest of a chunk's data.
    Chunk(u64),
    /// A line of a chunked body, and what has arrived of it.
    Line(Line, Vec<u8>),
    /// The body ends with its connection, or its end cannot be told.
    Endless,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    Size,
    AfterChunk,
    Trailer,
}

impl Body {
    fn line(line: Line) -> Self {
        Self::Line(line, Vec::new())
    }

    pub(super) fn is_complete(&self) -> bool {
        *self == Self::Bytes(0)
    }

    /// Returns how many of the next bytes belong to the body.
    pub(super) fn take(&mut self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        while !rest.is_empty() && !self.is_complete() {
            match self {
                Self::Endless => rest = &[],
                Self::Bytes(left) | Self::Chunk(left) => {
                    let length = rest.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                    *left -= length as u64;
                    rest = &rest[length..];
                    if *self == Self::Chunk(0) {
                        *self = Self::line(Line::AfterChunk);
                    }
                }
                Self::Line(line, text) => {
                    rest = take_line(rest, text);
                    if text.len() > HEAD_BYTES_MAX {
                        *self = Self::Endless;
                    } else if text.ends_with(b"\n") {
                        *self = line.next(text).unwrap_or(Self::Endless);
                    }
                }
            }
        }
        bytes.len() - rest.len()
    }
}

impl Line {
    /// What follows this line. Returns `None` for a line about which two parsers could disagree.
    fn next(self, line: &[u8]) -> Option<Body> {
        let text = line.strip_suffix(b"\r\n").filter(|text| !text.contains(&b'\r'))?;
        match self {
            Self::Size if text.first()?.is_ascii_hexdigit() => match httparse::parse_chunk_size(line).ok()? {
                httparse::Status::Complete((_, 0)) => Some(Body::line(Self::Trailer)),
                httparse::Status::Complete((_, length)) => Some(Body::Chunk(length)),
                httparse::Status::Partial => None,
            },
            Self::AfterChunk if text.is_empty() => Some(Body::line(Self::Size)),
            Self::Trailer if text.is_empty() => Some(Body::Bytes(0)),
            Self::Trailer => {
                httparse::parse_headers(line, &mut [httparse::EMPTY_HEADER]).is_ok().then(|| Body::line(self))
            }
            Self::Size | Self::AfterChunk => None,
        }
    }
}

/// Appends the bytes up to and including the next line end to `line`, and returns the others.
pub(super) fn take_line<'a>(bytes: &'a [u8], line: &mut Vec<u8>) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(memchr::memchr(b'\n', bytes).map_or(bytes.len(), |end| end + 1));
    line.extend(taken);
    rest
}
