//! Detects a table's separator and header from its first lines. A line that could be a data row is never skipped
//! silently.

use super::error::{RowsError, listed};
use super::records::{Dialect, Record, without_end};

/// The cell separators that are tried. If two separators fit equally well, the earlier one wins. The tab comes before
/// the comma, because a comma is more likely to be part of a cell's text.
const SEPARATORS: [char; 4] = ['\t', ';', ',', '|'];

/// How many records are examined: enough to outnumber the lines of a title above the table.
const RECORDS_MAX: usize = 100;

/// How a table is written.
pub(super) struct Layout {
    pub(super) dialect: Dialect,
    /// The number of the line on which the table's header begins.
    pub(super) header_line: u64,
}

/// Detects a table's layout from its first lines. `wanted` lists the columns that the pipeline uses. Returns `None` if
/// all lines are blank.
pub(super) fn find(lines: &[(u64, String)], extension: &str, wanted: &[&str]) -> Result<Option<Layout>, RowsError> {
    let usual = usual_separator(extension);
    let stated = lines.first().and_then(|(_, line)| stated_separator(line));
    let lines = &lines[usize::from(stated.is_some())..];
    let read = |separator| Reading::of(lines, separator, wanted);
    let rank = |it: &Reading| {
        (it.has_wanted, it.is_table(), it.fitting_percent, it.dialect.separator == '\t' && usual == '\t', it.width)
    };
    let others = SEPARATORS.into_iter().rev().filter(|_| stated.is_none()).map(read).filter(Reading::is_table);
    // The order of the candidates matters: in a tie, `max_by_key` returns the last one.
    let best = [read(stated.unwrap_or(usual))].into_iter().chain(others).max_by_key(rank);
    let Some(Reading { dialect, mut records, error, header, width, has_wanted, .. }) = best else { return Ok(None) };
    let Some(at) = header else { return error.map_or(Ok(None), Err) };
    if wanted.is_empty() {
        check_is_no_title(&records[at..], lines)?;
    }
    let header = records.remove(at);
    if !has_wanted {
        check_title(&records[..at], &header, lines)?;
    }
    if wanted.is_empty() {
        check_is_header(&header, &records[at..], width, extension)?;
    }
    Ok(Some(Layout { dialect, header_line: header.line }))
}

/// Detects a table's layout when the pipeline sets `columns`. The returned `header_line` is the line of the table's
/// first record.
pub(super) fn of_columns(lines: &[(u64, String)], extension: &str, columns: usize) -> Layout {
    let stated = lines.first().and_then(|(_, line)| stated_separator(line));
    let dialect = |separator| Dialect { separator, is_padded: false };
    let fitting = |separator: &char| {
        let records = Reading::in_dialect(lines, dialect(*separator), &[]).records;
        records.iter().filter(|record| record.cells.len() == columns).count()
    };
    let usual = usual_separator(extension);
    // Reverse the separators so that the earlier one wins a tie, because `max_by_key` returns the last maximum.
    let best = || SEPARATORS.into_iter().rev().filter(|it| columns > 1 && fitting(it) > 0).max_by_key(fitting);
    Layout { dialect: dialect(stated.or_else(best).unwrap_or(usual)), header_line: 1 + u64::from(stated.is_some()) }
}

fn usual_separator(extension: &str) -> char {
    if matches!(extension, "tsv" | "tab") { '\t' } else { ',' }
}

/// Returns the separator that a line such as Excel's first line `sep=;` declares.
fn stated_separator(line: &str) -> Option<char> {
    let mut rest = without_end(line).trim_matches('"').strip_prefix("sep=")?.chars();
    rest.next().filter(|separator| !matches!(separator, '"' | ' ') && rest.all(|other| other == *separator))
}

