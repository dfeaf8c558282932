//! Cuts a stream into lines.
//!
//! There is one [`LineSplitter`] per stream. It returns segments that consist of whole lines. The lines depend only on
//! the stream's bytes, not on how the Engine cut them into pieces; joined, they are exactly the stream (P14).

use longshore_protocol::output::{Ending, LINE_BYTES_MAX, Segment, Stream};

/// Cuts one stream into lines.
#[derive(Debug)]
pub struct LineSplitter {
    stream: Stream,
    /// The offset of `partial` in the stream.
    offset: u64,
    /// The unfinished line. INVARIANT between calls: it contains no newline and at most [`LINE_BYTES_MAX`] bytes. A
    /// line of exactly that length is not split yet, because the next byte might be a newline.
    partial: Vec<u8>,
}

impl LineSplitter {
    /// Creates a splitter for the beginning of a stream.
    pub fn new(stream: Stream) -> Self {
        Self::at(stream, 0)
    }

    /// Creates a splitter that starts at `offset`, which may be at the start or in the middle of a line.
    pub fn at(stream: Stream, offset: u64) -> Self {
        Self { stream, offset, partial: Vec::new() }
    }

    /// Takes the stream's next bytes, cut anywhere, and appends the lines that they complete to `out`, in as few
    /// segments as possible. `at_ms` is when they were read, ms since the Unix epoch.
    pub fn push(&mut self, at_ms: u64, mut bytes: &[u8], out: &mut Vec<Segment>) {
        while !bytes.is_empty() {
            // Search only as many bytes as still fit into the current line. Any line that ends within this window is
            // therefore within the length limit.
            let space = LINE_BYTES_MAX + 1 - self.partial.len();
            let window = &bytes[..bytes.len().min(space)];
            let taken = memchr::memrchr(b'\n', window).map_or(window.len(), |newline| newline + 1);
            self.partial.extend_from_slice(&window[..taken]);
            bytes = &bytes[taken..];
            if self.partial.last() == Some(&b'\n') {
                self.emit(at_ms, self.partial.len(), Ending::Newline, out);
            } else if self.partial.len() > LINE_BYTES_MAX {
                self.emit(at_ms, char_boundary(&self.partial, LINE_BYTES_MAX), Ending::Split, out);
            }
        }
    }

    /// Call when the stream has ended. Appends the last line to `out` if that line has no newline.
    pub fn finish(&mut self, at_ms: u64, out: &mut Vec<Segment>) {
        if !self.partial.is_empty() {
            self.emit(at_ms, self.partial.len(), Ending::Eof, out);
        }
    }

    /// The unfinished line so far, without an incomplete UTF-8 character at its end.
    pub fn partial(&self, at_ms: u64) -> Option<Segment> {
        let bytes = &self.partial[..char_boundary(&self.partial, self.partial.len())];
        let run =
            Segment { stream: self.stream, offset: self.offset, at_ms, ending: Ending::Split, bytes: bytes.to_vec() };
        (!bytes.is_empty()).then_some(run)
    }

    /// The offset of the line that has not ended.
    pub fn line_start(&self) -> u64 {
        self.offset
    }

    /// How many bytes of the stream were pushed. At the end of the stream this is the final offset.
    pub fn bytes_read(&self) -> u64 {
        self.offset + self.partial.len() as u64
    }

    /// Moves the first `len` bytes of `partial` to `out` as one segment. The rest begins the next line.
    fn emit(&mut self, at_ms: u64, len: usize, ending: Ending, out: &mut Vec<Segment>) {
        let rest = self.partial.split_off(len);
        let bytes = std::mem::replace(&mut self.partial, rest);
        let run = Segment { stream: self.stream, offset: self.offset, at_ms, ending, bytes };
        self.offset = run.end();
        out.push(run);
    }
}

/// Where to cut a line: at `end`, or up to three bytes earlier so that no UTF-8 character is split. Bytes after `end`
/// are ignored, because how many of them have arrived depends on how the Engine cut the stream.
fn char_boundary(line: &[u8], end: usize) -> usize {
    for back in 1..=3.min(end) {
        let at = end - back;
        let char_len = match line[at] {
            0x80..=0xBF => continue, // inside a character: its first byte is earlier
            0xC0..=0xDF => 2,
            0xE0..=0xEF => 3,
            0xF0..=0xFF => 4,
            _ => 1,
        };
        return if char_len > back { at } else { end };
    }
    end // four continuation bytes in a row are not UTF-8 anyway
}
