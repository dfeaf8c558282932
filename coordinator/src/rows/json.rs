//! JSON objects, one after the other or in a list. An object may have any number of lines.

use indexmap::IndexMap;
use longshore_protocol::features::ROW_BYTES_MAX;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::error::{RowsError, listed};
use super::text::{BYTE_ORDER_MARK, Text, utf8};
use super::writer::Writer;

/// A row as it is written, with its indentation.
const WRITTEN_BYTES_MAX: usize = 8 * ROW_BYTES_MAX;

/// Parsers of JSON recurse. Ours stops at 128 levels, and a result has some around its row.
const DEPTH_MAX: usize = 100;

/// A table's title may begin with a bracket too.
pub(super) fn is_json(beginning: &[u8], extension: &str) -> bool {
    let mut signs = beginning.iter().filter(|byte| !byte.is_ascii_whitespace());
    match (signs.next(), signs.next()) {
        (Some(b'{'), Some(b'"' | b'}')) | (Some(b'['), Some(b'{' | b']')) => true,
        (Some(b'{' | b'['), _) => !matches!(extension, "csv" | "tsv" | "tab"),
        _ => matches!(extension, "json" | "jsonl" | "ndjson"),
    }
}

pub(super) fn read(text: &mut Text<'_>, extension: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let mut objects = Objects { text, written: Vec::new() };
    let mut is_first = true;
    // Files that were joined have several lists.
    while let Some(sign) = objects.next_sign()? {
        if sign == b'[' {
            objects.list(writer)?;
        } else {
            let (line, row) = objects.object()?;
            if is_first && extension == "json" && objects.next_sign()?.is_none() {
                check_is_row(line, &row)?;
            }
            writer.add(line, &row)?;
        }
        is_first = false;
    }
    Ok(())
}

/// A document such as `{"data": [ROW, …]}` would run as one row, and pass.
fn check_is_row(line: u64, object: &str) -> Result<(), RowsError> {
    let fields: IndexMap<String, &RawValue> = serde_json::from_str(object).unwrap_or_default();
    let Some((name, _)) = fields.iter().find(|(_, value)| value.get().starts_with(['[', '{'])) else { return Ok(()) };
    let name = listed([name.as_str()]);
    let hint = format!("if the rows are under {name}, save only those; if this is the one row, put it in `[` and `]`");
    Err(RowsError::at(line, format!("the file is one object, not a list of rows; {hint}")))
}

struct Objects<'t, 'a> {
    text: &'t mut Text<'a>,
    /// The current object.
    written: Vec<u8>,
}

impl Objects<'_, '_> {
    /// Skips spaces, and the marks of files that were appended.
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
        let (first_line, mut needs_comma) = (self.text.line(), false);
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

    /// The next object without spaces, and its first line. Its texts and numbers stay as they are written.
    fn object(&mut self) -> Result<(u64, String), RowsError> {
        let line = self.text.line();
        if self.next_sign()? != Some(b'{') {
            let found = self.text.peek()?.split(|byte| *byte == b'\n').next().unwrap_or_default();
            let found = listed([&*String::from_utf8_lossy(found)]);
            return Err(RowsError::at(
                line,
                format!("a row must be a JSON object, such as {{\"id\": 1}}, not {found}"),
            ));
        }
        self.take_object(line)?;
        match serde_json::from_slice::<IgnoredAny>(&self.written) {
            Ok(_) => Ok((line, without_spaces(utf8(&self.written, line)?))),
            Err(error) if error.is_eof() && self.written.len() > WRITTEN_BYTES_MAX => Err(RowsError::too_large(line)),
            Err(error) if error.is_eof() => Err(RowsError::at(line, "the row is never closed: is the file cut off?")),
            Err(error) => Err(invalid(line, &error)),
        }
    }

    /// Takes the bytes up to the closing brace. If it stops before, the parser says why.
    fn take_object(&mut self, line: u64) -> Result<(), RowsError> {
        self.written.clear();
        let (mut depth, mut quotes) = (0_usize, Quotes::default());
        while self.written.len() <= WRITTEN_BYTES_MAX {
            let bytes = self.text.peek()?;
            let end = bytes.iter().position(|&byte| {
                match byte {
                    _ if quotes.is_text(byte) => return byte == b'\n',
                    b'{' | b'[' => depth += 1,
                    b'}' | b']' => depth -= 1,
                    _ => {}
                }
                depth == 0 || depth > DEPTH_MAX
            });
            let taken = end.map_or(bytes.len(), |end| end + 1);
            self.written.extend_from_slice(&bytes[..taken]);
            self.text.consume(taken);
            if end.is_some() || taken == 0 {
                break;
            }
        }
        // After a missing brace, the rows that follow look nested too.
        if depth > DEPTH_MAX && serde_json::from_slice::<IgnoredAny>(&self.written).is_err_and(|error| error.is_eof()) {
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
        // The parser counts a line break that it did not expect as the beginning of the next line.
        (2, 0) => "at the end of the line".to_owned(),
        (line, _) => format!("in line {}", first_line + line - 1),
    };
    RowsError::at(first_line, format!("the row is not valid JSON: {what} {place}"))
}

/// Follows the quotes of JSON.
#[derive(Default)]
struct Quotes {
    is_open: bool,
    is_escaped: bool,
}

impl Quotes {
    /// Whether the next byte belongs to a text.
    fn is_text(&mut self, byte: u8) -> bool {
        let was_open = self.is_open;
        self.is_open ^= byte == b'"' && !self.is_escaped;
        self.is_escaped = was_open && byte == b'\\' && !self.is_escaped;
        was_open || self.is_open
    }
}

/// A row is one line, and has the same cache key however its file is indented.
fn without_spaces(json: &str) -> String {
    let (mut kept, mut from, mut quotes) = (String::with_capacity(json.len()), 0, Quotes::default());
    for (at, byte) in json.bytes().enumerate() {
        if !quotes.is_text(byte) && byte.is_ascii_whitespace() {
            kept.push_str(&json[from..at]);
            from = at + 1;
        }
    }
    kept + &json[from..]
}
