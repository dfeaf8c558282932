//! Encodes messages into frames, and decodes them.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{FromSupervisor, Output, Stream, ToSupervisor};

/// The maximum size of a frame. It must fit a command's arguments and environment, which the kernel limits to 2 MiB.
/// Twice that size leaves room for JSON escaping, unless most characters are control characters.
pub const FRAME_BYTES_MAX: usize = 4 << 20;

/// The most bytes of output in one frame: one read of a pipe.
pub const OUTPUT_BYTES_MAX: usize = 64 * 1024;

/// The size of a frame's header, which holds the length and the kind.
const HEAD_BYTES: usize = 5;

/// Why a message cannot be sent or understood. The connection is then closed.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The frame is longer than [`FRAME_BYTES_MAX`]. Either the data is corrupt, or it is a `Start` message whose
    /// command is also too long for the kernel.
    #[error("a frame of {bytes} bytes; at most {FRAME_BYTES_MAX} are allowed")]
    TooLong {
        /// The frame's length, including the byte for its kind.
        bytes: usize,
    },
    /// The frame is shorter than its kind requires.
    #[error("a frame of kind {kind} is cut")]
    Cut {
        /// The frame's kind, or 0 if the frame is too short to have one.
        kind: u8,
    },
    /// The payload is not the JSON that the frame's kind requires.
    #[error("a frame of kind {kind} is not understood: {error}")]
    Json {
        /// The frame's kind.
        kind: u8,
        /// The parser's error.
        error: serde_json::Error,
    },
}

/// A message type that can be encoded in frames. There is one such type for each direction of the connection.
pub trait Message: Sized + sealed::Sealed {
    /// Appends the payload, and returns the kind.
    #[doc(hidden)]
    fn write(&self, out: &mut Vec<u8>) -> Result<u8, WireError>;
    /// Decodes a payload; `None` if the kind is not known.
    #[doc(hidden)]
    fn read(kind: u8, payload: &[u8]) -> Result<Option<Self>, WireError>;
}

mod sealed {
    pub trait Sealed {}
    impl Sealed for super::ToSupervisor {}
    impl Sealed for super::FromSupervisor {}
}

/// The number that identifies each kind of message on the wire. INVARIANT: a number is never reused for a different
/// message.
mod kind {
    pub(super) const WORKER_HELLO: u8 = 1;
    pub(super) const START: u8 = 2;
    pub(super) const ACKED: u8 = 3;
    pub(super) const STOP: u8 = 4;
    pub(super) const INJECT: u8 = 5;
    pub(super) const INJECT_DATA: u8 = 6;
    pub(super) const INJECT_END: u8 = 7;
    pub(super) const CLEAN: u8 = 8;
    pub(super) const END: u8 = 9;
    pub(super) const EXTEND: u8 = 10;
    pub(super) const EXTRACT: u8 = 11;
    pub(super) const OPEN: u8 = 12;
    pub(super) const ENTER_ROOT: u8 = 13;

    pub(super) const SUPERVISOR_HELLO: u8 = 65;
    pub(super) const STARTED: u8 = 66;
    pub(super) const CANNOT_START: u8 = 67;
    pub(super) const OUTPUT: u8 = 68;
    pub(super) const EXITED: u8 = 69;
    pub(super) const INJECTED: u8 = 70;
    pub(super) const INJECT_FAILED: u8 = 71;
    pub(super) const CLEANED: u8 = 72;
}

/// Appends a message's frame. On an error `out` does not change.
pub fn encode<M: Message>(message: &M, out: &mut Vec<u8>) -> Result<(), WireError> {
    framed(out, |out| message.write(out))
}

/// Appends a [`ToSupervisor::InjectData`] frame to `out`, directly from borrowed bytes. One frame takes at most
/// [`FRAME_BYTES_MAX`] minus one bytes.
pub fn encode_inject_data(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), WireError> {
    framed(out, |out| {
        out.extend_from_slice(bytes);
        Ok(kind::INJECT_DATA)
    })
}

