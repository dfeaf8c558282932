//! The storage format of step output, both in database rows and in chunks (compressed batches of rows). Each segment of
//! output is a line of JSON that describes it, followed by its bytes. So people can read a chunk with `zstdcat`.
//!
//! Long rows are compressed before they are stored, because the database writes everything twice. Concatenated zstd
//! frames form a valid stream, so a chunk is simply the bytes of its rows.

use longshore_protocol::output::{Ending, Segment, Stream, count_lines};
use serde::{Deserialize, Serialize};

/// The smallest database row that is compressed. Shorter rows stay plain text, because a single line would hardly
/// shrink. Adjacent short rows are compressed together when they go into a chunk.
const PACKED_BYTES_MIN: usize = 4 * 1024;

/// The zstd compression level. It compresses about 400 MB/s to a fifth of the size. zstd's default level takes twice as
/// long to save another tenth. Do not use level 4 or above: their algorithms are left out of the build
/// (`.cargo/config.toml`), so zstd would silently use a weaker algorithm.
const LEVEL: i32 = 1;

/// The first bytes of a zstd frame. Text never begins with them.
const FRAME: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Packed output is damaged. The text says how.
#[derive(Debug, thiserror::Error)]
#[error("the store holds a log that cannot be read: {0}")]
pub struct UnreadableLog(pub String);

/// The description of a segment, without its bytes.
#[derive(Serialize, Deserialize)]
struct Head {
    stream: Stream,
    offset: u64,
    at_ms: u64,
    ending: Ending,
    bytes: usize,
}

/// Encodes segments of output for a database row.
pub fn pack(runs: &[Segment]) -> Vec<u8> {
    let mut text = Vec::with_capacity(runs.iter().map(|run| run.bytes.len() + 96).sum());
    for Segment { stream, offset, at_ms, ending, bytes } in runs {
        let head = Head { stream: *stream, offset: *offset, at_ms: *at_ms, ending: *ending, bytes: bytes.len() };
        serde_json::to_writer(&mut text, &head).expect("a Vec takes every write, a head has string keys");
        text.push(b'\n');
        text.extend_from_slice(bytes);
    }
    if text.len() < PACKED_BYTES_MIN {
        return text;
    }
    // Compression fails only for lack of memory, and plain text is just as valid.
    compress(&text).unwrap_or(text)
}

/// Decodes the output of one or several [`pack`] calls.
pub fn unpack(data: &[u8]) -> Result<Vec<Segment>, UnreadableLog> {
    let mut runs = Vec::new();
    each(data, |Head { stream, offset, at_ms, ending, .. }, bytes| {
        runs.push(Segment { stream, offset, at_ms, ending, bytes: bytes.to_vec() });
    })?;
    Ok(runs)
}

/// Counts the lines that [`unpack`] would return.
pub fn count(data: &[u8]) -> Result<u64, UnreadableLog> {
    let mut lines = 0;
    each(data, |head, bytes| lines += count_lines(bytes, head.ending))?;
    Ok(lines)
}

/// Calls `visit` for each segment.
fn each(data: &[u8], mut visit: impl FnMut(Head, &[u8])) -> Result<(), UnreadableLog> {
    let unpacked;
    let mut rest = if is_compressed(data) {
        unpacked = zstd::decode_all(data).map_err(unreadable)?;
        unpacked.as_slice()
    } else {
        data
    };
    while let Some(end) = memchr::memchr(b'\n', rest) {
        let head: Head = serde_json::from_slice(&rest[..end]).map_err(unreadable)?;
        let Some((run, behind)) = rest[end + 1..].split_at_checked(head.bytes) else {
            return Err(unreadable(format!("{} bytes of output are missing", head.bytes)));
        };
        visit(head, run);
        rest = behind;
    }
    if rest.is_empty() { Ok(()) } else { Err(unreadable("it ends within a run")) }
}

/// Combines a log's database rows into one compressed chunk.
#[derive(Debug, Default)]
pub struct Chunk {
    frames: Vec<u8>,
    /// The last rows, if they are not compressed yet.
    text: Vec<u8>,
}

impl Chunk {
    /// Adds a row, compressed or not.
    pub fn push(&mut self, row: &[u8]) -> Result<(), UnreadableLog> {
        if !is_compressed(row) {
            self.text.extend_from_slice(row);
            return Ok(());
        }
        self.compress_text()?;
        self.frames.extend_from_slice(row);
        Ok(())
    }

    /// The compressed chunk.
    pub fn finish(mut self) -> Result<Vec<u8>, UnreadableLog> {
        self.compress_text()?;
        Ok(self.frames)
    }

    fn compress_text(&mut self) -> Result<(), UnreadableLog> {
        if !self.text.is_empty() {
            self.frames.extend(compress(&self.text)?);
            self.text.clear();
        }
        Ok(())
    }
}

fn is_compressed(data: &[u8]) -> bool {
    data.starts_with(&FRAME)
}

fn compress(text: &[u8]) -> Result<Vec<u8>, UnreadableLog> {
    let compressed = zstd::bulk::Compressor::new(LEVEL).and_then(|mut compressor| {
        // The checksum reveals damage on the disk when the chunk is read.
        compressor.include_checksum(true)?;
        compressor.compress(text)
    });
    compressed.map_err(unreadable)
}

fn unreadable(why: impl Into<Box<dyn std::error::Error>>) -> UnreadableLog {
    UnreadableLog(why.into().to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a panic is how a test fails

    use super::*;

    fn run(offset: u64, bytes: &[u8]) -> Segment {
        Segment { stream: Stream::Stderr, offset, at_ms: 5, ending: Ending::Newline, bytes: bytes.to_vec() }
    }

    #[test]
    fn p1_rows_and_chunks_return_every_byte() {
        let long = b"a line of some length\n".repeat(1000);
        let rows = [vec![run(0, b"one\n"), run(4, b"\xff\0{\n\n")], vec![run(9, b"x\n")], vec![run(11, &long)], vec![]];
        let mut chunk = Chunk::default();
        let mut all = Vec::new();
        for row in rows.iter().chain(&rows[..1]) {
            let packed = pack(row);
            assert_eq!(unpack(&packed).unwrap(), *row);
            assert_eq!(count(&packed).unwrap(), row.iter().map(Segment::count).sum::<u64>());
            chunk.push(&packed).unwrap();
            all.extend(row.clone());
        }
        let chunk = chunk.finish().unwrap();
        assert!(chunk.len() < long.len() / 4, "packed: {}", chunk.len());
        assert_eq!(unpack(&chunk).unwrap(), all);
        for at in 0..chunk.len() * 8 {
            let mut damaged = chunk.clone();
            damaged[at / 8] ^= 1 << (at % 8);
            // Some bits only set zstd's window size, so flipping them can be harmless.
            let read = unpack(&damaged);
            assert!(read.as_ref().map_or(true, |read| *read == all), "bit {at}: {read:?}");
        }
    }

    #[test]
    fn p1_damaged_rows_are_rejected() {
        let whole = pack(&[run(0, b"one\ntwo\n")]);
        for cut in 1..whole.len() {
            assert!(unpack(&whole[..cut]).is_err(), "cut at {cut}");
        }
        assert!(unpack(&FRAME).is_err());
        assert!(unpack(b"{}\n").is_err());
    }
}