/// The result of parsing a table's first lines with one candidate separator.
struct Reading {
    dialect: Dialect,
    /// The records that are not blank.
    records: Vec<Record>,
    /// The error that stopped the parsing. It may only mean that the sampled lines end inside a cell.
    error: Option<RowsError>,
    /// The header's index in `records`.
    header: Option<usize>,
    /// The number of columns in the header, or 0 if there is no header.
    width: usize,
    /// The percentage of records that have as many cells as the header, less one point for each title line.
    fitting_percent: usize,
    /// Whether the header has all columns that the pipeline uses. `false` if the pipeline names no columns.
    has_wanted: bool,
}

impl Reading {
    fn of(lines: &[(u64, String)], separator: char, wanted: &[&str]) -> Self {
        let padded = Self::in_dialect(lines, Dialect { separator, is_padded: true }, wanted);
        let header = padded.header.and_then(|at| lines.iter().find(|(line, _)| *line == padded.records[at].line));
        let has_spaces = |(_, header): &(u64, String)| {
            header.contains(separator) && header.split(separator).skip(1).all(|name| name.starts_with(' '))
        };
        if header.is_some_and(has_spaces) {
            return padded;
        }
        Self::in_dialect(lines, Dialect { separator, is_padded: false }, wanted)
    }

    fn in_dialect(all: &[(u64, String)], dialect: Dialect, wanted: &[&str]) -> Self {
        let mut lines = all.iter();
        let mut records = Vec::new();
        let mut error = None;
        while records.len() < RECORDS_MAX
            && let Some(record) = dialect.next_record(&mut lines).map_err(|it| error = Some(it)).ok().flatten()
        {
            records.extend((record.width() > 0).then_some(record));
        }
        let widths: Vec<usize> = records.iter().map(Record::width).collect();
        let count = |width: usize| widths.iter().filter(|other| **other == width).count();
        // Ignore records with one cell, which could be title lines. In a short table they could outnumber the rows.
        let wide = widths.iter().copied().filter(|width| *width > 1).max_by_key(|width| (count(*width), *width));
        let width = wide.unwrap_or(1);
        let widest = widths.iter().position(|own| *own >= width);
        let names_all = |record: &Record| wanted.iter().all(|name| record.names().any(|own| own == *name));
        let named = widest.filter(|_| !wanted.is_empty()).and_then(|at| records[..=at].iter().position(names_all));
        // A title can have as many cells as the table, and so look like the header. A later record can still be the
        // header if a blank line separates it from that title, or if only comments precede it.
        let below_title = |at: &usize| {
            (widest == Some(at - 1) && has_gap(&records[*at], all)) || records[..*at].iter().all(is_comment)
        };
        let named = named.or_else(|| records.iter().position(names_all).filter(|at| *at > 0).filter(below_title));
        let header = named.or(widest);
        let fitting_percent = header.map_or(0, |at| {
            let cells = records[at].cells.len();
            // Count matching records only from the header on. Title lines above the header lower the score only
            // slightly. They do lower it, because most tables have no title.
            let fitting = records[at..].iter().filter(|record| record.cells.len() == cells).count();
            (100 * fitting / (records.len() - at + usize::from(error.is_some()))).saturating_sub(at)
        });
        let width = header.map_or(0, |at| widths[at]);
        Self { dialect, records, error, header, width, fitting_percent, has_wanted: named.is_some() }
    }

    /// Whether the separator splits most rows into the same number of cells, rather than just occurring in some text.
    fn is_table(&self) -> bool {
        let Some(at) = self.header else { return false };
        let has_rows = at == 0 || at + 1 < self.records.len();
        self.records[at].cells.len() > 1 && (self.has_wanted || (has_rows && self.fitting_percent >= 40))
    }
}

/// Refuses lines above the header unless they are clearly a title, which means that they are comments or that a blank
/// line follows them. Other lines could be the real header of a table whose rows have too many cells.
fn check_title(above: &[Record], header: &Record, lines: &[(u64, String)]) -> Result<(), RowsError> {
    let Some(first) = above.first() else { return Ok(()) };
    if has_gap(header, lines) || above.iter().all(is_comment) {
        return Ok(());
    }
    let names = listed(first.names());
    let line = first.line;
    let reason = format!(
        "it has {} cells, and line {line} only {names}. If that is a title, put a blank line above the header; if it is \
         the header, name every column, and put cells with separators in quotes",
        header.width()
    );
    Err(RowsError::at(header.line, reason))
}

