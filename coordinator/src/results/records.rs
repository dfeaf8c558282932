//! Reads all records of a step in order, a page at a time.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use longshore_core::journal::short_fields;
use longshore_core::view::{RowView, Verdict};
use longshore_pipeline::RowId;
use serde_json::Value;

use super::record::{Record, reason};
use super::{Member, ResultsError};
use crate::blobs::{BlobError, Blobs};
use crate::rows::read_lines;
use crate::store::results::{RowCursor, Rows};

/// About half a MiB of usual rows. Each page is a read of its own, so a slow client holds no transaction open.
const PAGE: u32 = 500;

/// Of the rows' data at a time.
const PAGE_BYTES: usize = 1024 * 1024;

/// The records of a step by number and repeat. While it runs, those of the rows that have a result; if it was settled,
/// exactly one for each row and repeat.
#[derive(Debug)]
pub struct Records {
    member: Member,
    blobs: Blobs,
    begun: VecDeque<RowView>,
    /// The last row that was read from the store. `None` at its end.
    after: Option<RowId>,
    /// The rows of the data, each with the id of its next repeat. Read only if some never began.
    lines: VecDeque<(RowId, String, BTreeMap<String, Value>)>,
    /// Where the next line begins, and how many are before it.
    offset: u64,
    lines_read: u64,
}

pub(super) enum Row {
    Begun(Box<RowView>),
    NeverBegan(Box<Record>),
}

impl Row {
    pub(super) fn into_record(self) -> Record {
        match self {
            Self::Begun(view) => Record::of(*view),
            Self::NeverBegan(record) => *record,
        }
    }
}

impl Records {
    /// From the first row on.
    pub fn new(member: Member, blobs: Blobs) -> Self {
        let (begun, lines) = (VecDeque::new(), VecDeque::new());
        Self { member, blobs, begun, after: Some(RowId::default()), lines, offset: 0, lines_read: 0 }
    }

    /// The next records: at least one, or `None` at the end.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Record>>, ResultsError> {
        Ok(self.next_rows().await?.map(|rows| rows.into_iter().map(Row::into_record).collect()))
    }

    pub(super) async fn next_rows(&mut self) -> Result<Option<Vec<Row>>, ResultsError> {
        let mut rows = Vec::new();
        while rows.len() < PAGE as usize {
            self.fill().await?;
            let begun = self.begun.front().map(|row| row.id);
            let of_data = self.lines.front().map(|(id, ..)| *id);
            if of_data.is_some_and(|id| begun.is_none_or(|begun| id < begun)) {
                rows.extend(self.never_began());
                self.next_repeat();
                continue;
            }
            let Some(row) = self.begun.pop_front() else { break };
            if of_data == begun {
                self.next_repeat();
            }
            // A row of a settled step is open if the run was retried during this read. It must not be missing then.
            if row.verdict.is_some() || self.member.outcome.is_some() {
                rows.push(Row::Begun(Box::new(row)));
            }
        }
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }

    /// Afterwards, a queue is empty only at its end.
    async fn fill(&mut self) -> Result<(), ResultsError> {
        if let Some(after) = self.after.filter(|_| self.begun.is_empty()) {
            let page = self.member.read(Rows::ByNumber(None), Some(&RowCursor::at_id(after)), PAGE).await?;
            self.after = page.last().filter(|_| page.len() == PAGE as usize).map(|last| last.id);
            self.begun = page.into();
        }
        let Some(data) = &self.member.rows.data else { return Ok(()) };
        if !self.lines.is_empty() || self.lines_read >= data.count || self.member.never_began().is_none() {
            return Ok(());
        }
        let lines = read_lines(&self.blobs, &data.lines.0, self.offset, PAGE as usize, PAGE_BYTES).await?;
        let cut_off = || BlobError::Io(io::Error::other(format!("the rows of `{}` end early", self.member.step)));
        self.offset = lines.last().ok_or_else(cut_off)?.end;
        self.lines_read += lines.len() as u64;
        let first_repeats = lines.into_iter().map(|stored| {
            (RowId { number: stored.line.number, repeat: 1 }, stored.line.key, short_fields(stored.line.row.get()))
        });
        self.lines = first_repeats.collect();
        Ok(())
    }

    /// The record of the data's next row, which ended with its step.
    fn never_began(&self) -> Option<Row> {
        let ((id, key, fields), (_, verdict)) = (self.lines.front()?, self.member.never_began()?);
        let of_step = self.member.outcome.as_ref()?;
        let is_same = matches!(Verdict::of(of_step), Verdict::Cancelled | Verdict::Skipped);
        Some(Row::NeverBegan(Box::new(Record {
            outcome: Some(verdict.word().to_owned()),
            verdict: Some(verdict),
            reason: if is_same { reason(of_step) } else { Some(format!("its step ended before it began: {of_step}")) },
            ..Record::empty(self.member.step.clone(), *id, key.clone(), fields.clone())
        })))
    }

    fn next_repeat(&mut self) {
        match self.lines.front_mut() {
            Some((id, ..)) if id.repeat < self.member.rows.repeat => id.repeat += 1,
            _ => drop(self.lines.pop_front()),
        }
    }
}
