//! The database's tables as maps, and its queries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

use longshore_core::journal::{CacheKey, CacheRecord, Entry, LogGap, Millis};
use longshore_core::view::{RunSummary, RunView, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, Epoch, ExecutionId, RunId, StepName, WorkerId};
use longshore_storage::store::StoreError;
use longshore_storage::store::batch::{Batch, OutboxRow, RowContent, SecretRow};
use longshore_storage::store::documents::{Document, Kind};
use longshore_storage::store::log_rows::{RowPlace, Selection, StoredContent, StoredRow};
use longshore_storage::store::recover::{Counters, JournalRow, OpenLog};
use longshore_storage::store::row_journal::StoredResult;
use longshore_storage::store::runs::{Changed, Cursor, RunFilter, RunState};
use longshore_wire::logs::packed::unpack;
use tokio::time::Instant;

/// A journal entry.
#[derive(Debug)]
pub struct Saved {
    pub at_ms: Millis,
    pub entry: Entry,
    /// The writer's epoch. The next field is the epoch that was current when the entry was written.
    pub by: Epoch,
    pub epoch: Epoch,
}

#[derive(Debug)]
pub struct RunRow {
    pub summary: RunSummary,
    pub pipeline_hash: String,
    pub done: bool,
    change: u64,
}

#[derive(Debug)]
struct LogRow {
    run: RunId,
    step: StepName,
    stored: Offsets,
    lines: u64,
    closed: bool,
}

#[derive(Debug)]
struct LinesRow {
    run: RunId,
    execution: ExecutionId,
    attempt: Attempt,
    first_line: u64,
    lines: u64,
    data: Option<Vec<u8>>,
    gap: Option<LogGap>,
}

type LogKey = (ExecutionId, Attempt);

/// The saved tables.
#[derive(Debug, Default)]
pub struct Tables {
    pub epoch: u64,
    /// When the epoch was last renewed, by the database's clock. `None` if it was released.
    renewed: Option<Instant>,
    holder: String,
    pub journal: BTreeMap<u64, Saved>,
    /// The number of each worker's last `Heard` entry, which replaces the one before.
    heard: BTreeMap<WorkerId, u64>,
    pub runs: BTreeMap<RunId, RunRow>,
    steps: BTreeMap<(RunId, usize), (u64, StepView)>,
    /// The results of rows. The flag says whether a result keeps any blobs or snapshots alive.
    pub results: BTreeMap<(RunId, StepName, RowId), (StoredResult, bool)>,
    /// For the checker: the entries that were removed from the journal when their rows finished.
    pub archived: BTreeMap<u64, Saved>,
    pub outbox: BTreeMap<i64, OutboxRow>,
    logs: BTreeMap<LogKey, LogRow>,
    rows: BTreeMap<u64, LinesRow>,
    chunks: BTreeMap<LogKey, BTreeMap<u64, u64>>,
    pub cache: BTreeMap<CacheKey, CacheRecord>,
    pub pins: BTreeSet<RunId>,
    pub secrets: BTreeMap<(String, String), SecretRow>,
    pub documents: BTreeMap<(Kind, String), Document>,
    /// For the checker: every control message, with the numbers of the journal entries in its transaction.
    pub orders: Vec<(Range<u64>, Vec<u8>)>,
}

impl Tables {
    /// The name that the leader gave when it took the epoch.
    pub fn holder(&self, lapse_ms: u64) -> Option<String> {
        let leads = self.renewed.is_some_and(|renewed| renewed.elapsed().as_millis() < u128::from(lapse_ms));
        leads.then(|| self.holder.clone())
    }

    pub fn take_epoch(&mut self, holder: &str, lapse_ms: u64) -> Option<Epoch> {
        if self.holder(lapse_ms).is_some() {
            return None;
        }
        holder.clone_into(&mut self.holder);
        self.epoch += 1;
        self.renewed = Some(Instant::now());
        Some(Epoch(self.epoch))
    }

