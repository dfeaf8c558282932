//! Reads CSV and TSV. Each row becomes a JSON object that maps the header's column names to strings.

use std::collections::{BTreeSet, VecDeque};

use super::error::{RowsError, listed};
use super::layout::{self, Layout};
use super::records::{Dialect, Lines, Record};
use super::text::Text;
use super::writer::Writer;

/// The layout is detected from a sample that ends at this many lines or bytes. One cell may span many lines.
const SAMPLE_LINES: usize = 2000;
const SAMPLE_BYTES: usize = 1 << 20;

pub(super) fn read(text: &mut Text<'_>, extension: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    if !writer.for_each().layout.columns.is_empty() {
        return read_named_columns(text, extension, writer);
    }
    let sample = sample(text, false)?;
    let wanted: Vec<&str> = writer.wanted().collect();
    let Some(Layout { dialect, header_line }) = layout::find(&sample, extension, &wanted)? else {
        let reason = "no header stands in the lines above";
        return text.next_line()?.map_or(Ok(()), |(line, _)| Err(RowsError::at(line, reason)));
    };
    let mut lines = Rest::new(sample, text, header_line);
    let Some(header) = dialect.next_record(&mut lines)? else { return Ok(()) };
    let columns = Columns::of(&header, &wanted)?;
    if wanted.is_empty() {
        writer.check_guessed_header(header.line, &columns.names)?;
        let names = listed(header.names());
        writer.assume(format!(
            "line {header_line} is taken for the header, with the columns {names}; if it is a row, set `columns`"
        ));
    }
    read_below_header(dialect, &mut lines, &columns, writer)
}

fn sample(text: &mut Text<'_>, keeps_blank_top: bool) -> Result<Vec<(u64, String)>, RowsError> {
    let mut sample = Vec::new();
    let mut bytes = 0;
    while sample.len() < SAMPLE_LINES
        && bytes < SAMPLE_BYTES
        && let Some((number, line)) = text.next_line()?
    {
        // Leading blank lines must not fill the sample in which the header is searched.
        if keeps_blank_top || !sample.is_empty() || !line.trim().is_empty() {
            bytes += line.len();
            sample.push((number, line));
        }
    }
    Ok(sample)
}

/// Reads a table whose column names come from the pipeline's `columns`. Every record is a row, except for a first
/// record that repeats those names.
fn read_named_columns(text: &mut Text<'_>, extension: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let header = Record { line: 1, cells: writer.for_each().layout.columns.clone(), has_quotes: false };
    let columns = Columns::of(&header, &writer.wanted().collect::<Vec<_>>())?;
    let sample = sample(text, true)?;
    let Layout { dialect, header_line } = layout::of_columns(&sample, extension, header.cells.len());
    let mut lines = Rest::new(sample, text, header_line);
    let mut is_first = true;
    while let Some(record) = dialect.next_record(&mut lines)? {
        if columns.is_blank_line(&record) {
            continue;
        }
        // An empty first cell matches any column name, because pandas and R write their index column without a name.
        let is_name =
            |(at, (cell, name)): (usize, (&str, &str))| cell.eq_ignore_ascii_case(name) || (at, cell) == (0, "");
        let is_header =
            is_first && record.width() == header.width() && record.names().zip(header.names()).enumerate().all(is_name);
        if !is_header {
            if is_first {
                writer.assume(format!("line {} is taken for a row, as it lacks the names of `columns`", record.line));
            }
            writer.add(record.line, &columns.object(&record)?)?;
        }
        is_first = false;
    }
    Ok(())
}

fn read_below_header(
    dialect: Dialect,
    lines: &mut impl Lines,
    columns: &Columns<'_>,
    writer: &mut Writer<'_>,
) -> Result<(), RowsError> {
    let has_key = writer.for_each().key.is_some();
    let mut last = None;
    let mut count = 0;
    let mut first_skipped = None;
    let mut spaces_line = None;
    while let Some(record) = dialect.next_record(lines)? {
        if columns.is_blank_line(&record) {
            continue;
        }
        if record.width() == 0 {
            // A line of spaces is ambiguous: editors leave such lines behind, but pandas also writes a value of spaces
            // that way.
            let is_spaces = !record.has_quotes && record.cells.len() == 1;
            // Spreadsheets write a line of separators for an unused row.
            let is_unused = !record.has_quotes && record.cells.iter().all(String::is_empty);
            if has_key || is_spaces || is_unused {
                first_skipped.get_or_insert(record.line);
                spaces_line = spaces_line.or((!has_key && !is_unused).then_some(record.line));
                continue;
            }
            if record.cells.len() > 1 {
                writer.assume("a line whose cells are all `\"\"` or spaces is taken for a row");
            }
        }
        if let Some(line) = spaces_line {
            return Err(RowsError::at(line, "the line has only spaces; remove it, or if it is a row, set `columns`"));
        }
        writer.add(record.line, &columns.object(&record)?)?;
        count += 1;
        if let Some(first) = last.as_ref().filter(|first| count == 2 && has_units(first, &record)) {
            let reason = "this looks like a row of units; remove it, or if it is a row, set `columns`";
            return Err(RowsError::at(first.line, reason));
        }
        last = Some(record);
    }
    if let Some(last) = last.filter(|last| count > 1 && has_totals(last)) {
        let reason = "this looks like a row of totals; remove it, or if it is a row, set `columns`";
        return Err(RowsError::at(last.line, reason));
    }
    if let Some(line) = first_skipped {
        writer.assume(format!("empty lines, such as line {line}, are skipped; if they are rows, set `columns`"));
    }
    Ok(())
}