/// Whether a blank line stands above a record.
fn has_gap(record: &Record, lines: &[(u64, String)]) -> bool {
    let is_blank = |line: &str| line.chars().all(|c| c.is_whitespace() || c == '"' || SEPARATORS.contains(&c));
    lines.iter().any(|(number, line)| number + 1 == record.line && is_blank(line))
}

fn is_comment(record: &Record) -> bool {
    record.cells[0].starts_with('#')
}

/// Refuses a supposed header that looks like a title. If the pipeline names no column, a title that is as wide as the
/// table would pass for its header.
fn check_is_no_title(from_header: &[Record], lines: &[(u64, String)]) -> Result<(), RowsError> {
    let [header, next, below @ ..] = from_header else { return Ok(()) };
    if header.cells[0].starts_with("```") {
        return Err(RowsError::at(header.line, "this is a fence of Markdown; remove both fences"));
    }
    // Decide what counts as a blank line. A line that has only separators is an empty row instead. A line that has only
    // `""` is also an empty row, unless the header is a single cell that reads like a title.
    let has_words = header.cells.len() == 1 && header.cells[0].trim().contains(' ');
    let is_blank = |line: &str| line.trim().is_empty() || (has_words && line.trim() == "\"\"");
    let follows_blank = |record: &Record| lines.iter().any(|(at, line)| at + 1 == record.line && is_blank(line));
    let stands_apart = follows_blank(next) && below.first().is_some_and(|third| !follows_blank(third));
    if stands_apart || header.cells[0].starts_with("# ") {
        let reason = "this may be a title or the header. If it is a title, remove it; if it is the header, remove its `# ` \
                      or the blank line below it. Or set `key` or `columns`";
        return Err(RowsError::at(header.line, reason));
    }
    Ok(())
}

/// Refuses a supposed header that looks like a data row. If the pipeline names no column, a file without a header would
/// otherwise lose its first row.
fn check_is_header(header: &Record, below: &[Record], width: usize, extension: &str) -> Result<(), RowsError> {
    let is_number = |name: &&str| name.contains(|c: char| c.is_ascii_digit()) && name.parse::<f64>().is_ok();
    let why = match header.names().find(is_number) {
        Some(number) => format!("{} is a number", listed([number])),
        None if width == 1 && !matches!(extension, "csv" | "tsv" | "tab") => {
            "this is neither JSON nor a table".to_owned()
        }
        None => match header.names().enumerate().find(|(column, name)| is_like_cells(name, *column, below)) {
            Some((_, name)) => format!("{} is like the cells below it", listed([name])),
            None => return Ok(()),
        },
    };
    let hint = format!(
        "the columns would be {}. Set `columns` (or --columns): to these names if this is the header, and to others if \
         it is a row",
        listed(header.names())
    );
    Err(RowsError::at(header.line, format!("the first row must name the columns, but {why}; {hint}")))
}

/// Whether a supposed column name looks like data. That is the case if the name and all cells below it are numbered in
/// the same way, are URLs, or are sentences.
fn is_like_cells(name: &str, column: usize, below: &[Record]) -> bool {
    let cells = || below.iter().filter_map(|record| record.names().nth(column));
    let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
    let pattern = without_digits(name);
    let is_numbered = pattern != name && cells().all(|cell| without_digits(cell) == pattern);
    let is_sentence = |text: &str| text.contains(' ') && text.ends_with(['.', '?', '!']);
    // A question above answers, as in a questionnaire's results, is a real column name.
    let ends_alike = |cell: &str| is_sentence(cell) && (!name.ends_with('?') || cell.ends_with('?'));
    let is_address = name.contains("://") && cells().all(|cell| cell.contains("://"));
    cells().next().is_some() && (is_numbered || is_address || (is_sentence(name) && cells().all(ends_alike)))
}
