//! The database's tables as maps, and its queries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

use longshore_core::LOST_WORKERS_KEPT;
use longshore_core::journal::{CacheKey, CacheRecord, Entry, Millis};
use longshore_core::view::{RunSummary, RunView, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::{Epoch, RunId, StepName, WorkerId};
use longshore_storage::store::batch::{Batch, OutboxRow, SecretRow};
use longshore_storage::store::documents::{Document, Kind};
use longshore_storage::store::recover::{Counters, JournalRow};
use longshore_storage::store::row_journal::StoredResult;
use longshore_storage::store::runs::{Changed, Cursor, RunFilter, RunState};
use longshore_storage::store::workers::{WorkerEntries, in_order};
use longshore_storage::store::{Journals, StoreError};
use tokio::time::Instant;

use super::logs::Logs;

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
    pub change: u64,
}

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
    pub(super) logs: Logs,
    pub cache: BTreeMap<CacheKey, CacheRecord>,
    pub pins: BTreeSet<RunId>,
    pub(super) index: super::cleanup::Index,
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
        self.logs.write(batch);
        self.write_index(batch);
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
        self.logs.delete(run);
        self.cache.retain(|_, record| record.log.run != run);
        self.pins.remove(&run);
        let own = run.0.simple().to_string();
        self.documents.retain(|(kind, id), _| *kind != Kind::ImagePin || !id.starts_with(&own));
    }

    pub fn run_bytes(&self, run: RunId) -> u64 {
        let entries = self.journal.values().filter(|row| row.entry.run() == Some(run)).count() * size_of::<Entry>();
        entries as u64 + self.logs.bytes(run)
    }

    pub fn entries_to_replay(&self) -> Vec<JournalRow> {
        let open = |run: RunId| self.runs.get(&run).is_some_and(|run| !run.done);
        let mut rows = self.journal_where(|entry| entry.run().is_some_and(open));
        let named = WorkerEntries { before: None, ..WorkerEntries::needed_by(&rows) };
        let live = self.workers().into_iter().filter_map(|(worker, lost_at)| lost_at.is_none().then_some(worker));
        let lost = self.lost().into_iter().rev().take(LOST_WORKERS_KEPT).map(|(worker, _)| worker);
        rows.extend(self.entries_of_workers(&named));
        rows.extend(self.entries_of_workers(&WorkerEntries::current(live.chain(lost).collect())));
        in_order(rows)
    }

    pub fn entries_of_workers(&self, wanted: &WorkerEntries) -> Vec<JournalRow> {
        wanted.among(self.journal_where(|entry| entry.run().is_none()))
    }

    pub fn journals(&self, runs: &[RunId]) -> Journals {
        let entries =
            |run: RunId| self.journal_where(|entry| entry.run() == Some(run)).into_iter().map(|row| row.entry);
        let journals = runs.iter().map(|run| (*run, Vec::from_iter(entries(*run))));
        journals.filter(|(_, entries)| !entries.is_empty()).map(|(run, entries)| (run, Ok(entries))).collect()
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
        let mut rows = self.journal_where(|entry| entry.run() == Some(run));
        rows.extend(self.entries_of_workers(&WorkerEntries::needed_by(&rows)));
        in_order(rows)
    }

    pub fn journal_where(&self, wanted: impl Fn(&Entry) -> bool) -> Vec<JournalRow> {
        let rows = self.journal.iter().filter(|(_, row)| wanted(&row.entry));
        rows.map(|(seq, row)| JournalRow { seq: *seq, at_ms: row.at_ms, entry: row.entry.clone() }).collect()
    }

    pub fn counters(&self) -> Counters {
        let runs = self.runs.values().map(|run| run.change);
        let steps = self.steps.values().map(|(change, _)| *change);
        let rows = self.logs.changes();
        Counters {
            seq: self.journal.keys().next_back().copied().unwrap_or(0),
            change: runs.chain(steps).chain(rows).max().unwrap_or(0),
            outbox: self.outbox.keys().next_back().copied().unwrap_or(0),
        }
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

    pub(super) fn steps_of(&self, run: RunId) -> impl Iterator<Item = (usize, u64, &StepView)> {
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
}