/// Whether the first row looks like units: it starts in a later column than the second row, and has words where the
/// second row has numbers.
fn has_units(first: &Record, second: &Record) -> bool {
    let start = |record: &Record| record.names().position(|cell| !cell.is_empty());
    let is_unit = |(own, below): (&str, &str)| !own.is_empty() && !is_amount(own) && is_amount(below);
    start(first) > start(second) && first.names().zip(second.names()).any(is_unit)
}

/// Whether a row consists of a word such as "total" followed by numbers.
fn has_totals(record: &Record) -> bool {
    let mut filled = record.names().filter(|cell| !cell.is_empty());
    let label = filled.next().unwrap_or_default().trim_end_matches(':').to_lowercase();
    record.cells.len() > 1 && matches!(&*label, "total" | "totals" | "grand total") && filled.all(is_amount)
}

/// Whether a cell looks like a number, as spreadsheets format it in any locale.
fn is_amount(cell: &str) -> bool {
    cell.contains(|c: char| c.is_ascii_digit()) && !cell.contains(char::is_alphabetic)
}

/// The remaining lines of a table, starting with the header.
struct Rest<'t, 'a> {
    sample: VecDeque<(u64, String)>,
    text: &'t mut Text<'a>,
}

impl<'t, 'a> Rest<'t, 'a> {
    fn new(sample: Vec<(u64, String)>, text: &'t mut Text<'a>, header_line: u64) -> Self {
        Self { sample: sample.into_iter().filter(|(number, _)| *number >= header_line).collect(), text }
    }
}

impl Lines for Rest<'_, '_> {
    fn next_line(&mut self) -> Result<Option<(u64, String)>, RowsError> {
        self.sample.pop_front().map_or_else(|| self.text.next_line(), |line| Ok(Some(line)))
    }
}

struct Columns<'a> {
    /// The column names, up to the last named column.
    names: Vec<&'a str>,
}

impl<'a> Columns<'a> {
    fn of(header: &'a Record, wanted: &[&str]) -> Result<Self, RowsError> {
        let names = header.names().collect::<Vec<_>>();
        let mut seen = BTreeSet::new();
        let all = listed(names.iter().copied());
        let reason = if names.iter().any(|name| name.contains('\0')) {
            "this is not a text file".to_owned()
        } else if let Some(twice) = names.iter().find(|name| !name.is_empty() && !seen.insert(**name)) {
            format!("two columns are called {}", listed([*twice]))
        } else if let Some(missing) = wanted.iter().find(|name| !names.contains(name)) {
            format!("the header has no column `{missing}`, only {all}")
        } else {
            return Ok(Self { names });
        };
        Err(RowsError::at(header.line, reason))
    }

    /// Whether a record has no text, and too few cells for a row.
    fn is_blank_line(&self, record: &Record) -> bool {
        record.width() == 0 && record.cells.len() < self.names.len()
    }

    fn object(&self, record: &Record) -> Result<String, RowsError> {
        let cells = &record.cells;
        let columns = self.names.len();
        let wrong = |reason: String| Err(RowsError::at(record.line, reason));
        if record.width() > columns {
            let hint = "put a cell in quotes if it contains the separator";
            return wrong(format!("the row has {} cells, and the header only {columns}; {hint}", record.width()));
        }
        // Refuse a row with too few cells. It may be a truncated row, a footnote, or the rest of a cell that contains
        // an unquoted line break.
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
                // Keep every named column. Also keep an unnamed first column, because pandas and R write their index
                // there.
                (false, _) | (true, 0) => drop(object.insert((*name).to_owned(), cell.as_str().into())),
                (true, _) => return wrong(format!("cell {} is in a column that has no name", at + 1)),
            }
        }
        Ok(serde_json::Value::Object(object).to_string())
    }
}
