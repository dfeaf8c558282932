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
    while let Some(record) = dialect.next_record(&mut lines)? {
        if record.width() > 0 {
            writer.add(record.line, &columns.object(&record)?)?;
        }
    }
    Ok(())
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