    /// Renews the epoch. Fails if it is not the current one, so that an old leader writes nothing (P21).
    pub fn touch(&mut self, epoch: Epoch) -> Result<(), StoreError> {
        if epoch.0 != self.epoch {
            return Err(StoreError::Deposed(epoch));
        }
        self.renewed = Some(Instant::now());
        Ok(())
    }

    pub fn release(&mut self, epoch: Epoch) {
        if epoch.0 == self.epoch {
            self.renewed = None;
        }
    }

    pub fn write(&mut self, by: Epoch, batch: &Batch) -> Result<(), StoreError> {
        let epoch = Epoch(self.epoch);
        let taken = batch.entries.iter().find(|row| self.journal.contains_key(&row.seq));
        if let Some(row) = taken.filter(|_| by == epoch) {
            return Err(StoreError::Failed(format!("the journal has {} already", row.seq).into()));
        }
        if let Some(row) = batch.outbox.iter().find(|row| self.outbox.contains_key(&row.id)).filter(|_| by == epoch) {
            return Err(StoreError::Failed(format!("the outbox has {} already", row.id).into()));
        }
        let first = self.journal.last_key_value().map_or(0, |(seq, _)| seq + 1);
        let entries = first..batch.entries.last().map_or(first, |row| row.seq + 1);
        let orders = batch.outbox.iter().filter(|row| row.to.exchange.ends_with("control"));
        self.orders.extend(orders.map(|row| (entries.clone(), row.body.clone())));
        for row in &batch.entries {
            if let Entry::EventsProcessed { worker, .. } = &row.entry
                && let Some(before) = self.heard.insert(worker.clone(), row.seq)
            {
                self.journal.remove(&before);
            }
            self.journal.insert(row.seq, Saved { at_ms: row.at_ms, entry: row.entry.clone(), by, epoch });
        }
        self.archived.extend(batch.archived.iter().filter_map(|seq| self.journal.remove_entry(seq)));
        for row in &batch.results {
            let stored = StoredResult { view: row.view.clone(), journal: row.journal.clone() };
            self.results.insert((row.run, row.view.of.clone(), row.view.id), (stored, row.keeps));
        }
        for row in &batch.runs {
            let before = self.runs.get(&row.summary.run);
            let pipeline_hash = before.map_or(&row.pipeline_hash, |before| &before.pipeline_hash).clone();
            let line = RunRow { summary: row.summary.clone(), pipeline_hash, done: row.done, change: row.change };
            self.runs.insert(row.summary.run, line);
        }
        for row in &batch.steps {
            self.steps.insert((row.run, row.index), (row.change, row.view.clone()));
        }
        for row in &batch.outbox {
            self.outbox.insert(row.id, row.clone());
        }
        for id in &batch.outbox_done {
            self.outbox.remove(id);
        }
        self.write_logs(batch);
        self.cache.extend(batch.cache.clone());
        self.pins.extend(batch.pins.keys());
        self.pins.retain(|run| batch.pins.get(run) != Some(&false));
        for (id, row) in batch.secrets.clone() {
            match row {
                Some(row) => self.secrets.insert(id, row),
                None => self.secrets.remove(&id),
            };
        }
        self.write_documents(batch);
        batch.deleted.iter().for_each(|run| self.delete(*run));
        Ok(())
    }

    fn write_documents(&mut self, batch: &Batch) {
        if let Some(now) = batch.expire_documents {
            self.documents.retain(|_, document| document.expires_at_ms.is_none_or(|at| at >= now));
        }
        for (id, document) in batch.documents.clone() {
            match document {
                Some(document) => self.documents.insert(id, document),
                None => self.documents.remove(&id),
            };
        }
    }