/// Appends a [`FromSupervisor::Output`] frame to `out`, directly from borrowed bytes. The bytes are given as two
/// slices, because they come from a ring buffer. An id is truncated to 255 bytes, but a command with a longer id is
/// never started.
pub fn encode_output(
    id: &str,
    stream: Stream,
    at_ms: u64,
    offset: u64,
    parts: [&[u8]; 2],
    out: &mut Vec<u8>,
) -> Result<(), WireError> {
    framed(out, |out| {
        out.push(match stream {
            Stream::Stdout => 1,
            Stream::Stderr => 2,
        });
        out.extend_from_slice(&at_ms.to_le_bytes());
        out.extend_from_slice(&offset.to_le_bytes());
        let id_len = u8::try_from(id.len()).unwrap_or(u8::MAX);
        out.push(id_len);
        out.extend_from_slice(&id.as_bytes()[..usize::from(id_len)]);
        for part in parts {
            out.extend_from_slice(part);
        }
        Ok(kind::OUTPUT)
    })
}

/// Appends a frame whose payload `write` appends, and whose kind it returns. On an error `out` does not change.
fn framed(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<u8, WireError>) -> Result<(), WireError> {
    let start = out.len();
    out.extend_from_slice(&[0; HEAD_BYTES]);
    let kind = write(out).inspect_err(|_| out.truncate(start))?;
    let bytes = out.len() - start - HEAD_BYTES + 1;
    let length = u32::try_from(bytes).ok().filter(|_| bytes <= FRAME_BYTES_MAX);
    let length = length.ok_or(WireError::TooLong { bytes }).inspect_err(|_| out.truncate(start))?;
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
    out[start + 4] = kind;
    Ok(())
}

/// Decodes frames from a stream that arrives in arbitrary chunks. It buffers at most one frame, plus the rest of the
/// chunk that completed the frame.
#[derive(Debug)]
pub struct Decoder<M> {
    buffer: Vec<u8>,
    /// How much of the buffer is decoded.
    taken: usize,
    message: PhantomData<M>,
}

impl<M> Default for Decoder<M> {
    fn default() -> Self {
        Self { buffer: Vec::new(), taken: 0, message: PhantomData }
    }
}

impl<M: Message> Decoder<M> {
    /// Creates a decoder for a new connection.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds received bytes, and returns an iterator over the complete messages. Messages that the caller does not
    /// consume remain available to the next `push` or [`Self::pop`]. After a decoding error, every call returns that
    /// same error.
    pub fn push(&mut self, bytes: &[u8]) -> impl Iterator<Item = Result<M, WireError>> {
        self.buffer.drain(..self.taken);
        self.taken = 0;
        self.buffer.extend_from_slice(bytes);
        std::iter::from_fn(move || self.pop())
    }

    /// The next complete message.
    pub fn pop(&mut self) -> Option<Result<M, WireError>> {
        loop {
            let rest = &self.buffer[self.taken..];
            let length = u32::from_le_bytes(*rest.first_chunk::<4>()?);
            let bytes = usize::try_from(length).unwrap_or(usize::MAX);
            if bytes > FRAME_BYTES_MAX {
                return Some(Err(WireError::TooLong { bytes }));
            }
            if bytes == 0 {
                return Some(Err(WireError::Cut { kind: 0 }));
            }
            let frame = rest.get(4..4 + bytes)?;
            // A bad frame stays in the buffer: each call returns the same error.
            let message = match M::read(frame[0], &frame[1..]) {
                Ok(message) => message,
                Err(error) => return Some(Err(error)),
            };
            self.taken += 4 + bytes;
            // P1: a frame of an unknown kind is skipped.
            if let Some(message) = message {
                return Some(Ok(message));
            }
        }
    }
}

fn json(kind: u8, payload: &impl Serialize, out: &mut Vec<u8>) -> Result<u8, WireError> {
    serde_json::to_writer(out, payload).map_err(|error| WireError::Json { kind, error })?;
    Ok(kind)
}

fn from_json<T: DeserializeOwned>(kind: u8, payload: &[u8]) -> Result<T, WireError> {
    serde_json::from_slice(payload).map_err(|error| WireError::Json { kind, error })
}

impl Message for ToSupervisor {
    fn write(&self, out: &mut Vec<u8>) -> Result<u8, WireError> {
        match self {
            Self::Hello(hello) => json(kind::WORKER_HELLO, hello, out),
            Self::Start(start) => json(kind::START, start, out),
            Self::Acked(acked) => json(kind::ACKED, acked, out),
            Self::Extend(extend) => json(kind::EXTEND, extend, out),
            Self::Stop(stop) => json(kind::STOP, stop, out),
            Self::Inject(inject) => json(kind::INJECT, inject, out),
            Self::InjectData(bytes) => {
                out.extend_from_slice(bytes);
                Ok(kind::INJECT_DATA)
            }
            Self::InjectEnd => Ok(kind::INJECT_END),
            Self::Extract(extract) => json(kind::EXTRACT, extract, out),
            Self::Open(open) => json(kind::OPEN, open, out),
            Self::EnterRoot(root) => json(kind::ENTER_ROOT, root, out),
            Self::Clean(clean) => json(kind::CLEAN, clean, out),
            Self::End => Ok(kind::END),
        }
    }

