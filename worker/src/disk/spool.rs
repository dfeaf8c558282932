//! The spool file: one attempt's output on disk (P16). Frames are appended and never changed. Only the beginning of the
//! file is freed once the coordinator has stored it (P15); the first frame then says where the next one is.
//!
//! A frame is `length u32, checksum u32, payload`, little-endian. The payload is `kind u8, ending u8, offset u64, at_ms
//! u64, bytes` and usually holds a run of lines. A torn frame does not match its checksum and is cut off. The kind
//! names the stream, and whether the command or the worker wrote the run. Two more kinds count dropped bytes (P15), so
//! that a restarted worker knows how much of the *command's* output it has read.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use longshore_protocol::output::{Ending, Offsets, SEGMENT_BYTES_MAX, Segment, Stream};
use rustix::fs::FallocateFlags;

/// The subdirectory of the state directory that holds the spools.
pub(crate) const DIR: &str = "spool";

const HEADER_BYTES: usize = 8;
const META_BYTES: usize = 18;
pub(crate) const FRAME_BYTES_MAX: usize = HEADER_BYTES + META_BYTES + SEGMENT_BYTES_MAX;

/// How many bytes are read at once. This is enough for several messages and more than the largest frame, so every read
/// makes progress.
pub(crate) const READ_BYTES: usize = 512 * 1024;
const _: () = assert!(READ_BYTES > FRAME_BYTES_MAX);

const STDOUT: u8 = 1;
const STDERR: u8 = 2;
/// The frame kind for a message that the worker writes to the step's standard error.
const NOTE: u8 = 3;
const STDOUT_MISSING: u8 = 4;
const STDERR_MISSING: u8 = 5;
/// The kind of frame that is written at the beginning of the file after old output has been freed. The frame holds the
/// position of the first remaining output.
const START: u8 = 6;
const START_BYTES: usize = HEADER_BYTES + META_BYTES + 40;

/// How far past the end of the file [`free`] tests whether the file system can punch holes. No spool grows by this much
/// during the test.
const FAR_BYTES: u64 = 1024 * 1024 * 1024;

/// Who wrote a segment of output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    Command,
    /// The worker writes only to standard error.
    Worker,
}

/// A position between two frames of a spool, and totals of everything before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// The byte offset in the file.
    pub(crate) byte: u64,
    /// The end of each stream of the log.
    pub(crate) offsets: Offsets,
    /// How many bytes of standard error the worker wrote itself.
    pub(crate) notes: u64,
    /// How many bytes of each stream were dropped (P15).
    pub(crate) missing: Offsets,
}

impl Position {
    /// Advances the totals past a segment of output. The byte offset in the file is not changed.
    pub(crate) fn pass(&mut self, run: &Segment, author: Author) {
        *self.offsets.of_mut(run.stream) = run.end();
        self.notes += if author == Author::Worker { run.bytes.len() as u64 } else { 0 };
    }

    /// How many bytes of the command's own output have been logged or dropped. The worker never needs to read those
    /// bytes from the command again.
    pub(crate) fn command_output(&self) -> Offsets {
        let Self { offsets, notes, missing, .. } = self;
        Offsets { stdout: offsets.stdout + missing.stdout, stderr: offsets.stderr - notes + missing.stderr }
    }
}

/// Encodes a segment of output as a frame, and appends the frame to `out`.
pub(crate) fn encode(run: &Segment, author: Author, out: &mut Vec<u8>) {
    let kind = match (author, run.stream) {
        (Author::Command, Stream::Stdout) => STDOUT,
        (Author::Command, Stream::Stderr) => STDERR,
        (Author::Worker, _) => NOTE,
    };
    let ending = match run.ending {
        Ending::Newline => 1,
        Ending::Split => 2,
        Ending::Eof => 3,
    };
    frame(kind, ending, run.offset, run.at_ms, &run.bytes, out);
}

/// Appends a frame that says how many bytes of a stream were dropped so far.
pub(crate) fn encode_missing(stream: Stream, bytes: u64, out: &mut Vec<u8>) {
    let kind = match stream {
        Stream::Stdout => STDOUT_MISSING,
        Stream::Stderr => STDERR_MISSING,
    };
    frame(kind, 0, bytes, 0, &[], out);
}