    fn delete(&mut self, run: RunId) {
        self.journal.retain(|_, row| row.entry.run() != Some(run));
        self.runs.remove(&run);
        self.steps.retain(|(of, _), _| *of != run);
        self.results.retain(|(of, ..), _| *of != run);
        self.logs.retain(|_, log| log.run != run);
        self.rows.retain(|_, row| row.run != run);
        self.chunks.retain(|log, _| self.logs.contains_key(log));
        self.cache.retain(|_, record| record.log.run != run);
        self.pins.remove(&run);
        let own = run.0.simple().to_string();
        self.documents.retain(|(kind, id), _| *kind != Kind::ImagePin || !id.starts_with(&own));
    }

    pub fn is_log_open(&self, claim: &AttemptId) -> bool {
        self.logs.get(&key(claim)).is_some_and(|log| !log.closed)
    }

    pub fn run_bytes(&self, run: RunId) -> u64 {
        let entries = self.journal.values().filter(|row| row.entry.run() == Some(run)).count() * size_of::<Entry>();
        entries as u64 + self.logs.values().filter(|log| log.run == run).map(|log| log.stored.total()).sum::<u64>()
    }

    fn write_logs(&mut self, batch: &Batch) {
        for log in &batch.logs {
            self.logs.entry(key(&log.claim)).or_insert_with(|| LogRow {
                run: log.claim.run,
                step: log.step.clone(),
                stored: Offsets::default(),
                lines: 0,
                closed: false,
            });
        }
        for row in &batch.log_rows {
            let (lines, data, gap) = match &row.content {
                RowContent::Lines { lines, data } => (*lines, Some(data.clone()), None),
                RowContent::Gap(gap) => (0, None, Some(*gap)),
            };
            let AttemptId { run, execution, attempt } = row.claim;
            let line = LinesRow { run, execution, attempt, first_line: row.first_line, lines, data, gap };
            self.rows.insert(row.change, line);
        }
        for end in &batch.log_ends {
            if let Some(log) = self.logs.get_mut(&key(&end.claim)) {
                log.stored = end.stored;
                log.lines = end.lines;
                log.closed = end.closed;
            }
        }
        for chunk in &batch.chunks {
            let of = key(&chunk.claim);
            self.chunks.entry(of).or_default().insert(chunk.first_line, chunk.lines);
            let end = chunk.first_line + chunk.lines;
            let sealed = self.rows.values_mut().filter(|row| (row.execution, row.attempt) == of);
            for row in sealed.filter(|row| (chunk.first_line..end).contains(&row.first_line)) {
                row.data = None;
            }
        }
    }

    pub fn entries_to_replay(&self) -> Vec<JournalRow> {
        let open = |run: RunId| self.runs.get(&run).is_some_and(|run| !run.done);
        self.journal_where(|entry| entry.run().is_none_or(open))
    }

    /// The results of a step, in order.
    pub fn results_after(
        &self,
        run: RunId,
        step: &StepName,
        after: RowId,
    ) -> impl Iterator<Item = &(StoredResult, bool)> {
        let last = RowId { number: u64::MAX, repeat: u32::MAX };
        self.results
            .range((Excluded((run, step.clone(), after)), Included((run, step.clone(), last))))
            .map(|(_, row)| row)
    }

    pub fn recalled(&self, run: RunId) -> Vec<JournalRow> {
        let mut rows = self.journal_where(|entry| match entry {
            Entry::EventsProcessed { .. } => false,
            entry => entry.run().is_none_or(|of| of == run),
        });
        // Leave out entries about workers that come after the run's last entry.
        let last = rows.iter().rposition(|row| row.entry.run().is_some());
        rows.truncate(last.map_or(0, |last| last + 1));
        rows
    }

    pub fn journal_where(&self, wanted: impl Fn(&Entry) -> bool) -> Vec<JournalRow> {
        let rows = self.journal.iter().filter(|(_, row)| wanted(&row.entry));
        rows.map(|(seq, row)| JournalRow { seq: *seq, at_ms: row.at_ms, entry: row.entry.clone() }).collect()
    }

