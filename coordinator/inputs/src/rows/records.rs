//! Splits the lines of a table into cells, according to RFC 4180.
//!
//! The `csv` crate is not used, because it accepts a quote that is never closed or is closed in the middle of a cell.
//! It then silently reads the following rows as one cell. This module reports an error instead.

use super::error::{RowsError, WHOLE_ROW_BYTES_MAX};
use super::text::{BYTE_ORDER_MARK, Text, utf8};

/// The size limit for a row's text in the file. It equals the limit for the row's JSON, because the JSON is longer than
/// the text unless the table has unnamed columns.
const WRITTEN_BYTES_MAX: usize = WHOLE_ROW_BYTES_MAX;

/// The most cells in a row, which equals a spreadsheet's column limit. Each cell takes memory, even an empty one.
pub(super) const CELLS_MAX: usize = 16_384;

const QUOTE_HINT: &str = "to have a quote in a cell, put the cell in quotes and write the quote twice";

/// A source of lines. The lines include their line endings, because a quoted cell keeps them.
pub(super) trait Lines {
    /// Returns the next line and its number.
    fn next_line(&mut self) -> Result<Option<(u64, String)>, RowsError>;
}

impl Lines for Text<'_> {
    fn next_line(&mut self) -> Result<Option<(u64, String)>, RowsError> {
        let number = self.line();
        let mut line = Vec::new();
        loop {
            let bytes = self.peek()?;
            let end = memchr::memchr2(b'\n', b'\r', bytes);
            let length = bytes.len();
            let taken = end.map_or(length, |end| end + 1);
            line.extend_from_slice(&bytes[..taken]);
            self.consume(taken);
            if line.ends_with(b"\r") && self.peek()?.starts_with(b"\n") {
                line.push(b'\n');
                self.consume(1);
            }
            match (end, length) {
                _ if line.len() > WRITTEN_BYTES_MAX => return Err(RowsError::too_large(number)),
                (None, 0) if line.is_empty() => return Ok(None),
                (None, 1..) => {}
                _ => return Ok(Some((number, utf8(&line, number)?.to_owned()))),
            }
        }
    }
}

/// Lines that were read before.
impl Lines for std::slice::Iter<'_, (u64, String)> {
    fn next_line(&mut self) -> Result<Option<(u64, String)>, RowsError> {
        Ok(self.next().cloned())
    }
}

/// How cells are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) separator: char,
    /// Whether each separator is followed by spaces that do not belong to the next cell.
    pub(super) is_padded: bool,
}

/// The cells of a row, a header or a title.
#[derive(Debug)]
pub(super) struct Record {
    /// The number of the line on which the record begins.
    pub(super) line: u64,
    pub(super) cells: Vec<String>,
    /// Whether any cell is quoted. Programs that write CSV use quotes to distinguish an empty cell from a blank line.
    pub(super) has_quotes: bool,
}

impl Record {
    /// The number of cells, not counting trailing blank cells. 0 for a blank row.
    pub(super) fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }

    /// The record's cells, trimmed for use as column names.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.cells[..self.width()].iter().map(|cell| cell.trim_start_matches('\u{feff}').trim())
    }
}

impl Dialect {
    pub(super) fn next_record(self, lines: &mut impl Lines) -> Result<Option<Record>, RowsError> {
        let Some((first_line, mut line)) = lines.next_line()? else { return Ok(None) };
        // Each of several concatenated files may begin with a byte order mark. Skip it only before a quote, because
        // elsewhere it may belong to a cell's text.
        let mut at = if line.starts_with("\u{feff}\"") { BYTE_ORDER_MARK.len() } else { 0 };
        let mut has_quotes = false;
        let mut cells = Vec::new();
        let mut bytes = line.len();
        while cells.len() <= CELLS_MAX {
            if self.is_padded {
                at = line.len() - line[at..].trim_start_matches(' ').len();
            }
            let mut cell = String::new();
            if line[at..].starts_with('"') {
                at += 1;
                has_quotes = true;
                while !unquote(&line, &mut at, &mut cell) {
                    let unclosed = || RowsError::at(first_line, format!("a quote is never closed; {QUOTE_HINT}"));
                    line = lines.next_line()?.ok_or_else(unclosed)?.1;
                    at = 0;
                    bytes += line.len();
                    if bytes > WRITTEN_BYTES_MAX {
                        let reason =
                            format!("a quote is not closed within {WHOLE_ROW_BYTES_MAX} bytes, the limit of a row");
                        return Err(RowsError::at(first_line, reason));
                    }
                }
                at = line.len() - line[at..].trim_start_matches(' ').len();
            } else {
                let end = line[at..].find(self.separator).map_or(without_end(&line).len(), |length| at + length);
                cell.push_str(&line[at..end]);
                at = end;
            }
            cells.push(cell);
            match line[at..].chars().next() {
                None | Some('\n' | '\r') => return Ok(Some(Record { line: first_line, cells, has_quotes })),
                Some(next) if next == self.separator => at += next.len_utf8(),
                Some(_) => {
                    let reason = format!("cell {} goes on after its closing quote; {QUOTE_HINT}", cells.len());
                    return Err(RowsError::at(first_line, reason));
                }
            }
        }
        Err(RowsError::at(first_line, format!("the row has more than {CELLS_MAX} cells")))
    }
}

pub(super) fn without_end(line: &str) -> &str {
    line.trim_end_matches(['\n', '\r'])
}

/// Appends the text after `at` to a quoted cell. Returns `false` if the cell continues on the next line.
fn unquote(line: &str, at: &mut usize, cell: &mut String) -> bool {
    while let Some((text, rest)) = line[*at..].split_once('"') {
        cell.push_str(text);
        *at += text.len() + 1;
        if !rest.starts_with('"') {
            return true;
        }
        cell.push('"');
        *at += 1;
    }
    cell.push_str(&line[*at..]);
    false
}