fn frame(kind: u8, ending: u8, offset: u64, at_ms: u64, data: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    out.extend_from_slice(&[kind, ending]);
    out.extend_from_slice(&offset.to_le_bytes());
    out.extend_from_slice(&at_ms.to_le_bytes());
    out.extend_from_slice(data);
    let length =
        u32::try_from(out.len() - start - HEADER_BYTES).expect("INVARIANT: a run has at most SEGMENT_BYTES_MAX");
    let checksum = checksum(&out[start + HEADER_BYTES..]);
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
    out[start + 4..start + HEADER_BYTES].copy_from_slice(&checksum);
}

/// The segments of output from one read, and the position at which to continue.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    /// The segments of output, in the order of the file.
    pub(crate) runs: Vec<Segment>,
    /// The position after the last complete frame.
    pub(crate) next: Position,
    /// Whether corrupt data follows at `next`, rather than just the end of what was read.
    pub(crate) torn: bool,
}

/// Reads whole frames from a position on, at most [`READ_BYTES`] and not beyond byte `to`.
pub(crate) fn read(file: &File, from: Position, to: u64) -> io::Result<Chunk> {
    let wanted = usize::try_from(to.saturating_sub(from.byte)).unwrap_or(READ_BYTES).min(READ_BYTES);
    let mut bytes = vec![0; wanted];
    let filled = read_at(file, &mut bytes, from.byte)?;
    let mut rest = &bytes[..filled];
    let mut chunk = Chunk { next: from, ..Chunk::default() };
    while !rest.is_empty() {
        let (frame, length) = match decode(rest) {
            Decoded::Whole(frame, length) => (frame, length),
            Decoded::Torn => {
                chunk.torn = true;
                break;
            }
            Decoded::Short => break,
        };
        chunk.next.byte += length as u64;
        rest = &rest[length..];
        match frame {
            Frame::Segment(run, author) => {
                chunk.next.pass(&run, author);
                chunk.runs.push(run);
            }
            Frame::Missing(stream, bytes) => *chunk.next.missing.of_mut(stream) = bytes,
            // Only the first frame can be a start frame. It gives the position of the next frame.
            Frame::Start(position) => {
                chunk.next = position;
                return Ok(chunk);
            }
        }
    }
    // If data was read but contained no complete frame, the frame is damaged, because one read is large enough for any
    // frame.
    chunk.torn |= chunk.next == from && filled > 0;
    Ok(chunk)
}

fn read_at(file: &File, bytes: &mut [u8], from: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < bytes.len() {
        match file.read_at(&mut bytes[filled..], from + filled as u64)? {
            0 => break,
            n => filled += n,
        }
    }
    Ok(filled)
}

/// P15: frees the disk space before a position, because the coordinator has stored that output. Returns `false` if the
/// file system cannot punch holes.
pub(crate) fn free(path: &Path, position: Position) -> io::Result<bool> {
    debug_assert!(position.byte >= START_BYTES as u64);
    let file = File::options().write(true).open(path)?;
    // First test hole punching far past the end of the file, where there is no data. The test must come before the
    // file's first frame is overwritten to mark the space as freed.
    match punch(&file, file.metadata()?.len() + FAR_BYTES, 1) {
        Err(rustix::io::Errno::OPNOTSUPP) => return Ok(false),
        tried => tried?,
    }
    file.write_all_at(&encode_start(position), 0)?;
    // Sync before anything is freed, because the rest of a finished attempt's output must be found even after a power
    // loss.
    file.sync_data()?;
    punch(&file, START_BYTES as u64, position.byte - START_BYTES as u64)?;
    Ok(true)
}

fn encode_start(position: Position) -> Vec<u8> {
    let Position { byte, offsets, notes, missing } = position;
    let mut numbers = Vec::with_capacity(40);
    for number in [offsets.stdout, offsets.stderr, notes, missing.stdout, missing.stderr] {
        numbers.extend(number.to_le_bytes());
    }
    let mut start = Vec::with_capacity(START_BYTES);
    frame(START, 0, byte, 0, &numbers, &mut start);
    start
}

fn punch(file: &File, from: u64, bytes: u64) -> rustix::io::Result<()> {
    rustix::fs::fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, from, bytes)
}

