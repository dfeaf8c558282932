//! Exports the results of data rows as CSV (RFC 4180), for spreadsheets and for pandas.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use longshore_pipeline::NonFinite;
use longshore_storage::blobs::Blobs;
use longshore_wire::results::record::Record;
use serde_json::json;

use super::error::ResultsError;
use super::member::Member;
use super::records::Records;

/// The CSV columns are chosen from this many records at the start. Without a limit, the header could not be sent until
/// millions of rows had been read.
const SAMPLE: usize = 10_000;

/// The maximum number of CSV columns for output values. The same limit applies separately to input fields. Without it,
/// the file would grow quadratically if every row used a new name.
const COLUMNS_MAX: usize = 256;

const HEADER: &str = "step,key,repeat,number,name,outcome,verdict,exit,reason,last_line,attempts,seconds,\
                      peak_memory_bytes,cpu_seconds,host,cached,flaky";

/// The output values and row fields that have their own CSV column. The rest go into the column `other`, as JSON.
#[derive(Default)]
pub(super) struct Columns {
    values: BTreeSet<String>,
    fields: BTreeSet<String>,
}

impl Columns {
    pub(super) async fn of(members: &VecDeque<Member>, blobs: &Blobs) -> Result<Self, ResultsError> {
        let mut columns = Self::default();
        for member in members {
            let mut records = Records::new(member.clone(), blobs.clone()).with_whole_rows();
            let mut seen = 0;
            while let Some(page) = records.next_page().await? {
                for record in &page {
                    columns.add(record);
                }
                seen += page.len();
                if seen >= SAMPLE / members.len() {
                    break;
                }
            }
        }
        Ok(columns)
    }

    fn add(&mut self, record: &Record) {
        let add = |columns: &mut BTreeSet<String>, name: String| {
            if columns.len() < COLUMNS_MAX {
                columns.insert(name);
            }
        };
        record.values.keys().for_each(|name| add(&mut self.values, name.clone()));
        record.whole_fields().for_each(|(name, _)| add(&mut self.fields, name));
    }

    /// Writes the header line. The column names match those that `pandas.json_normalize` produces from the JSON lines
    /// export.
    pub(super) fn header(&self, out: &mut String) {
        out.extend([HEADER, ","]);
        self.values.iter().for_each(|name| cell(&format!("values.{name}"), out));
        self.fields.iter().for_each(|name| cell(&format!("fields.{name}"), out));
        out.push_str("other,tried_again,out_of_memory,restarted\r\n");
    }

    pub(super) fn line(&self, record: &Record, out: &mut String) {
        fn text(value: Option<impl ToString>) -> String {
            value.map_or_default(|value| value.to_string())
        }
        let cells: [&str; 17] = [
            record.step.as_str(),
            &record.key,
            &record.repeat.to_string(),
            &record.number.to_string(),
            record.name.as_str(),
            record.outcome.as_deref().unwrap_or_default(),
            record.verdict.map_or("", |verdict| verdict.word()),
            &text(record.exit),
            record.reason.as_deref().unwrap_or_default(),
            record.last_line.as_deref().unwrap_or_default(),
            &record.attempts.to_string(),
            &text(record.seconds),
            &text(record.peak_memory_bytes),
            &text(record.cpu_seconds),
            record.host.as_deref().unwrap_or_default(),
            &record.cached.to_string(),
            &record.flaky.to_string(),
        ];
        for text in cells {
            cell(text, out);
        }
        for name in &self.values {
            cell(&record.written(name).unwrap_or_default(), out);
        }
        let mut with_column = BTreeMap::new();
        let mut fields = String::new();
        for (name, json) in record.whole_fields() {
            if self.fields.contains(&name) {
                with_column.insert(name, json);
            } else {
                let comma = if fields.is_empty() { "" } else { "," };
                fields.extend([comma, &json!(name).to_string(), ":", &NonFinite::restore(json)]);
            }
        }
        for name in &self.fields {
            let json = with_column.get(name).copied().filter(|json| *json != "null").unwrap_or_default();
            cell(&serde_json::from_str::<String>(json).map_or_else(|_| NonFinite::restore(json), Into::into), out);
        }
        let values = record.values.keys().filter(|name| !self.values.contains(*name));
        let values: BTreeMap<_, _> = values.map(|name| (name, record.written(name))).collect();
        let has_other = !(values.is_empty() && fields.is_empty());
        cell(&text(has_other.then(|| format!("{{\"values\":{},\"fields\":{{{fields}}}}}", json!(values)))), out);
        // Columns that are added to the format go at the end of the line. Readers can rely only on the positions of the
        // columns in `HEADER`, because the later columns vary with the data.
        cell(&record.tried_again.to_string(), out);
        cell(&record.out_of_memory.to_string(), out);
        cell(&record.restarted.to_string(), out);
        out.pop();
        out.push_str("\r\n");
    }
}

/// Writes a cell and the comma after it, guarding against formula injection. A spreadsheet evaluates a cell that begins
/// with certain characters, unless a `'` precedes them. It may also split a cell at `;` or a tab, and evaluate the
/// rest.
fn cell(text: &str, out: &mut String) {
    let needs_quotes = text.contains([',', '"', '\n', '\r', ';', '\t']) || text.trim() != text;
    let is_negative_number = text.starts_with('-') && text.parse::<f64>().is_ok();
    let is_formula =
        text.starts_with(['\t', '\r']) || (text.trim_start().starts_with(['=', '+', '-', '@']) && !is_negative_number);
    out.extend(needs_quotes.then_some('"'));
    out.extend(is_formula.then_some('\''));
    for c in text.chars() {
        match c {
            '"' => out.push_str("\"\""),
            // Replace NUL characters, because pandas would truncate the cell at the first one.
            '\0' => out.push(char::REPLACEMENT_CHARACTER),
            c => out.push(c),
        }
    }
    out.extend(needs_quotes.then_some('"'));
    out.push(',');
}

#[cfg(test)]
mod tests {
    use longshore_pipeline::RowId;

    use super::*;

    #[test]
    fn a_cell_is_never_a_formula_and_a_number_stays_one() {
        for (text, written) in [
            ("plain", "plain,"),
            ("-1.5", "-1.5,"),
            ("-1+1", "'-1+1,"),
            ("@SUM(A1)", "'@SUM(A1),"),
            (" =1", "\"' =1\","),
            ("=A(\"x\",\n1)", "\"'=A(\"\"x\"\",\n1)\","),
            ("a;b", "\"a;b\","),
        ] {
            let mut out = String::new();
            cell(text, &mut out);
            assert_eq!(out, written);
        }
    }

    #[test]
    fn a_value_without_a_column_is_in_the_column_other() {
        let mut record = Record::empty("s".into(), RowId { number: 1, repeat: 1 }, "k".to_owned(), BTreeMap::new());
        record.values.insert("early".to_owned(), json!(1));
        let mut columns = Columns::default();
        let mut out = String::new();
        columns.add(&record);
        record.values.insert("late".to_owned(), json!("x"));
        columns.line(&record, &mut out);
        let other = r#""{""values"":{""late"":""x""},""fields"":{}}""#;
        assert!(out.ends_with(&format!(",false,1,{other},false,false,false\r\n")), "{out}");
    }
}