    pub fn counters(&self) -> Counters {
        let runs = self.runs.values().map(|run| run.change);
        let steps = self.steps.values().map(|(change, _)| *change);
        let rows = self.rows.keys().copied();
        Counters {
            seq: self.journal.keys().next_back().copied().unwrap_or(0),
            change: runs.chain(steps).chain(rows).max().unwrap_or(0),
            outbox: self.outbox.keys().next_back().copied().unwrap_or(0),
        }
    }

    pub fn open_logs(&self) -> Result<Vec<OpenLog>, StoreError> {
        let grows = |log: &LogRow| !log.closed && self.runs.get(&log.run).is_some_and(|run| !run.done);
        let mut open = Vec::new();
        for ((execution, attempt), log) in self.logs.iter().filter(|(_, log)| grows(log)) {
            let claim = AttemptId { run: log.run, execution: *execution, attempt: *attempt };
            let chunks = self.chunks.get(&(*execution, *attempt));
            let open_from = chunks.and_then(|chunks| chunks.last_key_value()).map_or(1, |(first, lines)| first + lines);
            let mut open_before = log.stored;
            let mut open_bytes = 0;
            for data in self.open_rows(&claim, open_from, u64::MAX) {
                for run in unpack(&data)? {
                    let start = open_before.of_mut(run.stream);
                    *start = (*start).min(run.offset);
                    open_bytes += run.weight() as u64;
                }
            }
            open.push(OpenLog { claim, stored: log.stored, lines: log.lines, open_from, open_before, open_bytes });
        }
        Ok(open)
    }

    pub fn open_rows(&self, claim: &AttemptId, from: u64, before: u64) -> Vec<Vec<u8>> {
        let rows = self.rows.values().filter(|row| (row.execution, row.attempt) == key(claim));
        rows.filter(|row| (from..before).contains(&row.first_line)).filter_map(|row| row.data.clone()).collect()
    }

    pub fn list_runs(&self, filter: &RunFilter, limit: u32) -> Vec<RunSummary> {
        let mut runs: Vec<RunSummary> =
            self.runs.values().map(|row| &row.summary).filter(|run| filter.matches(run)).cloned().collect();
        runs.sort_by_key(|run| std::cmp::Reverse(Cursor::at(run)));
        runs.truncate(limit as usize);
        runs
    }

    pub fn run(&self, run: RunId) -> Option<RunState> {
        let row = self.runs.get(&run)?;
        let steps: Vec<_> = self.steps_of(run).collect();
        let change = steps.iter().map(|(_, change, _)| *change).fold(row.change, u64::max);
        let steps = steps.into_iter().map(|(_, _, view)| view.clone()).collect();
        Some(RunState { view: RunView { summary: row.summary.clone(), steps }, change, done: row.done })
    }

    fn steps_of(&self, run: RunId) -> impl Iterator<Item = (usize, u64, &StepView)> {
        let range = (run, 0)..=(run, usize::MAX);
        self.steps.range(range).map(|((_, index), (change, view))| (*index, *change, view))
    }

    pub fn step(&self, run: RunId, step: &StepName) -> Option<StepView> {
        let of_row = || {
            let (member, id) = RowId::of_name(step.as_str())?;
            Some(&self.results.get(&(run, member, id))?.0.view.view)
        };
        self.steps_of(run).map(|(_, _, view)| view).find(|view| view.step == *step).or_else(of_row).cloned()
    }

    pub fn changes_after(&self, run: RunId, after: u64) -> (Vec<(u64, Changed)>, bool) {
        let Some(row) = self.runs.get(&run) else { return (Vec::new(), false) };
        let steps = self.steps_of(run).filter(|(_, change, _)| *change > after);
        let mut changed: Vec<_> = steps.map(|(_, change, view)| (change, Changed::Step(view.clone()))).collect();
        if row.change > after {
            changed.push((row.change, Changed::Run(row.summary.clone())));
        }
        changed.sort_by_key(|(change, _)| *change);
        (changed, row.done)
    }

