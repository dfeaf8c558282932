//! CSV and TSV: each row becomes an object of texts under the names of the header.

use std::collections::{BTreeSet, VecDeque};

use super::error::{RowsError, listed};
use super::layout::{self, Layout};
use super::records::{Lines, Record};
use super::text::Text;
use super::writer::Writer;

/// The layout is found in so many lines, or in fewer that have so many bytes. A cell may have many lines.
const SAMPLE_LINES: usize = 2000;
const SAMPLE_BYTES: usize = 1 << 20;

pub(super) fn read(text: &mut Text<'_>, extension: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let (mut sample, mut bytes) = (Vec::new(), 0);
    while sample.len() < SAMPLE_LINES
        && bytes < SAMPLE_BYTES
        && let Some((number, line)) = text.next_line()?
    {
        // Blank lines at the top must not be all that is looked at.
        if !sample.is_empty() || !line.trim().is_empty() {
            bytes += line.len();
            sample.push((number, line));
        }
    }
    let wanted: Vec<&str> = writer.wanted().collect();
    let Some(Layout { dialect, header_line }) = layout::find(&sample, extension, &wanted)? else {
        let reason = "no header stands in the lines above";
        return text.next_line()?.map_or(Ok(()), |(line, _)| Err(RowsError::at(line, reason)));
    };
    sample.retain(|(number, _)| *number >= header_line);
    let mut lines = Rest { sample: sample.into(), text };
    let Some(header) = dialect.next_record(&mut lines)? else { return Ok(()) };
    let columns = Columns::of(&header, &wanted)?;
    let (mut last, mut count) = (None, 0);
    while let Some(record) = dialect.next_record(&mut lines)? {
        if record.width() > 0 {
            writer.add(record.line, &columns.object(&record)?)?;
            count += 1;
            if let Some(first) = last.as_ref().filter(|first| count == 2 && has_units(first, &record)) {
                let reason = "this looks like a row of units; remove it, or if it is a row, move it down";
                return Err(RowsError::at(first.line, reason));
            }
            last = Some(record);
        }
    }
    match last.filter(|last| count > 1 && has_totals(last)) {
        Some(last) => {
            Err(RowsError::at(last.line, "this looks like a row of totals; remove it, or if it is a row, move it up"))
        }
        None => Ok(()),
    }
}

/// Whether the first row begins later than the second, and has words where that has numbers.
fn has_units(first: &Record, second: &Record) -> bool {
    let start = |record: &Record| record.names().position(|cell| !cell.is_empty());
    let is_unit = |(own, below): (&str, &str)| !own.is_empty() && !is_amount(own) && is_amount(below);
    start(first) > start(second) && first.names().zip(second.names()).any(is_unit)
}

/// Whether a row is the word for a total, and numbers.
fn has_totals(record: &Record) -> bool {
    let mut filled = record.names().filter(|cell| !cell.is_empty());
    let label = filled.next().unwrap_or_default().trim_end_matches(':').to_lowercase();
    record.cells.len() > 1 && matches!(&*label, "total" | "totals" | "grand total") && filled.all(is_amount)
}

/// A number as spreadsheets show it in any country.
fn is_amount(cell: &str) -> bool {
    cell.contains(|c: char| c.is_ascii_digit()) && !cell.contains(char::is_alphabetic)
}

/// The lines from the header on.
struct Rest<'t, 'a> {
    sample: VecDeque<(u64, String)>,
    text: &'t mut Text<'a>,
}

impl Lines for Rest<'_, '_> {
    fn next_line(&mut self) -> Result<Option<(u64, String)>, RowsError> {
        self.sample.pop_front().map_or_else(|| self.text.next_line(), |line| Ok(Some(line)))
    }
}

struct Columns<'a> {
    /// Up to the last one that has a name.
    names: Vec<&'a str>,
}

impl<'a> Columns<'a> {
    fn of(header: &'a Record, wanted: &[&str]) -> Result<Self, RowsError> {
        let (names, mut seen) = (header.names().collect::<Vec<_>>(), BTreeSet::new());
        let all = listed(names.iter().copied());
        let reason = if names.iter().any(|name| name.contains('\0')) {
            "this is no text".to_owned()
        } else if let Some(twice) = names.iter().find(|name| !name.is_empty() && !seen.insert(**name)) {
            format!("two columns are called {}", listed([*twice]))
        } else if let Some(missing) = wanted.iter().find(|name| !names.contains(name)) {
            format!("the header has no column `{missing}`, only {all}")
        } else {
            return Ok(Self { names });
        };
        Err(RowsError::at(header.line, reason))
    }

    fn object(&self, record: &Record) -> Result<String, RowsError> {
        let (cells, columns) = (&record.cells, self.names.len());
        let wrong = |reason: String| Err(RowsError::at(record.line, reason));
        if record.width() > columns {
            let hint = "put a cell in quotes if it contains the separator";
            return wrong(format!("the row has {} cells, and the header only {columns}; {hint}", record.width()));
        }
        // It may be cut off, a footnote, or the rest of a cell whose line break is not in quotes.
        if cells.len() < columns {
            return wrong(format!("the row has only {} of the header's {columns} cells", cells.len()));
        }
        if columns > 1 && record.names().eq(self.names.iter().copied()) {
            return wrong("the header stands here again; remove it".to_owned());
        }
        let mut object = serde_json::Map::new();
        for (at, (name, cell)) in self.names.iter().zip(cells).enumerate() {
            match (name.is_empty(), at) {
                (true, _) if cell.trim().is_empty() => {}
                // pandas and R write their index without a name.
                (false, _) | (true, 0) => drop(object.insert((*name).to_owned(), cell.as_str().into())),
                (true, _) => return wrong(format!("cell {} is in a column that has no name", at + 1)),
            }
        }
        Ok(serde_json::Value::Object(object).to_string())
    }
}
