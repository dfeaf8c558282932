//! Reads the result records of all of a step's data rows in order, a page at a time.

use std::collections::VecDeque;

use longshore_core::journal::short_fields;
use longshore_core::view::{RowView, Verdict};
use longshore_pipeline::{RowId, RowLine};
use longshore_storage::blobs::Blobs;
use longshore_storage::store::results::{RowCursor, Rows};
use longshore_wire::results::record::{Record, reason};

use super::data::{DataReader, PAGE_BYTES};
use super::error::ResultsError;
use super::member::Member;

/// How many rows a page has, typically about half a MiB. Each page is a separate database read, so a slow client holds
/// no transaction open.
const PAGE: u32 = 500;

/// Reads a step's records, ordered by row number and repeat. A running step yields only the rows that have a result. A
/// settled step yields exactly one record for each row and repeat.
#[derive(Debug)]
pub struct Records {
    member: Member,
    begun: VecDeque<RowView>,
    /// The last row that was read from the store. `None` once the store has no more rows.
    after: Option<RowId>,
    /// The rows' input data. It is read only if whole rows are wanted, or if some rows never started.
    data: DataReader,
    /// The next row of the input data. The `RowId` says which repeat of that row comes next.
    line: Option<(RowId, RowLine)>,
    has_whole_rows: bool,
}

pub(super) enum Row {
    Begun { view: Box<RowView>, whole_row: Option<String> },
    NeverBegan(Box<Record>),
}

impl Row {
    pub(super) fn into_record(self) -> Record {
        match self {
            Self::Begun { view, whole_row } => Record { whole_row, ..Record::of(*view) },
            Self::NeverBegan(record) => *record,
        }
    }
}

impl Records {
    /// Creates a reader that starts at the first row.
    pub fn new(member: Member, blobs: Blobs) -> Self {
        let data = DataReader::new(member.rows.data.clone(), blobs);
        Self { member, begun: VecDeque::new(), after: Some(RowId::default()), data, line: None, has_whole_rows: false }
    }

    /// Makes each record include all fields of its row. A stored result has only the row's short scalar fields.
    pub(super) fn with_whole_rows(self) -> Self {
        Self { has_whole_rows: true, ..self }
    }

    /// The next records: at least one, or `None` at the end.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Record>>, ResultsError> {
        Ok(self.next_rows().await?.map(|rows| rows.into_iter().map(Row::into_record).collect()))
    }

    pub(super) async fn next_rows(&mut self) -> Result<Option<Vec<Row>>, ResultsError> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        while rows.is_empty() || (rows.len() < PAGE as usize && bytes < PAGE_BYTES) {
            self.fill().await?;
            bytes += self.line.as_ref().map_or(0, |(_, line)| line.row.get().len());
            let begun = self.begun.front().map(|row| row.id);
            let of_data = self.line.as_ref().map(|(id, _)| *id);
            if of_data.is_some_and(|id| begun.is_none_or(|begun| id < begun)) {
                rows.extend(self.never_began());
                self.next_repeat();
                continue;
            }
            let Some(row) = self.begun.pop_front() else { break };
            let mut whole_row = None;
            if of_data == begun {
                whole_row = self.whole_row();
                self.next_repeat();
            }
            // If the step had ended when this read began, list the row even without a verdict. The verdict can be
            // missing because the run was retried during the read.
            if row.verdict.is_some() || self.member.outcome.is_some() {
                rows.push(Row::Begun { view: Box::new(row), whole_row });
            }
        }
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }

    /// Refills the buffers of stored results and of input rows. Afterwards, a buffer is empty only if there is nothing
    /// left to read for it.
    async fn fill(&mut self) -> Result<(), ResultsError> {
        if let Some(after) = self.after.filter(|_| self.begun.is_empty()) {
            let page = self.member.read(Rows::ByNumber(None), Some(&RowCursor::at_id(after)), PAGE).await?;
            self.after = page.last().filter(|_| page.len() == PAGE as usize).map(|last| last.id);
            self.begun = page.into();
        }
        let needs_data = self.member.never_began().is_some() || (self.has_whole_rows && !self.begun.is_empty());
        if needs_data && self.line.is_none() {
            self.line = self.data.next_line().await?.map(|line| (RowId { number: line.number, repeat: 1 }, line));
        }
        Ok(())
    }

    fn whole_row(&self) -> Option<String> {
        self.line.as_ref().filter(|_| self.has_whole_rows).map(|(_, line)| line.row.get().to_owned())
    }

    /// The record for the next row of the input data, if the step ended before that row started.
    fn never_began(&self) -> Option<Row> {
        let (id, line) = self.line.as_ref()?;
        let (_, verdict) = self.member.never_began()?;
        let of_step = self.member.outcome.as_ref()?;
        let is_same = matches!(Verdict::of(of_step), Verdict::Cancelled | Verdict::Skipped);
        Some(Row::NeverBegan(Box::new(Record {
            outcome: Some(verdict.word().to_owned()),
            verdict: Some(verdict),
            whole_row: self.whole_row(),
            reason: if is_same { reason(of_step) } else { Some(format!("its step ended before it began: {of_step}")) },
            ..Record::empty(self.member.step.clone(), *id, line.key.clone(), short_fields(line.row.get()))
        })))
    }

    fn next_repeat(&mut self) {
        match &mut self.line {
            Some((id, _)) if id.repeat < self.member.rows.repeat => id.repeat += 1,
            _ => self.line = None,
        }
    }
}