    fn selected<'a>(&'a self, of: &'a Selection) -> impl DoubleEndedIterator<Item = (&'a u64, &'a LinesRow)> {
        self.rows.iter().filter(move |(_, row)| match (of.execution, of.attempt) {
            (None, _) => row.run == of.run,
            (Some(execution), None) => row.execution == execution,
            (Some(execution), Some(attempt)) => row.execution == execution && row.attempt == attempt,
        })
    }

    pub fn log_rows(&self, of: &Selection, from: u64, limit: u32) -> Result<Vec<StoredRow>, StoreError> {
        let mut rows = self.selected(of).filter(|(change, _)| **change >= from).peekable();
        let mut found = Vec::new();
        while let Some((change, row)) = rows.next().filter(|_| found.len() < limit as usize) {
            if !self.is_left_out(of, row) {
                found.push(self.stored(*change, row)?);
            } else if rows.peek().is_none() {
                found.push(StoredRow { content: StoredContent::LeftOut, ..self.stored(*change, row)? });
            }
        }
        Ok(found)
    }

    /// A query for the logs of a whole run leaves out the logs of its data rows.
    fn is_left_out(&self, of: &Selection, row: &LinesRow) -> bool {
        let log = self.logs.get(&(row.execution, row.attempt)).filter(|_| of.execution.is_none());
        let name = log.and_then(|log| log.step.as_str().split('~').next()).unwrap_or_default();
        RowId::of_name(name).is_some() && self.steps_of(of.run).all(|(_, _, view)| view.step.as_str() != name)
    }

    fn stored(&self, change: u64, row: &LinesRow) -> Result<StoredRow, StoreError> {
        let LinesRow { execution, attempt, first_line, lines, .. } = *row;
        let of = (execution, attempt);
        let bad = |why: &str| StoreError::Unreadable { what: "a log row", why: why.to_owned() };
        let content = match (&row.data, &row.gap) {
            (Some(data), _) => StoredContent::Open(data.clone()),
            (None, Some(gap)) => StoredContent::Gap(*gap),
            (None, None) => {
                let chunk = self.chunks.get(&of).and_then(|chunks| chunks.range(..=first_line).next_back());
                let (chunk, _) = chunk.ok_or_else(|| bad("neither bytes nor a chunk"))?;
                StoredContent::Sealed { chunk: *chunk }
            }
        };
        let step = self.logs.get(&of).ok_or_else(|| bad("no log"))?.step.clone();
        Ok(StoredRow { change, step, execution, attempt, first_line, lines, content })
    }

    pub fn row_of_line(&self, execution: ExecutionId, attempt: Attempt, line: u64) -> Option<RowPlace> {
        let rows = self.rows.iter().filter(|(_, row)| (row.execution, row.attempt) == (execution, attempt));
        rows.filter(|(_, row)| row.first_line <= line)
            .max_by_key(|(change, row)| (row.first_line, **change))
            .map(|(change, row)| place(*change, row))
    }

    pub fn rows_before(&self, of: &Selection, before: u64, limit: u32) -> Vec<RowPlace> {
        let rows = self.selected(of).rev().filter(|(change, row)| **change < before && !self.is_left_out(of, row));
        rows.take(limit as usize).map(|(change, row)| place(*change, row)).collect()
    }

    pub fn is_mixed(&self, of: &Selection, execution: ExecutionId, attempt: Attempt, after: u64, before: u64) -> bool {
        let mut others = self.selected(of).filter(|(_, row)| row.execution != execution || row.attempt != attempt);
        others.any(|(change, _)| (after + 1..before).contains(change))
    }

    pub fn chunks_of(&self, execution: ExecutionId, attempt: Attempt) -> Vec<(u64, u64)> {
        let chunks = self.chunks.get(&(execution, attempt));
        chunks.into_iter().flatten().map(|(first, lines)| (*first, *lines)).collect()
    }
}

fn place(change: u64, row: &LinesRow) -> RowPlace {
    RowPlace { change, first_line: row.first_line, lines: row.lines }
}

fn key(claim: &AttemptId) -> LogKey {
    (claim.execution, claim.attempt)
}
