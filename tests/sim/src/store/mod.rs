//! A simulated database. Transactions take time; random faults make them fail or lose their response. It passes the
//! contract tests of SQLite (`tests/simulator/contracts.rs`).
//!
//! Several processes can use it. It has a clock of its own (P21).

mod cleanup;
mod logs;
mod results;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use longshore_core::journal::{CacheKey, CacheRecord, Entry, Millis};
use longshore_core::view::{RowView, RunSummary, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::process::simulated::Process;
use longshore_protocol::secret::Sealed;
use longshore_protocol::{Attempt, Epoch, ExecutionId, RunId, StepName};
use longshore_protocol::{BlobHash, SnapshotId, WorkerId};
use longshore_storage::store::Journals;
use longshore_storage::store::batch::{Batch, OutboxAbout, OutboxRow};
use longshore_storage::store::chunks::ChunkPlace;
use longshore_storage::store::cleanup::{Age, Expired, ExpiredRun, Expiry, Reference, UnrecordedRun};
use longshore_storage::store::documents::{Document, DocumentRange, Kind};
use longshore_storage::store::epoch::LAPSE_MS;
use longshore_storage::store::log_rows::{RowPlace, Selection, StoredRow, UnsealedRows};
use longshore_storage::store::recover::{Counters, JournalRow, OpenLog};
use longshore_storage::store::results::ResultQuery;
use longshore_storage::store::row_journal::{RowJournal, StoredResult};
use longshore_storage::store::runs::{Changed, RunFilter, RunState, Submitted};
use longshore_storage::store::workers::WorkerEntries;
use longshore_storage::store::{Answer, ReaderConnections, Store, StoreError};
use longshore_wire::retention::KeptSnapshot;
use parking_lot::Mutex;
use tokio::time::sleep;

pub use self::tables::{Saved, Tables};
use crate::plan::LEASE_TICKS;
use crate::world::{World, elsewhere, lock};

/// How long a transaction takes at most, in ms.
const SAVE_MS: u64 = 5;

/// How long a transaction takes at most on a slow disk, in ms. The leader's epoch may expire during that time.
const SLOW_MS: u64 = 4_000;

/// The database. Clones refer to the same one.
#[derive(Clone, Debug)]
pub struct SimDatabase {
    tables: Arc<Mutex<Tables>>,
    down: Arc<Mutex<bool>>,
    world: World,
}

/// A process's connection to the database.
#[derive(Debug)]
pub struct SimStore {
    database: SimDatabase,
    process: Option<Process>,
    closed: Mutex<bool>,
}

impl SimDatabase {
    /// An empty database.
    pub fn new(world: World) -> Self {
        Self { tables: Arc::new(Mutex::new(Tables::default())), down: Arc::default(), world }
    }

    /// Connects a simulated process to the database. Tests that have no such process pass `None`.
    pub fn connect(&self, process: Option<Process>) -> SimStore {
        SimStore { database: self.clone(), process, closed: Mutex::default() }
    }

    /// Sets whether the database fails every request.
    pub fn set_down(&self, down: bool) {
        *lock(&self.down) = down;
    }

    /// Stores a document before any process runs.
    pub fn put(&self, kind: Kind, id: String, document: Document) {
        lock(&self.tables).documents.insert((kind, id), document);
    }

    /// Reads the saved tables.
    pub fn read<T>(&self, read: impl FnOnce(&Tables) -> T) -> T {
        read(&lock(&self.tables))
    }
}

fn failed(reason: &str) -> StoreError {
    StoreError::Failed(reason.into())
}

impl SimStore {
    async fn point(&self) {
        if let Some(process) = &self.process {
            process.point().await;
        }
    }

    fn check_open(&self) -> Result<(), StoreError> {
        if *lock(&self.closed) {
            return Err(failed("it was closed"));
        }
        if *lock(&self.database.down) { Err(failed("no answer")) } else { Ok(()) }
    }

    /// Runs a transaction.
    async fn write<T>(&self, act: impl FnOnce(&mut Tables) -> Result<T, StoreError>) -> Result<T, StoreError> {
        self.check_open()?;
        self.point().await;
        let world = &self.database.world;
        let mut ms = world.rng().below(SAVE_MS + 1);
        if world.strikes("slow disk under the store", |noise| noise.save_slow) {
            ms = world.rng().below(SLOW_MS);
        }
        if ms > 0 {
            sleep(Duration::from_millis(ms)).await;
        }
        self.check_open()?;
        if world.strikes("transaction failed", |noise| noise.save_failed) {
            return Err(failed("the disk is full"));
        }
        let written = elsewhere(self.process.as_ref(), || act(&mut lock(&self.database.tables)))?;
        self.point().await;
        if world.strikes("transaction without an answer", |noise| noise.save_unanswered) {
            return Err(failed("the connection was lost"));
        }
        Ok(written)
    }

    fn read<'a, T: Send + 'a>(
        &'a self,
        read: impl FnOnce(&Tables) -> Result<T, StoreError> + Send + 'a,
    ) -> Answer<'a, T> {
        async move {
            self.check_open()?;
            self.point().await;
            elsewhere(self.process.as_ref(), || read(&lock(&self.database.tables)))
        }
        .boxed()
    }
}

