//! A data file as a stream of UTF-8, whatever its compression and encoding.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::rc::Rc;

use flate2::read::MultiGzDecoder;
use longshore_protocol::encoding::SAVE_AS_UTF8;

use super::error::RowsError;
use super::room::Room;

/// How much is read at a time. The format is detected from the first piece.
const PIECE_BYTES: u64 = 256 * 1024;

/// The highest accepted compression ratio. For comparison, rows that differ only in a counter compress about 300:1, and
/// a single repeated byte compresses 1000:1.
const EXPANSION_MAX: u64 = 500;

/// Up to this decompressed size, any compression ratio is accepted.
const EXPANDED_BYTES_FREE: u64 = 16 << 20;

pub(super) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The text of a file. Lines end with `\n`, `\r\n` or `\r`. The caller must validate the bytes that it consumes with
/// [`utf8`].
pub(super) struct Text<'a> {
    decoded: Box<dyn Read + 'a>,
    room: Room<'a>,
    source: Rc<SourceState>,
    decoded_bytes: u64,
    piece: Vec<u8>,
    /// How much of `piece` was consumed.
    at: usize,
    /// The read error that followed `piece`. It is reported, with the line number, when the reader reaches that point.
    error: Option<io::Error>,
    /// The last byte that was consumed is `\r`.
    after_return: bool,
    line: u64,
}

impl<'a> Text<'a> {
    pub(super) fn open(file: impl Read + 'a, room: Room<'a>) -> Result<Self, RowsError> {
        let source = Rc::new(SourceState::default());
        let decoded = decompressed(Source { file, state: Rc::clone(&source) }).and_then(decoded);
        let decoded = decoded.map_err(|error| source.blame(error, None))?;
        let piece = Vec::new();
        let mut text =
            Self { decoded, room, source, decoded_bytes: 0, piece, at: 0, error: None, after_return: false, line: 1 };
        while text.peek()?.starts_with(BYTE_ORDER_MARK) {
            text.consume(BYTE_ORDER_MARK.len());
        }
        Ok(text)
    }

    /// Returns all of a small file, or the first piece of a large file. Call this before consuming anything.
    pub(super) fn beginning(&self) -> &[u8] {
        &self.piece[self.at..]
    }

    /// The number of the line that contains the next byte.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Returns the next bytes without consuming them. The slice is empty at the end of the file.
    pub(super) fn peek(&mut self) -> Result<&[u8], RowsError> {
        while self.at == self.piece.len() && self.read_piece()? {}
        Ok(&self.piece[self.at..])
    }

    pub(super) fn consume(&mut self, bytes: usize) {
        let consumed = &self.piece[self.at..self.at + bytes];
        self.line += line_ends(consumed) - u64::from(self.after_return && consumed.starts_with(b"\n"));
        self.after_return = consumed.last().map_or(self.after_return, |last| *last == b'\r');
        self.at += bytes;
    }

    /// Reads the next piece. Returns `false` at the end of the file.
    fn read_piece(&mut self) -> Result<bool, RowsError> {
        if let Some(error) = self.error.take() {
            return Err(self.source.blame(error, Some(self.line)));
        }
        self.piece.clear();
        self.at = 0;
        self.error = self.decoded.by_ref().take(PIECE_BYTES).read_to_end(&mut self.piece).err();
        let bytes = self.piece.len() as u64;
        self.decoded_bytes += bytes;
        if self.decoded_bytes > EXPANDED_BYTES_FREE.max(self.source.bytes.get().saturating_mul(EXPANSION_MAX)) {
            let reason = format!("it expands to more than {EXPANSION_MAX} times its size; if that is meant, unpack it");
            return Err(RowsError::at(self.line, reason));
        }
        self.room.take(bytes, self.decoded_bytes).map_err(|reason| RowsError::at(self.line, reason))?;
        Ok(bytes > 0 || self.error.is_some())
    }
}

fn line_ends(bytes: &[u8]) -> u64 {
    memchr::memchr2_iter(b'\n', b'\r', bytes).filter(|at| !bytes[*at..].starts_with(b"\r\n")).count() as u64
}

/// Checks that `bytes`, which begin in `line`, are UTF-8. Legacy code pages are refused, because the bytes do not
/// identify the code page.
pub(super) fn utf8(bytes: &[u8], line: u64) -> Result<&str, RowsError> {
    str::from_utf8(bytes).map_err(|error| {
        let (valid, rest) = bytes.split_at(error.valid_up_to());
        let line = line + line_ends(valid);
        RowsError::at(line, format!("it is not UTF-8 text (byte 0x{:02X}); {SAVE_AS_UTF8}", rest[0]))
    })
}

