//! Exports the results of data rows from one or more steps as a single streamed file.

use std::collections::VecDeque;

use futures_util::{Stream, stream};
use longshore_storage::blobs::Blobs;
use longshore_storage::store::to_json;
use longshore_wire::results::record::Record;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::csv::Columns;
use super::error::ResultsError;
use super::junit;
use super::member::Member;
use super::records::Records;

/// The file format in which the results of data rows are exported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(rename = "ResultFormat")]
pub enum Format {
    /// One `RowRecord` as JSON on each line.
    #[default]
    Jsonl,
    /// A header and one line for each record.
    Csv,
    /// A test suite for each step, and a test case for each record.
    Junit,
}

impl Format {
    /// The format's name, as written in a query string.
    pub fn word(self) -> &'static str {
        self.into()
    }

    /// The format's `Content-Type`.
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Jsonl => "application/jsonl",
            Self::Csv => "text/csv; charset=utf-8",
            Self::Junit => "application/xml",
        }
    }
}

/// Streams the records of each step in turn. The stream ends at the first error.
pub fn export(members: Vec<Member>, blobs: Blobs, format: Format) -> impl Stream<Item = Result<String, ResultsError>> {
    let export = Export { format, blobs, members: members.into(), writer: None, step: None };
    stream::try_unfold(export, |mut export| async move { Ok(export.next_piece().await?.map(|piece| (piece, export))) })
}

struct Export {
    format: Format,
    blobs: Blobs,
    /// The steps whose export has not started.
    members: VecDeque<Member>,
    /// The writer for the chosen format. `None` until the file's header has been written.
    writer: Option<Writer>,
    /// The reader for the step that is being exported, and how many times that step repeats each data row.
    step: Option<(Records, u32)>,
}

enum Writer {
    Jsonl,
    Csv(Columns),
    Junit,
    Ended,
}

impl Export {
    async fn next_piece(&mut self) -> Result<Option<String>, ResultsError> {
        let mut out = String::new();
        while out.is_empty() {
            let is_junit = match &self.writer {
                Some(Writer::Ended) => return Ok(None),
                Some(writer) => matches!(writer, Writer::Junit),
                None => {
                    self.writer = Some(self.begin(&mut out).await?);
                    continue;
                }
            };
            if let Some((records, repeat)) = &mut self.step {
                if let (Some(page), Some(writer)) = (records.next_page().await?, &self.writer) {
                    for record in page {
                        writer.write(record, *repeat, &mut out);
                    }
                } else {
                    out.extend(is_junit.then_some(junit::SUITE_END));
                    self.step = None;
                }
            } else if let Some(member) = self.members.pop_front() {
                out.extend(is_junit.then(|| junit::suite(&member)));
                let repeat = member.rows.repeat;
                let records = Records::new(member, self.blobs.clone());
                self.step = Some((if is_junit { records } else { records.with_whole_rows() }, repeat));
            } else {
                out.extend(is_junit.then_some(junit::END));
                self.writer = Some(Writer::Ended);
            }
        }
        Ok(Some(out))
    }

    async fn begin(&self, out: &mut String) -> Result<Writer, ResultsError> {
        Ok(match self.format {
            Format::Jsonl => Writer::Jsonl,
            Format::Csv => {
                let columns = Columns::of(&self.members, &self.blobs).await?;
                columns.header(out);
                Writer::Csv(columns)
            }
            Format::Junit => {
                out.push_str(junit::BEGIN);
                Writer::Junit
            }
        })
    }
}

impl Writer {
    fn write(&self, record: Record, repeat: u32, out: &mut String) {
        match self {
            Self::Jsonl => json_line(record, out),
            Self::Csv(columns) => columns.line(&record, out),
            Self::Junit => junit::case(&record, repeat, out),
            Self::Ended => {}
        }
    }
}

fn json_line(mut record: Record, out: &mut String) {
    let short_fields = std::mem::take(&mut record.fields);
    let row = record.whole_row.take().unwrap_or_else(|| to_json(&short_fields));
    let json = to_json(&record);
    out.extend([json.strip_suffix("{}}").expect("INVARIANT: `fields` is the last field of a record"), &row, "}\n"]);
}
