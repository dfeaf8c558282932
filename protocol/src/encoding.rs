//! Decodes text files in the encodings that editors write.

use std::path::Path;
use std::{fs, io};

/// Why a file cannot be decoded without guessing.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    /// The file uses a legacy code page, or is not text.
    #[error("line {line} is not UTF-8 text (byte 0x{byte:02X})")]
    NotUtf8 {
        /// The line number, counted from 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// The UTF-16 file was truncated, or data in another encoding was appended.
    #[error("it begins as UTF-16 text, but line {line} is not UTF-16")]
    NotUtf16 {
        /// The line number, counted from 1.
        line: usize,
    },
}

/// The hint for every encoding error. Notepad and other editors offer this encoding under "Save as".
pub const SAVE_AS_UTF8: &str = "save it with the encoding UTF-8";

/// Decodes UTF-8, and UTF-16 as Windows writes it, and removes the byte-order mark.
///
/// Rejects legacy code pages, because the bytes do not reveal which code page was used.
pub fn decode(bytes: Vec<u8>) -> Result<String, EncodingError> {
    let to_u16: Option<fn([u8; 2]) -> u16> = match *bytes {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        // Detect UTF-16 without a byte-order mark by a zero byte in the first character, as YAML does. This works
        // because our files begin with an ASCII character and contain no NUL.
        [first, 0, ..] if first != 0 => Some(u16::from_le_bytes),
        [0, second, ..] if second != 0 => Some(u16::from_be_bytes),
        _ => None,
    };
    let mut text = match to_u16 {
        Some(to_u16) => from_utf16(&bytes, to_u16)?,
        None => String::from_utf8(bytes).map_err(|error| {
            let at = error.utf8_error().valid_up_to();
            let bytes = error.as_bytes();
            EncodingError::NotUtf8 { line: line_of(bytes[..at].iter().filter(|byte| **byte == b'\n')), byte: bytes[at] }
        })?,
    };
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
    Ok(text)
}

/// Like [`decode`], but also normalizes line endings to `\n`, and removes the byte-order marks that concatenating files
/// leaves at the start of a line.
pub fn decode_lines(bytes: Vec<u8>) -> Result<String, EncodingError> {
    Ok(decode(bytes)?.replace("\r\n", "\n").replace('\r', "\n").replace("\n\u{feff}", "\n"))
}

/// Reads a text file. A file that cannot be decoded gives [`io::ErrorKind::InvalidData`].
pub fn read(path: &Path) -> io::Result<String> {
    decode_lines(fs::read(path)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

fn from_utf16(bytes: &[u8], to_u16: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (pairs, rest) = bytes.as_chunks();
    let mut text = String::with_capacity(bytes.len());
    for unit in char::decode_utf16(pairs.iter().map(|pair| to_u16(*pair))) {
        match unit {
            Ok(c) => text.push(c),
            Err(_) => return Err(EncodingError::NotUtf16 { line: line_of(text.matches('\n')) }),
        }
    }
    if rest.is_empty() { Ok(text) } else { Err(EncodingError::NotUtf16 { line: line_of(text.matches('\n')) }) }
}

fn line_of(breaks: impl Iterator) -> usize {
    breaks.count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn utf_8_and_utf_16_are_decoded_with_and_without_a_mark() {
        let text = "name: Тесты 🚀\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            utf16(text, u16::to_le_bytes),
            utf16(text, u16::to_be_bytes),
        ] {
            assert_eq!(decode(bytes).unwrap(), text);
        }
        assert_eq!(decode(Vec::new()).unwrap(), "");
    }

    #[test]
    fn lines_end_in_any_way() {
        assert_eq!(decode_lines("a\r\nb\rc\n\u{feff}d\r".into()).unwrap(), "a\nb\nc\nd\n");
    }

    #[test]
    fn an_unknown_encoding_is_refused_with_its_line() {
        // "тест" in Windows-1251.
        let error = decode(b"name: a\n# \xf2\xe5\xf1\xf2\n".to_vec()).unwrap_err();
        assert_eq!(error, EncodingError::NotUtf8 { line: 2, byte: 0xf2 });
        assert_eq!(error.to_string(), "line 2 is not UTF-8 text (byte 0xF2)");
        let mut half = utf16("\u{feff}a\nb", u16::to_le_bytes);
        half.pop();
        assert_eq!(decode(half).unwrap_err(), EncodingError::NotUtf16 { line: 2 });
    }
}