    fn read(kind: u8, payload: &[u8]) -> Result<Option<Self>, WireError> {
        Ok(Some(match kind {
            kind::WORKER_HELLO => Self::Hello(from_json(kind, payload)?),
            kind::START => Self::Start(from_json(kind, payload)?),
            kind::ACKED => Self::Acked(from_json(kind, payload)?),
            kind::EXTEND => Self::Extend(from_json(kind, payload)?),
            kind::STOP => Self::Stop(from_json(kind, payload)?),
            kind::INJECT => Self::Inject(from_json(kind, payload)?),
            kind::INJECT_DATA => Self::InjectData(payload.to_vec()),
            kind::INJECT_END => Self::InjectEnd,
            kind::OPEN => Self::Open(from_json(kind, payload)?),
            kind::EXTRACT => Self::Extract(from_json(kind, payload)?),
            kind::ENTER_ROOT => Self::EnterRoot(from_json(kind, payload)?),
            kind::CLEAN => Self::Clean(from_json(kind, payload)?),
            kind::END => Self::End,
            _ => return Ok(None),
        }))
    }
}

impl Message for FromSupervisor {
    fn write(&self, out: &mut Vec<u8>) -> Result<u8, WireError> {
        match self {
            Self::Hello(hello) => json(kind::SUPERVISOR_HELLO, hello, out),
            Self::Started(started) => json(kind::STARTED, started, out),
            Self::CannotStart(cannot) => json(kind::CANNOT_START, cannot, out),
            Self::Output(output) => {
                // Reuse `encode_output`, and strip the frame header from its result, because the caller writes the
                // header.
                let mut framed = Vec::with_capacity(HEAD_BYTES + 32 + output.id.len() + output.bytes.len());
                let parts = [output.bytes.as_slice(), &[]];
                encode_output(&output.id, output.stream, output.at_ms, output.offset, parts, &mut framed)?;
                out.extend_from_slice(&framed[HEAD_BYTES..]);
                Ok(kind::OUTPUT)
            }
            Self::Exited(exited) => json(kind::EXITED, exited, out),
            Self::Injected => Ok(kind::INJECTED),
            Self::InjectFailed(failed) => json(kind::INJECT_FAILED, failed, out),
            Self::Cleaned(cleaned) => json(kind::CLEANED, cleaned, out),
        }
    }

    fn read(kind: u8, payload: &[u8]) -> Result<Option<Self>, WireError> {
        Ok(Some(match kind {
            kind::SUPERVISOR_HELLO => Self::Hello(from_json(kind, payload)?),
            kind::STARTED => Self::Started(from_json(kind, payload)?),
            kind::CANNOT_START => Self::CannotStart(from_json(kind, payload)?),
            kind::OUTPUT => Self::Output(read_output(payload).ok_or(WireError::Cut { kind })?),
            kind::EXITED => Self::Exited(from_json(kind, payload)?),
            kind::INJECTED => Self::Injected,
            kind::INJECT_FAILED => Self::InjectFailed(from_json(kind, payload)?),
            kind::CLEANED => Self::Cleaned(from_json(kind, payload)?),
            _ => return Ok(None),
        }))
    }
}

/// Decodes an output payload: `stream u8 | at_ms u64 LE | offset u64 LE | id length u8 | id | bytes`.
fn read_output(payload: &[u8]) -> Option<Output> {
    let (stream, rest) = payload.split_first()?;
    let stream = match stream {
        1 => Stream::Stdout,
        2 => Stream::Stderr,
        _ => return None,
    };
    let (at_ms, rest) = rest.split_first_chunk()?;
    let (offset, rest) = rest.split_first_chunk()?;
    let (id_len, rest) = rest.split_first()?;
    let (id, bytes) = rest.split_at_checked(usize::from(*id_len))?;
    let id = std::str::from_utf8(id).ok()?.to_owned();
    let at_ms = u64::from_le_bytes(*at_ms);
    let offset = u64::from_le_bytes(*offset);
    (!bytes.is_empty()).then(|| Output { id, stream, at_ms, offset, bytes: bytes.to_vec() })
}
