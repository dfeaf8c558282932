//! Reads a data file that is a single JSON object. The object has either an entry for each task (as agents save their
//! predictions) or an entry for each column (as pandas writes by default).

use longshore_pipeline::{Entries, json_items, json_members};
use serde_json::Value;

use super::error::{RowsError, listed};
use super::fields::{Fields, object_of, with_field};
use super::orientation::{self, VALUE_FIELD, is_integer, is_named_within};
use super::records::CELLS_MAX;
use super::writer::Writer;

/// Passes the rows of a file's single JSON object to `writer`. `object` is valid, compact JSON that begins on `line`.
pub(super) fn read(line: u64, object: &str, extension: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let stated = writer.for_each().layout.entries;
    let found = orientation::find(object, writer.for_each());
    let has_wanted = writer.wanted().any(|field| Fields::of(object).find(field).is_some());
    // Decide whether the object is a single row in JSON Lines format. The extension is not enough, because input from a
    // pipe has none.
    let is_frame = json_members(object).all(|(_, column)| orientation::is_numbered(column));
    let is_lines = matches!(extension, "jsonl" | "ndjson");
    let is_one_line = is_lines || (extension != "json" && has_wanted && !is_frame);
    let Some(entries) = stated.or(found.filter(|_| !is_one_line)) else {
        if extension == "json" {
            check_is_row(line, object)?;
        }
        if found.is_some() || !(has_wanted || is_lines) {
            writer.assume("the file's one object is taken for one row; if it holds all rows, set `entries`");
        }
        return writer.add(line, object);
    };
    if stated.is_none() {
        let first = listed([&*json_members(object).next().unwrap_or_default().0]);
        let taken = if entries == Entries::Rows { "row" } else { "column" };
        writer.assume(format!("each entry, such as {first}, is taken for a {taken}; `entries` says what they are"));
    }
    writer.name_rows_by_number();
    match entries {
        Entries::Rows => read_rows(object, writer).map_err(|error| error.counted_in("entry")),
        Entries::Columns => read_columns(object, writer).map_err(|error| error.counted_in("row")),
    }
}

/// Refuses an object that might be a wrapper around the rows. Otherwise, a document such as `{"data": [ROW, …]}` would
/// run as one row and pass.
fn check_is_row(line: u64, object: &str) -> Result<(), RowsError> {
    let Some((name, _)) = json_members(object).find(|(_, value)| value.starts_with(['[', '{'])) else { return Ok(()) };
    let name = listed([name.as_str()]);
    let reason = format!(
        "the file is one object, not a list of rows. If {name} is a row or a column, set `entries: rows` or \
         `entries: columns` (or --entries); if the rows are under one entry, save only those; if this is the one row, \
         put it in `[` and `]`"
    );
    Err(RowsError::at(line, reason))
}

fn read_rows(object: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    for (number, (name, value)) in (1..).zip(json_members(object)) {
        if !(writer.for_each().layout.samples && value.starts_with('[')) {
            add_named(number, &name, value, writer)?;
        } else if value == "[]" {
            // Refuse a task without samples, because silently leaving the task out would raise the score.
            return Err(RowsError::at(number, format!("the task {} has no samples", listed([&*name]))));
        } else {
            json_items(value).try_for_each(|sample| add_named(number, &name, sample, writer))?;
        }
    }
    Ok(())
}

/// Adds one entry of the file's JSON object as a row. The entry's name is added to the row as a field, unless the row
/// already contains the name. Without that field, entries that differ only in their names would share one cached
/// result.
fn add_named(number: u64, name: &str, value: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let mut row = if value.starts_with('{') { value.to_owned() } else { object_of([(VALUE_FIELD, value)]) };
    let has_key = writer.for_each().key.is_some();
    let field = orientation::name_field(writer.for_each());
    let has_field = Fields::of(&row).find(field).is_some();
    let needs_field = writer.wanted().any(|wanted| wanted == field) || !is_named_within(name, value);
    if needs_field && !has_field {
        row = with_field(&row, field, &Value::from(name));
    } else if !has_key && !is_named_within(name, value) {
        let reason = format!("the row has a field `{field}` already; set `key` to a new field for the entry's name");
        return Err(RowsError::at(number, reason));
    }
    writer.add_named(number, Some(name), &row)
}

fn read_columns(object: &str, writer: &mut Writer<'_>) -> Result<(), RowsError> {
    let mut columns = Vec::new();
    for (name, column) in json_members(object) {
        if !column.starts_with(['{', '[']) {
            return Err(RowsError::of_file(format!("the column {} is not an object or a list", listed([&*name]))));
        }
        if columns.len() == CELLS_MAX {
            return Err(RowsError::of_file(format!("there are more than {CELLS_MAX} columns")));
        }
        columns.push((name, cells(column)));
    }
    let (_, first) = json_members(object).next().unwrap_or_default();
    let labels = || cells(first).map(|(label, _)| label);
    // Leave out a pandas index of integers unless the pipeline sets `key`. Such an index usually holds only the
    // positions that the rows had before they were filtered or shuffled.
    let is_position = labels().enumerate().all(|(at, label)| label == at.to_string());
    let has_key = writer.for_each().key.is_some();
    let is_named = has_key || !labels().all(|label| is_integer(&label));
    if !is_named && !is_position {
        writer.assume("the index of integers is left out; if it names the rows, set `key` to a new field for it");
    }
    let differs =
        |name: &str| RowsError::of_file(format!("the column {} has other rows than the first", listed([name])));
    for (number, label) in (1..).zip(labels()) {
        let mut fields = Vec::new();
        for (name, cells) in &mut columns {
            let (_, value) = cells.next().filter(|(own, _)| *own == label).ok_or_else(|| differs(name))?;
            fields.push((&*name, value));
        }
        let row = object_of(fields);
        if is_named { add_named(number, &label, &row, writer) } else { writer.add(number, &row) }?;
    }
    columns.iter_mut().find_map(|(name, cells)| cells.next().map(|_| differs(name))).map_or(Ok(()), Err)
}

/// Returns the cells of a column, each with the label of its row. The column is a JSON object or a JSON list.
fn cells(column: &str) -> impl Iterator<Item = (String, &str)> {
    json_members(column).chain(json_items(column).enumerate().map(|(at, cell)| (at.to_string(), cell)))
}
