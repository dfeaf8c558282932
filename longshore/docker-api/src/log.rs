//! The output of a container's program, in a temporary file. A sandbox itself keeps only the end.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use jiff::Timestamp;
use longshore_protocol::process::blocking;
use longshore_supervisor::calls::{self, Kind};

/// Each piece is stored as the time of its arrival in microseconds, followed by a frame.
const HEADER_BYTES: usize = 8 + 5;

/// Docker's log drivers split longer lines too.
const LINE_BYTES_MAX: usize = 16 * 1024;

pub(crate) struct Log(Arc<File>);

pub(crate) struct Piece {
    pub(crate) kind: Kind,
    pub(crate) time: Timestamp,
    pub(crate) bytes: Vec<u8>,
}

/// Splits and joins pieces, so that each is one line. It holds the unfinished lines of stdout and stderr.
#[derive(Default)]
pub(crate) struct Lines([Option<Piece>; 2]);

impl Log {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(Arc::new(tempfile::tempfile()?)))
    }

    /// Writes a piece at the end of the log, and returns the new end.
    pub(crate) async fn write(&self, end: u64, kind: Kind, bytes: &[u8]) -> io::Result<u64> {
        let mut stored = Timestamp::now().as_microsecond().to_le_bytes().to_vec();
        calls::frame(kind, bytes, &mut stored);
        let file = Arc::clone(&self.0);
        blocking(move || file.write_all_at(&stored, end).map(|()| end + stored.len() as u64)).await
    }

    /// Reads a piece, and returns where the next one begins.
    pub(crate) async fn read(&self, at: u64) -> io::Result<(Piece, u64)> {
        let file = Arc::clone(&self.0);
        blocking(move || {
            let mut header = [0; HEADER_BYTES];
            file.read_exact_at(&mut header, at)?;
            let [time @ .., _, _, _, _, _] = header;
            let [_, _, _, _, _, _, _, _, frame @ ..] = header;
            let (kind, length) = calls::header(frame)?;
            let mut bytes = vec![0; length];
            file.read_exact_at(&mut bytes, at + HEADER_BYTES as u64)?;
            let time = Timestamp::from_microsecond(i64::from_le_bytes(time)).unwrap_or_default();
            Ok((Piece { kind, time, bytes }, at + (HEADER_BYTES + length) as u64))
        })
        .await
    }
}

impl Lines {
    /// Returns the lines that a piece completes.
    pub(crate) fn push(&mut self, piece: &Piece) -> Vec<Piece> {
        let open = &mut self.0[usize::from(piece.kind == Kind::Stderr)];
        let complete = piece.bytes.split_inclusive(|byte| *byte == b'\n').filter_map(|part| {
            open.get_or_insert(Piece { bytes: Vec::new(), ..*piece }).bytes.extend(part);
            open.take_if(|line| part.ends_with(b"\n") || line.bytes.len() >= LINE_BYTES_MAX)
        });
        complete.collect()
    }

    pub(crate) fn finish(&mut self) -> Vec<Piece> {
        self.0.iter_mut().filter_map(Option::take).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(lines: &mut Lines, kind: Kind, text: &str) -> Vec<String> {
        texts(lines.push(&Piece { kind, time: Timestamp::UNIX_EPOCH, bytes: text.into() }))
    }

    fn texts(pieces: Vec<Piece>) -> Vec<String> {
        pieces.into_iter().map(|piece| String::from_utf8(piece.bytes).unwrap()).collect()
    }

    #[test]
    fn each_stream_has_its_own_unfinished_line() {
        let mut lines = Lines::default();
        assert_eq!(push(&mut lines, Kind::Data, "a\nb"), ["a\n"]);
        assert_eq!(push(&mut lines, Kind::Stderr, "x\ny"), ["x\n"]);
        assert_eq!(push(&mut lines, Kind::Data, "c\nd\ne"), ["bc\n", "d\n"]);
        assert_eq!(texts(lines.finish()), ["e", "y"]);
    }

    #[test]
    fn a_line_ends_at_sixteen_kibibytes() {
        let mut lines = Lines::default();
        assert!(push(&mut lines, Kind::Data, &"a".repeat(16_383)).is_empty());
        assert_eq!(push(&mut lines, Kind::Data, "a"), ["a".repeat(16_384)]);
    }
}