/// The raw file from which the decoders read.
struct Source<R> {
    file: R,
    state: Rc<SourceState>,
}

#[derive(Default)]
struct SourceState {
    bytes: Cell<u64>,
    /// Whether reading the file itself failed. The decoders do not distinguish such errors from their own.
    has_failed: Cell<bool>,
}

impl SourceState {
    fn blame(&self, error: io::Error, line: Option<u64>) -> RowsError {
        match error.kind() {
            _ if self.has_failed.get() => RowsError::Read(error),
            io::ErrorKind::InvalidData => RowsError::Refused { line, reason: error.to_string() },
            _ => RowsError::Refused { line, reason: format!("its gzip is damaged or cut off: {error}") },
        }
    }
}

impl<R: Read> Read for Source<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer);
        match &read {
            Ok(bytes) => self.state.bytes.set(self.state.bytes.get() + *bytes as u64),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => self.state.has_failed.set(true),
        }
        read
    }
}

/// Returns a stream's first bytes, and a reader that still yields the whole stream.
pub(super) fn with_magic(mut bytes: impl Read) -> io::Result<(Vec<u8>, impl Read)> {
    let mut magic = Vec::new();
    bytes.by_ref().take(8).read_to_end(&mut magic)?;
    Ok((magic.clone(), Cursor::new(magic).chain(bytes)))
}

fn decompressed<'a>(file: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let (magic, file) = with_magic(file)?;
    Ok(if magic.starts_with(&[0x1f, 0x8b]) { Box::new(MultiGzDecoder::new(file)) } else { Box::new(file) })
}

/// Detects UTF-16 as [`longshore_protocol::encoding::decode`] does, but without holding the whole file in memory.
fn decoded<'a>(bytes: Box<dyn Read + 'a>) -> io::Result<Box<dyn Read + 'a>> {
    let (magic, bytes) = with_magic(bytes)?;
    let other = |kind: &str| {
        Err(invalid(&format!("it is {kind}; save it as Parquet, or as JSON lines or CSV, plain or with gzip")))
    };
    let to_u16: fn([u8; 2]) -> u16 = match magic[..] {
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => return other("a spreadsheet or a zip file"),
        [b'P', b'A', b'R', b'1', 0x15, ..] => return Err(invalid("it is a gzipped Parquet file; unpack it")),
        [b'A', b'R', b'R', b'O', b'W', b'1', 0, ..] | [0xff, 0xff, 0xff, 0xff, ..] => return other("an Arrow file"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0xfd, b'7', b'z', b'X', b'Z', ..] | [b'B', b'Z', b'h', _, b'1', b'A', ..] => {
            return other("compressed with zstd, xz or bzip2");
        }
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err(invalid(&format!("it is UTF-32; {SAVE_AS_UTF8}")));
        }
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => u16::from_be_bytes,
        _ => return Ok(Box::new(bytes)),
    };
    Ok(Box::new(Utf16 { bytes: BufReader::new(bytes), to_u16, rest: Vec::new() }))
}

fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Converts UTF-16 to UTF-8 one character at a time, so that the reader gets all text before an error.
struct Utf16<R> {
    bytes: BufReader<R>,
    to_u16: fn([u8; 2]) -> u16,
    /// The unread UTF-8 bytes of the current character.
    rest: Vec<u8>,
}

impl<R: Read> Utf16<R> {
    fn next_char(&mut self) -> io::Result<char> {
        let wrong = || invalid(&format!("the file begins as UTF-16 text, but this is not UTF-16; {SAVE_AS_UTF8}"));
        let mut next_unit = || {
            let mut pair = [0; 2];
            for byte in &mut pair {
                *byte = *self.bytes.fill_buf()?.first().ok_or_else(wrong)?;
                self.bytes.consume(1);
            }
            io::Result::Ok((self.to_u16)(pair))
        };
        let first = next_unit()?;
        let second = (0xd800..0xdc00).contains(&first).then(next_unit).transpose()?;
        char::decode_utf16([first].into_iter().chain(second)).next().and_then(Result::ok).ok_or_else(wrong)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() && !self.bytes.fill_buf()?.is_empty() {
            let next = self.next_char()?;
            self.rest.extend(next.encode_utf8(&mut [0; 4]).as_bytes());
        }
        let bytes = self.rest.as_slice().read(buffer)?;
        self.rest.drain(..bytes);
        Ok(bytes)
    }
}
