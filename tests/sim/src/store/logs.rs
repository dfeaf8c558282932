//! The tables of logs, and their queries.

use std::collections::BTreeMap;

use longshore_pipeline::RowId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, ExecutionId, RunId, StepName};
use longshore_storage::store::batch::{Batch, ChunkRow, RowContent};
use longshore_storage::store::chunks::{ChunkPlace, Found, IndexedChunk, RowIndex, newest_before};
use longshore_storage::store::log_rows::{RowPlace, Selection, StoredContent, StoredRow, UnsealedRows};
use longshore_storage::store::recover::OpenLog;

use super::Tables;

#[derive(Debug, Default)]
pub(super) struct Logs {
    ends: BTreeMap<AttemptId, End>,
    rows: BTreeMap<u64, Row>,
    /// By the change of their first row.
    chunks: BTreeMap<u64, ChunkRow>,
}

#[derive(Debug)]
struct End {
    step: StepName,
    stored: Offsets,
    lines: u64,
    closed: bool,
}

#[derive(Debug)]
struct Row {
    claim: AttemptId,
    place: RowPlace,
    content: StoredContent,
}

impl Logs {
    pub(super) fn write(&mut self, batch: &Batch) {
        for log in &batch.logs {
            let end = End { step: log.step.clone(), stored: Offsets::default(), lines: 0, closed: false };
            self.ends.entry(log.claim.clone()).or_insert(end);
        }
        for row in &batch.log_rows {
            let (lines, content) = match &row.content {
                RowContent::Lines { lines, data } => (*lines, StoredContent::Open(data.clone())),
                RowContent::Gap(gap) => (0, StoredContent::Gap(*gap)),
            };
            let place = RowPlace { change: row.change, first_line: row.first_line, lines };
            self.rows.insert(row.change, Row { claim: row.claim.clone(), place, content });
        }
        for end in &batch.log_ends {
            let log = self.ends.get_mut(&end.claim).expect("a log begins before it grows");
            log.stored = end.stored;
            log.lines = end.lines;
            log.closed = end.closed;
        }
        for chunk in &batch.chunks {
            self.chunks.insert(chunk.rows[0].change, chunk.clone());
            for row in &chunk.rows {
                self.rows.remove(&row.change);
            }
        }
    }

    pub(super) fn delete(&mut self, run: RunId) {
        self.ends.retain(|claim, _| claim.run != run);
        self.rows.retain(|_, row| row.claim.run != run);
        self.chunks.retain(|_, chunk| chunk.claim.run != run);
    }

    pub(super) fn bytes(&self, run: RunId) -> u64 {
        self.ends.range(AttemptId::all_of(run)).map(|(_, end)| end.stored.total()).sum()
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = u64> {
        self.places().map(|(_, place)| place.change)
    }

    /// All rows, sealed or not.
    fn places(&self) -> impl Iterator<Item = (&AttemptId, RowPlace)> {
        let sealed = self.chunks.values().flat_map(|chunk| chunk.rows.iter().map(|row| (&chunk.claim, *row)));
        self.rows.values().map(|row| (&row.claim, row.place)).chain(sealed)
    }
}

fn is_selected(of: &Selection, claim: &AttemptId) -> bool {
    claim.run == of.run
        && of.execution.is_none_or(|it| it == claim.execution && of.attempt.is_none_or(|it| it == claim.attempt))
}

impl Tables {
    pub fn is_log_open(&self, claim: &AttemptId) -> bool {
        self.logs.ends.get(claim).is_some_and(|log| !log.closed)
    }

    pub fn open_logs(&self) -> Vec<OpenLog> {
        let is_open = |claim: &AttemptId| self.runs.get(&claim.run).is_some_and(|run| !run.done);
        let open = self.logs.ends.iter().filter(|(claim, end)| !end.closed && is_open(claim));
        open.map(|(claim, end)| OpenLog { claim: claim.clone(), stored: end.stored, lines: end.lines }).collect()
    }

    pub fn unsealed_rows(&self, claim: &AttemptId) -> UnsealedRows {
        let rows = self.logs.rows.values().filter(|row| row.claim == *claim).filter_map(|row| match &row.content {
            StoredContent::Open(data) => Some((row.place, data.clone())),
            _ => None,
        });
        UnsealedRows { is_of_data_row: self.is_of_data_row(claim), rows: rows.collect(), has_more: false }
    }

    pub fn small_chunk(&self, place: &ChunkPlace) -> Option<Vec<u8>> {
        self.logs.chunks.values().find(|chunk| chunk.place() == *place)?.data.clone()
    }

    pub fn log_rows(&self, of: &Selection, from: u64, limit: u32) -> Vec<StoredRow> {
        let mut selected = self.logs.rows.range(from..).filter(|(_, row)| is_selected(of, &row.claim)).peekable();
        let mut rows = Vec::new();
        while let Some((_, row)) = selected.next_if(|_| rows.len() < limit as usize) {
            if !self.is_left_out(of, &row.claim) {
                rows.push(self.stored(row, row.content.clone()));
            } else if selected.peek().is_none() {
                rows.push(self.stored(row, StoredContent::LeftOut));
            }
        }
        let is_wanted = |chunk: &&ChunkRow| is_selected(of, &chunk.claim) && !self.is_left_out(of, &chunk.claim);
        let earlier = self.logs.chunks.range(..from).map(|(_, chunk)| chunk).filter(is_wanted);
        let later = self.logs.chunks.range(from..).map(|(_, chunk)| chunk).filter(is_wanted);
        let chunks = earlier.chain(later.take(limit as usize + 1)).map(|chunk| IndexedChunk {
            step: self.logs.ends[&chunk.claim].step.clone(),
            place: chunk.place(),
            index: RowIndex::of(&chunk.rows),
        });
        Found { has_more_rows: rows.len() == limit as usize, rows, chunks: chunks.collect() }.into_page(from, limit)
    }

    fn stored(&self, row: &Row, content: StoredContent) -> StoredRow {
        let AttemptId { execution, attempt, .. } = row.claim;
        let RowPlace { change, first_line, lines } = row.place;
        let step = self.logs.ends[&row.claim].step.clone();
        StoredRow { change, step, execution, attempt, first_line, lines, content }
    }

    /// A query for the logs of a whole run leaves out the logs of its data rows.
    fn is_left_out(&self, of: &Selection, claim: &AttemptId) -> bool {
        of.execution.is_none() && self.is_of_data_row(claim)
    }

    fn is_of_data_row(&self, claim: &AttemptId) -> bool {
        let name = self.logs.ends.get(claim).and_then(|log| log.step.as_str().split('~').next()).unwrap_or_default();
        RowId::of_name(name).is_some() && self.steps_of(claim.run).all(|(_, _, view)| view.step.as_str() != name)
    }

    pub fn row_of_line(&self, execution: ExecutionId, attempt: Attempt, line: u64) -> Option<RowPlace> {
        let of_log = self.logs.places().filter(|(claim, _)| (claim.execution, claim.attempt) == (execution, attempt));
        of_log.map(|(_, place)| place).filter(|place| place.first_line <= line).max()
    }

    pub fn rows_before(&self, of: &Selection, before: u64, limit: u32) -> Vec<RowPlace> {
        let rows = self.logs.places().filter(|(claim, _)| is_selected(of, claim) && !self.is_left_out(of, claim));
        newest_before(rows.map(|(_, place)| place), before, limit)
    }
}
