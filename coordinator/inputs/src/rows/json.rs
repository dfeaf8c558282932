//! Reads rows from JSON objects, which either follow each other in the file or are in a JSON list. An object may span
//! any number of lines.

use super::error::{DEPTH_MAX, RowsError, WHOLE_ROW_BYTES_MAX, listed};
use super::text::{BYTE_ORDER_MARK, Text, utf8};
use super::writer::Writer;
use super::{document, json_text};

pub(super) const EXTENSIONS: [&str; 3] = ["json", "jsonl", "ndjson"];

/// The largest object in a file, including whitespace. The object is a row or a whole [`document`].
const WRITTEN_BYTES_MAX: usize = 4 * WHOLE_ROW_BYTES_MAX;

/// Whether a file is JSON. The first character is not enough, because a table's title may begin with a bracket too.
pub(super) fn is_json(beginning: &[u8], extension: &str) -> bool {
    let mut signs = beginning.iter().filter(|byte| !byte.is_ascii_whitespace());
    match (signs.next(), signs.next()) {
        (Some(b'{'), Some(b'"' | b'}')) | (Some(b'['), Some(b'{' | b']')) => true,
        (Some(b'{' | b'['), _) => !matches!(extension, "csv" | "tsv" | "tab"),
        _ => EXTENSIONS.contains(&extension),
    }
}

pub(super) fn read(text: &mut Text<'_>, extension: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let mut objects = Objects { text, written: Vec::new() };
    let must_be_document = writer.for_each().layout.entries.is_some();
    let mut is_first = true;
    // Keep reading after the end of a list, because a file that was concatenated from several files contains several
    // lists.
    while let Some(sign) = objects.next_sign()? {
        if must_be_document && !(is_first && sign == b'{') {
            return Err(RowsError::at(objects.text.line(), "with `entries`, the file must be one JSON object"));
        }
        if sign == b'[' {
            objects.list(writer)?;
        } else {
            let (line, row) = objects.object()?;
            if is_first && objects.next_sign()?.is_none() {
                drop(objects);
                return document::read(line, &row, extension, writer);
            }
            writer.add(line, &row)?;
        }
        is_first = false;
    }
    Ok(())
}

struct Objects<'t, 'a> {
    text: &'t mut Text<'a>,
    /// The current object.
    written: Vec<u8>,
}

impl Objects<'_, '_> {
    /// Returns the next byte after any whitespace and any byte order marks of concatenated files.
    fn next_sign(&mut self) -> Result<Option<u8>, RowsError> {
        loop {
            let bytes = self.text.peek()?;
            let is_skipped = |byte: &&u8| byte.is_ascii_whitespace() || BYTE_ORDER_MARK.contains(byte);
            match bytes.iter().take_while(is_skipped).count() {
                0 => return Ok(bytes.first().copied()),
                skipped => self.text.consume(skipped),
            }
        }
    }

    fn list(&mut self, writer: &mut Writer<'_>) -> Result<(), RowsError> {
        let first_line = self.text.line();
        let mut needs_comma = false;
        self.text.consume(1);
        loop {
            match self.next_sign()? {
                None => return Err(RowsError::at(first_line, "the list is never closed: is the file cut off?")),
                Some(b']') => break,
                Some(b',') if needs_comma => self.text.consume(1),
                Some(_) if needs_comma => return Err(RowsError::at(self.text.line(), "`,` or `]` must follow a row")),
                Some(_) => self.object().and_then(|(line, row)| writer.add(line, &row))?,
            }
            needs_comma = !needs_comma;
        }
        self.text.consume(1);
        Ok(())
    }

    /// Returns the number of the line on which the next object begins, and the object without whitespace. Its strings
    /// and numbers keep their original spelling.
    fn object(&mut self) -> Result<(u64, String), RowsError> {
        let line = self.text.line();
        if self.next_sign()? != Some(b'{') {
            let found = self.text.peek()?.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
            let found = listed([&*String::from_utf8_lossy(found)]);
            return Err(RowsError::at(
                line,
                format!("a row must be a JSON object, such as {{\"id\": 1}}, not {found}"),
            ));
        }
        self.take_object(line)?;
        match json_text::check(&self.written) {
            Ok(()) => Ok((line, json_text::stored(utf8(&self.written, line)?))),
            Err(error) if error.is_eof() => Err(RowsError::at(line, "the row is never closed: is the file cut off?")),
            Err(error) => Err(invalid(line, &error)),
        }
    }

    /// Reads up to the object's closing brace. If reading stops early, the JSON parser reports the reason later.
    fn take_object(&mut self, line: u64) -> Result<(), RowsError> {
        self.written.clear();
        let mut nesting = Nesting::default();
        while self.written.len() <= WRITTEN_BYTES_MAX {
            let bytes = self.text.peek()?;
            let end = nesting.find_end(bytes);
            let taken = end.map_or(bytes.len(), |end| end + 1);
            self.written.extend_from_slice(&bytes[..taken]);
            self.text.consume(taken);
            if end.is_some() || taken == 0 {
                break;
            }
        }
        if self.written.len() > WRITTEN_BYTES_MAX {
            let hint = "if it holds all rows, save them as JSON lines or Parquet; otherwise a `}` may be missing";
            return Err(RowsError::at(
                line,
                format!("the object has more than {} MiB; {hint}", WRITTEN_BYTES_MAX >> 20),
            ));
        }
        // Report excessive nesting only if the JSON is valid so far. A missing closing brace also makes the following
        // rows look deeply nested.
        if nesting.depth > DEPTH_MAX && json_text::check(&self.written).is_err_and(|error| error.is_eof()) {
            return Err(RowsError::at(line, format!("the row is nested more than {DEPTH_MAX} levels deep")));
        }
        Ok(())
    }
}

fn invalid(first_line: u64, error: &serde_json::Error) -> RowsError {
    let message = error.to_string();
    let what = message.rsplit_once(" at line ").map_or(&*message, |(what, _)| what);
    let place = match (error.line() as u64, error.column()) {
        (1, column) => format!("at byte {column} of the row"),
        // The parser reports an unexpected line break at the start of line 2, but the break is at the end of the row's
        // first line.
        (2, 0) => "at the end of the line".to_owned(),
        (line, _) => format!("in line {}", first_line + line - 1),
    };
    RowsError::at(first_line, format!("the row is not valid JSON: {what} {place}"))
}

/// Tracks the open quotes and brackets of a JSON object that is read in several pieces.
#[derive(Default)]
struct Nesting {
    depth: usize,
    is_in_text: bool,
    is_escaped: bool,
}

impl Nesting {
    /// Returns the index of the object's closing brace, or of the first byte that shows that the object is invalid.
    fn find_end(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        while at < bytes.len() {
            if self.is_in_text && !self.is_escaped {
                at += memchr::memchr3(b'"', b'\\', b'\n', &bytes[at..])?;
            }
            match bytes[at] {
                _ if self.is_escaped => self.is_escaped = false,
                b'"' => self.is_in_text = !self.is_in_text,
                b'\\' => self.is_escaped = self.is_in_text,
                b'\n' if self.is_in_text => return Some(at),
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => self.depth -= 1,
                _ => {}
            }
            if self.depth == 0 || self.depth > DEPTH_MAX {
                return Some(at);
            }
            at += 1;
        }
        None
    }
}