impl Store for SimStore {
    fn take_epoch<'a>(&'a self, holder: &'a str) -> Answer<'a, Option<Epoch>> {
        let who = self.process.as_ref().map_or("", |process| process.name());
        self.write(move |tables| {
            let taken = tables.take_epoch(holder, LAPSE_MS);
            if let Some(epoch) = taken {
                self.database.world.note("epoch", epoch.0, || format!("{who} takes epoch {epoch}"));
            }
            Ok(taken)
        })
        .boxed()
    }

    fn renew_epoch(&self, epoch: Epoch) -> Answer<'_, ()> {
        self.write(move |tables| tables.touch(epoch)).boxed()
    }

    fn release_epoch(&self, epoch: Epoch) -> Answer<'_, ()> {
        self.write(move |tables| {
            tables.release(epoch);
            Ok(())
        })
        .boxed()
    }

    fn save<'a>(&'a self, epoch: Epoch, batch: &'a Batch) -> Answer<'a, ()> {
        self.write(move |tables| {
            tables.touch(epoch)?;
            let done: Vec<_> = batch.outbox_done.iter().filter_map(|id| tables.outbox.get(id)).cloned().collect();
            tables.write(epoch, batch)?;
            for row in &batch.entries {
                // A lease may end two ticks early: one was on its way already, and one is being counted.
                let lease = Duration::from_secs(u64::from(LEASE_TICKS) - 2);
                self.database.world.check(|checks| checks.saved(&row.entry, lease));
                self.database.world.note("entry", row.seq, || format!("epoch {epoch} #{} {:?}", row.seq, row.entry));
            }
            for row in done {
                if let OutboxAbout::Job { claim, .. } = &row.about {
                    self.database.world.check(|checks| checks.outbox_row_deleted(claim));
                }
            }
            Ok(())
        })
        .boxed()
    }

    fn known_runs<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, BTreeSet<RunId>> {
        self.read(move |tables| Ok(runs.iter().copied().filter(|run| tables.runs.contains_key(run)).collect()))
    }

    fn entries_to_replay(&self) -> Answer<'_, Vec<JournalRow>> {
        self.read(|tables| Ok(tables.entries_to_replay()))
    }

    fn entries_to_recall(&self, run: RunId) -> Answer<'_, Vec<(Millis, Entry)>> {
        self.read(move |tables| Ok(tables.recalled(run).into_iter().map(|row| (row.at_ms, row.entry)).collect()))
    }

    fn journal_of_workers(&self) -> Answer<'_, Vec<JournalRow>> {
        self.read(|tables| Ok(tables.journal_where(|entry| entry.run().is_none())))
    }

    fn journal_and_view(&self, run: RunId) -> Answer<'_, Option<(Vec<JournalRow>, RunState)>> {
        self.read(move |tables| Ok(tables.run(run).map(|shown| (tables.recalled(run), shown))))
    }

    fn counters(&self) -> Answer<'_, Counters> {
        self.read(|tables| Ok(tables.counters()))
    }

    fn outbox_after(&self, id: i64, limit: u32) -> Answer<'_, Vec<OutboxRow>> {
        self.read(move |tables| {
            Ok(tables.outbox.range(id + 1..).take(limit as usize).map(|(_, row)| row.clone()).collect())
        })
    }

    fn open_logs(&self) -> Answer<'_, Vec<OpenLog>> {
        self.read(|tables| Ok(tables.open_logs()))
    }

    fn unsealed_rows<'a>(&'a self, logs: &'a [AttemptId]) -> Answer<'a, BTreeMap<AttemptId, UnsealedRows>> {
        self.read(move |tables| Ok(logs.iter().map(|log| (log.clone(), tables.unsealed_rows(log))).collect()))
    }

    fn list_runs<'a>(&'a self, filter: &'a RunFilter, limit: u32) -> Answer<'a, Vec<RunSummary>> {
        self.read(move |tables| Ok(tables.list_runs(filter, limit)))
    }

    fn run(&self, run: RunId) -> Answer<'_, Option<RunState>> {
        self.read(move |tables| Ok(tables.run(run)))
    }

    fn submitted(&self, run: RunId) -> Answer<'_, Option<Submitted>> {
        self.read(move |tables| {
            let submitted = tables
                .runs
                .get(&run)
                .map(|row| Submitted { pipeline_hash: row.pipeline_hash.clone(), tenant: row.summary.tenant.clone() });
            Ok(submitted)
        })
    }

    fn summary(&self, run: RunId) -> Answer<'_, Option<(RunSummary, bool)>> {
        self.read(move |tables| Ok(tables.runs.get(&run).map(|row| (row.summary.clone(), row.done))))
    }

    fn step<'a>(&'a self, run: RunId, step: &'a StepName) -> Answer<'a, Option<StepView>> {
        self.read(move |tables| Ok(tables.step(run, step)))
    }

    fn results<'a>(&'a self, run: RunId, query: ResultQuery<'a>) -> Answer<'a, Vec<RowView>> {
        self.read(move |tables| Ok(tables.results(run, query)))
    }

    fn changes_after(&self, run: RunId, change: u64) -> Answer<'_, (Vec<(u64, Changed)>, bool)> {
        self.read(move |tables| Ok(tables.changes_after(run, change)))
    }

    fn log_rows<'a>(&'a self, of: &'a Selection, from: u64, limit: u32) -> Answer<'a, Vec<StoredRow>> {
        self.read(move |tables| Ok(tables.log_rows(of, from, limit)))
    }

    fn row_of_line(&self, execution: ExecutionId, attempt: Attempt, line: u64) -> Answer<'_, Option<RowPlace>> {
        self.read(move |tables| Ok(tables.row_of_line(execution, attempt, line)))
    }

    fn rows_before<'a>(&'a self, of: &'a Selection, before: u64, limit: u32) -> Answer<'a, Vec<RowPlace>> {
        self.read(move |tables| Ok(tables.rows_before(of, before, limit)))
    }

    fn small_chunks<'a>(&'a self, chunks: &'a [ChunkPlace]) -> Answer<'a, BTreeMap<ChunkPlace, Vec<u8>>> {
        self.read(move |tables| Ok(chunks.iter().filter_map(|it| Some((*it, tables.small_chunk(it)?))).collect()))
    }

    fn entries_of(&self, run: RunId) -> Answer<'_, Vec<Entry>> {
        self.read(move |tables| {
            let of_run = tables.journal.values().filter(|row| row.entry.run() == Some(run));
            Ok(of_run.map(|row| row.entry.clone()).collect())
        })
    }

    fn cache_records<'a>(&'a self, keys: &'a [CacheKey]) -> Answer<'a, Vec<CacheRecord>> {
        self.read(move |tables| Ok(keys.iter().filter_map(|key| tables.cache.get(key).cloned()).collect()))
    }

    fn result<'a>(&'a self, run: RunId, step: &'a StepName, id: RowId) -> Answer<'a, Option<StoredResult>> {
        self.read(move |tables| Ok(tables.results.get(&(run, step.clone(), id)).map(|(stored, _)| stored.clone())))
    }

    fn rows_keeping<'a>(
        &'a self,
        run: RunId,
        head: &'a StepName,
        after: RowId,
        limit: u32,
    ) -> Answer<'a, Vec<(RowId, RowJournal)>> {
        self.read(move |tables| {
            let rows = tables.results_after(run, head, after).filter(|(_, keeps)| *keeps);
            Ok(rows
                .filter_map(|(stored, _)| Some((stored.view.id, stored.journal.clone()?)))
                .take(limit as usize)
                .collect())
        })
    }

    fn is_log_open<'a>(&'a self, claim: &'a AttemptId) -> Answer<'a, bool> {
        self.read(move |tables| Ok(tables.is_log_open(claim)))
    }

    fn secret<'a>(&'a self, tenant: &'a str, name: &'a str) -> Answer<'a, Option<Sealed>> {
        self.read(move |tables| Ok(tables.secrets.get(&(tenant.into(), name.into())).map(|row| row.sealed.clone())))
    }

    fn secret_names<'a>(&'a self, tenant: &'a str) -> Answer<'a, BTreeMap<String, Millis>> {
        self.read(move |tables| {
            let own = tables.secrets.iter().filter(|((of, _), _)| of == tenant);
            Ok(own.map(|((_, name), row)| (name.clone(), row.set_at_ms)).collect())
        })
    }

    fn first_entry(&self, run: RunId) -> Answer<'_, Option<Entry>> {
        self.read(move |tables| {
            Ok(tables.journal.values().find(|row| row.entry.run() == Some(run)).map(|row| row.entry.clone()))
        })
    }

    fn document<'a>(&'a self, kind: Kind, id: &'a str) -> Answer<'a, Option<String>> {
        self.read(move |tables| Ok(tables.documents.get(&(kind, id.to_owned())).map(|found| found.json.clone())))
    }

    fn documents_for_writer<'a>(&'a self, kind: Kind, ids: &'a [String]) -> Answer<'a, BTreeMap<String, String>> {
        self.read(move |tables| {
            let found = |id: &String| Some((id.clone(), tables.documents.get(&(kind, id.clone()))?.json.clone()));
            Ok(ids.iter().filter_map(found).collect())
        })
    }

    fn documents<'a>(&'a self, range: DocumentRange<'a>) -> Answer<'a, Vec<String>> {
        self.read(move |tables| {
            let (after, before) = range.bounds();
            let all = tables.documents.iter();
            let within = all.filter(|((kind, id), _)| *kind == range.kind && after < *id && *id < before);
            Ok(within.take(range.limit as usize).map(|(_, found)| found.json.clone()).collect())
        })
    }

    fn pinned(&self) -> Answer<'_, Vec<RunId>> {
        self.read(move |tables| Ok(tables.pins.iter().copied().collect()))
    }

    fn pinned_runs(&self) -> Answer<'_, Vec<RunSummary>> {
        self.read(|tables| {
            let all = tables.list_runs(&RunFilter::default(), u32::MAX);
            Ok(all.into_iter().filter(|run| tables.pins.contains(&run.run)).collect())
        })
    }

    fn entries_of_workers<'a>(&'a self, wanted: &'a WorkerEntries) -> Answer<'a, Vec<JournalRow>> {
        self.read(move |tables| Ok(tables.entries_of_workers(wanted)))
    }

    fn workers_for_writer<'a>(&'a self, workers: &'a BTreeSet<WorkerId>) -> Answer<'a, Vec<JournalRow>> {
        self.read(move |tables| {
            let is_wanted =
                |known: &WorkerId| workers.iter().any(|it| it.as_str().eq_ignore_ascii_case(known.as_str()));
            Ok(tables
                .entries_of_workers(&WorkerEntries::current(tables.workers().into_keys().filter(is_wanted).collect())))
        })
    }

    fn lost_workers(&self, by_ms: Millis, limit: u32) -> Answer<'_, Vec<WorkerId>> {
        self.read(move |tables| Ok(tables.lost_workers(by_ms, limit)))
    }

    fn sizes_of_runs<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, BTreeMap<RunId, u64>> {
        self.read(move |tables| Ok(runs.iter().map(|run| (*run, tables.run_bytes(*run))).collect()))
    }

    fn journals<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, Journals> {
        self.read(move |tables| Ok(tables.journals(runs)))
    }

    fn unrecorded_runs(&self, only_done: bool, after: Option<RunId>, limit: u32) -> Answer<'_, Vec<UnrecordedRun>> {
        self.read(move |tables| Ok(tables.unrecorded_runs(only_done, after, limit)))
    }

    fn expired_runs<'a>(
        &'a self,
        expiry: &'a Expiry,
        which: Expired,
        after: Age,
        limit: u32,
    ) -> Answer<'a, Vec<ExpiredRun>> {
        self.read(move |tables| Ok(tables.expired_runs(expiry, which, after, limit)))
    }

    fn counted_bytes<'a>(&'a self, expiry: &'a Expiry) -> Answer<'a, u64> {
        self.read(move |tables| Ok(tables.counted_bytes(expiry)))
    }

    fn unmeasured_blobs(&self, limit: u32) -> Answer<'_, Vec<BlobHash>> {
        self.read(move |tables| Ok(tables.unmeasured_blobs(limit)))
    }

    fn deleted_runs(&self, after: Option<RunId>, limit: u32) -> Answer<'_, Vec<RunId>> {
        self.read(move |tables| Ok(tables.deleted_runs(after, limit)))
    }

    fn references_of<'a>(
        &'a self,
        runs: &'a [RunId],
        expiry: &'a Expiry,
        after: Option<&'a Reference>,
        limit: u32,
    ) -> Answer<'a, Vec<Reference>> {
        self.read(move |tables| Ok(tables.references_of(runs, expiry, after, limit)))
    }

    fn referenced_blobs<'a>(&'a self, blobs: &'a [BlobHash]) -> Answer<'a, BTreeSet<BlobHash>> {
        self.read(move |tables| Ok(tables.referenced_blobs().into_iter().filter(|blob| blobs.contains(blob)).collect()))
    }

    fn keepers<'a>(
        &'a self,
        snapshots: &'a [SnapshotId],
        tenant: Option<&'a str>,
    ) -> Answer<'a, BTreeMap<SnapshotId, (Millis, KeptSnapshot)>> {
        self.read(move |tables| Ok(tables.keepers(snapshots, tenant)))
    }

    fn outbox_rows(&self) -> Answer<'_, u64> {
        self.read(|tables| Ok(tables.outbox.len() as u64))
    }

    fn leader(&self) -> Answer<'_, Option<String>> {
        self.read(|tables| Ok(tables.holder(LAPSE_MS)))
    }

    fn epoch(&self) -> Answer<'_, Epoch> {
        self.read(|tables| Ok(Epoch(tables.epoch)))
    }

    fn probe_readers(&self) -> BoxFuture<'_, ReaderConnections> {
        std::future::ready(ReaderConnections::default()).boxed()
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        *lock(&self.closed) = true;
        std::future::ready(()).boxed()
    }
}