/// Computes a frame's checksum. It only has to detect torn frames, not tampering. A cryptographic hash would be the
/// most expensive part of handling output. Each word of eight bytes is mixed in by a reversible step, so two payloads
/// of one length that differ in one word never have the same 64 bits.
fn checksum(payload: &[u8]) -> [u8; 4] {
    // An odd number with well-distributed bits, derived from the golden ratio.
    const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
    let mix = |sum: u64, word: u64| (sum ^ word).wrapping_mul(SPREAD).rotate_left(29);
    let (words, rest) = payload.as_chunks::<8>();
    let sum = words.iter().fold(payload.len() as u64, |sum, word| mix(sum, u64::from_le_bytes(*word)));
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    let sum = mix(mix(sum, u64::from_le_bytes(last)), SPREAD);
    let [a, b, c, d, ..] = (sum ^ (sum >> 32)).to_le_bytes();
    [a, b, c, d]
}

enum Decoded {
    /// A complete frame, and its length in the file.
    Whole(Frame, usize),
    Short,
    Torn,
}

enum Frame {
    Segment(Segment, Author),
    Missing(Stream, u64),
    Start(Position),
}

/// Decodes the frame at the beginning of `bytes`.
fn decode(bytes: &[u8]) -> Decoded {
    let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else { return Decoded::Short };
    let [a, b, c, d, expected @ ..] = *header;
    let Ok(length) = usize::try_from(u32::from_le_bytes([a, b, c, d])) else { return Decoded::Torn };
    if !(META_BYTES..=META_BYTES + SEGMENT_BYTES_MAX).contains(&length) {
        return Decoded::Torn;
    }
    let Some(payload) = rest.get(..length) else { return Decoded::Short };
    if checksum(payload) != expected {
        return Decoded::Torn;
    }
    decode_payload(payload).map_or(Decoded::Torn, |frame| Decoded::Whole(frame, HEADER_BYTES + length))
}

fn decode_payload(payload: &[u8]) -> Option<Frame> {
    let number = |at: usize| {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&payload[at..at + 8]);
        u64::from_le_bytes(bytes)
    };
    let (stream, author) = match payload[0] {
        STDOUT => (Stream::Stdout, Author::Command),
        STDERR => (Stream::Stderr, Author::Command),
        NOTE => (Stream::Stderr, Author::Worker),
        STDOUT_MISSING => return Some(Frame::Missing(Stream::Stdout, number(2))),
        STDERR_MISSING => return Some(Frame::Missing(Stream::Stderr, number(2))),
        START if HEADER_BYTES + payload.len() == START_BYTES => {
            let [stdout, stderr, notes, missing_stdout, missing_stderr] =
                [0, 8, 16, 24, 32].map(|at| number(META_BYTES + at));
            let missing = Offsets { stdout: missing_stdout, stderr: missing_stderr };
            return Some(Frame::Start(Position {
                byte: number(2),
                offsets: Offsets { stdout, stderr },
                notes,
                missing,
            }));
        }
        _ => return None,
    };
    let ending = match payload[1] {
        1 => Ending::Newline,
        2 => Ending::Split,
        3 => Ending::Eof,
        _ => return None,
    };
    let bytes = payload[META_BYTES..].to_vec();
    Some(Frame::Segment(Segment { stream, offset: number(2), at_ms: number(10), ending, bytes }, author))
}

/// Truncates a last frame that a crash left incomplete. Returns the start and end positions of the output that is still
/// in the file.
pub(crate) fn recover(path: &Path) -> io::Result<[Position; 2]> {
    let file = match File::options().read(true).write(true).open(path) {
        // A missing spool file means that there is no output, because the file is created with the first line.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok([Position::default(); 2]),
        file => file?,
    };
    let length = file.metadata()?.len();
    let start = start(&file)?;
    let mut end = start;
    while end.byte < length {
        let chunk = read(&file, end, length)?;
        end = chunk.next;
        if chunk.torn {
            file.set_len(end.byte)?;
            file.sync_all()?;
            break;
        }
    }
    Ok([start, end])
}

/// Returns the position of the oldest output that is still in the file.
fn start(file: &File) -> io::Result<Position> {
    let mut bytes = [0; START_BYTES];
    let filled = read_at(file, &mut bytes, 0)?;
    match decode(&bytes[..filled]) {
        Decoded::Whole(Frame::Start(position), _) => Ok(position),
        _ => Ok(Position::default()),
    }
}

#[cfg(test)]
mod tests;
