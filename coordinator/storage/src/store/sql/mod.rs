//! The store in SQL: the same statements for every database.
//!
//! This folder is compiled once for each database. The parent module says what differs: the database (`Db`), how
//! writing and reading transactions begin (`BEGIN`, `BEGIN_READING`, `BEGIN_BY_INDEX`), its clock (`now_ms!`), its error code for a
//! locked row (`LOCKED`), how long to wait (`WRITE_MAX`, `READ_MAX`), and how one statement gets many rows (`insert`) or
//! many keys (`list`, `in_list!`, `table_of_list!`). The statements use only what both understand: `$1`, `ON CONFLICT` and 64-bit numbers.
//! Generic code would need a page of bounds on each function (`docs/internals/decisions/store.md`).

/// The condition that a row of `runs` is [unrecorded](crate::store::cleanup), exactly as its partial indexes have it.
macro_rules! unrecorded {
    () => {
        "CAST(recorded <> change AS INTEGER) = 1"
    };
}

mod cache;
mod contents;
mod documents;
mod epoch;
mod expiry;
mod log_rows;
mod logs;
mod recover;
mod references;
mod result_rows;
mod results;
mod retention;
mod run_list;
mod runs;
mod secrets;
mod workers;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use longshore_core::journal::{CacheKey, CacheRecord, Entry, Millis};
use longshore_core::view::{RowView, RunSummary, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::secret::Sealed;
use longshore_protocol::{Attempt, BlobHash, Epoch, ExecutionId, RunId, SnapshotId, StepName, WorkerId};
use longshore_wire::retention::KeptSnapshot;
use sqlx::query::QueryAs;
use sqlx::{Database, FromRow, Pool, Transaction};

use super::{BEGIN_BY_INDEX, BEGIN_READING, Db, READ_MAX, WRITE_MAX};
use crate::store::batch::{Batch, OutboxRow};
use crate::store::chunks::ChunkPlace;
use crate::store::cleanup::{Age, Expired, ExpiredRun, Expiry, Reference, UnrecordedRun};
use crate::store::documents::{DocumentRange, Kind};
use crate::store::log_rows::{RowPlace, Selection, StoredRow, UnsealedRows};
use crate::store::recover::{Counters, JournalRow, OpenLog};
use crate::store::results::ResultQuery;
use crate::store::row_journal::{RowJournal, StoredResult};
use crate::store::runs::{Changed, RunFilter, RunState, Submitted};
use crate::store::workers::WorkerEntries;
use crate::store::{Answer, Journals, ReaderConnections, Store, StoreError};

/// The migration that adds the index of references, the tables of workers, and the indexes for lists of runs.
const LONG_HISTORY: &str = "long history";

type Connection = <Db as Database>::Connection;

/// A database. Clones share its connections.
#[derive(Clone, Debug)]
pub struct SqlStore {
    /// The connections that are reserved for the writer.
    pub(super) writer: Pool<Db>,
    /// The connections for all other reads.
    pub(super) readers: Pool<Db>,
    /// Whether this process has migrated the tables. If not, they may have the schema of an older version.
    pub(super) is_migrated: bool,
}

impl SqlStore {
    /// Begins a transaction in which all reads see the same snapshot.
    async fn reading(&self) -> Result<Transaction<'static, Db>, StoreError> {
        Ok(self.readers.begin_with(BEGIN_READING).await?)
    }

    /// Like [`reading`](Self::reading), for queries that must not read whole tables.
    async fn reading_by_index(&self) -> Result<Transaction<'static, Db>, StoreError> {
        Ok(self.readers.begin_with(BEGIN_BY_INDEX).await?)
    }

    /// Runs one query that must not read whole tables.
    async fn fetch_by_index<T>(
        &self,
        query: QueryAs<'_, Db, T, <Db as Database>::Arguments>,
    ) -> Result<Vec<T>, StoreError>
    where
        T: Send + Unpin + for<'r> FromRow<'r, <Db as Database>::Row>,
    {
        let mut reading = self.reading_by_index().await?;
        let rows = query.fetch_all(&mut *reading).await?;
        reading.commit().await?;
        Ok(rows)
    }
}

/// Applies a timeout to a store operation. An operation that times out has written either everything or nothing.
fn within<'a, T: 'a>(
    limit: Option<Duration>,
    answer: impl Future<Output = Result<T, StoreError>> + Send + 'a,
) -> Answer<'a, T> {
    let Some(limit) = limit else { return Box::pin(answer) };
    Box::pin(async move { tokio::time::timeout(limit, answer).await.unwrap_or(Err(StoreError::Silent(limit))) })
}

/// Delegates to methods that are in one file per concern. [`Store`] documents what they do.
impl Store for SqlStore {
    fn take_epoch<'a>(&'a self, holder: &'a str) -> Answer<'a, Option<Epoch>> {
        within(WRITE_MAX, self.take_epoch(holder))
    }

    fn renew_epoch(&self, epoch: Epoch) -> Answer<'_, ()> {
        within(WRITE_MAX, self.renew_epoch(epoch))
    }

    fn release_epoch(&self, epoch: Epoch) -> Answer<'_, ()> {
        within(WRITE_MAX, self.release_epoch(epoch))
    }

    fn save<'a>(&'a self, epoch: Epoch, batch: &'a Batch) -> Answer<'a, ()> {
        within(WRITE_MAX, self.save(epoch, batch))
    }

    fn known_runs<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, BTreeSet<RunId>> {
        within(WRITE_MAX, self.known_runs(runs))
    }

    fn entries_to_replay(&self) -> Answer<'_, Vec<JournalRow>> {
        within(READ_MAX, self.entries_to_replay())
    }

    fn entries_to_recall(&self, run: RunId) -> Answer<'_, Vec<(Millis, Entry)>> {
        within(READ_MAX, self.entries_to_recall(run))
    }

    fn journal_of_workers(&self) -> Answer<'_, Vec<JournalRow>> {
        within(READ_MAX, self.journal_of_workers())
    }

    fn journal_and_view(&self, run: RunId) -> Answer<'_, Option<(Vec<JournalRow>, RunState)>> {
        within(READ_MAX, self.journal_and_view(run))
    }

    fn counters(&self) -> Answer<'_, Counters> {
        within(READ_MAX, self.counters())
    }

    fn outbox_after(&self, id: i64, limit: u32) -> Answer<'_, Vec<OutboxRow>> {
        within(READ_MAX, self.outbox_after(id, limit))
    }

    fn open_logs(&self) -> Answer<'_, Vec<OpenLog>> {
        within(READ_MAX, self.open_logs())
    }

    fn unsealed_rows<'a>(&'a self, logs: &'a [AttemptId]) -> Answer<'a, BTreeMap<AttemptId, UnsealedRows>> {
        within(READ_MAX, self.unsealed_rows(logs))
    }

    fn list_runs<'a>(&'a self, filter: &'a RunFilter, limit: u32) -> Answer<'a, Vec<RunSummary>> {
        within(READ_MAX, self.list_runs(filter, limit))
    }

    fn run(&self, run: RunId) -> Answer<'_, Option<RunState>> {
        within(READ_MAX, self.run(run))
    }

    fn submitted(&self, run: RunId) -> Answer<'_, Option<Submitted>> {
        within(READ_MAX, self.submitted(run))
    }

    fn summary(&self, run: RunId) -> Answer<'_, Option<(RunSummary, bool)>> {
        within(READ_MAX, self.summary(run))
    }

    fn step<'a>(&'a self, run: RunId, step: &'a StepName) -> Answer<'a, Option<StepView>> {
        within(READ_MAX, self.step(run, step))
    }

    fn results<'a>(&'a self, run: RunId, query: ResultQuery<'a>) -> Answer<'a, Vec<RowView>> {
        within(READ_MAX, self.results(run, query))
    }

    fn changes_after(&self, run: RunId, change: u64) -> Answer<'_, (Vec<(u64, Changed)>, bool)> {
        within(READ_MAX, self.changes_after(run, change))
    }

    fn log_rows<'a>(&'a self, of: &'a Selection, from: u64, limit: u32) -> Answer<'a, Vec<StoredRow>> {
        within(READ_MAX, self.log_rows(of, from, limit))
    }

    fn row_of_line(&self, execution: ExecutionId, attempt: Attempt, line: u64) -> Answer<'_, Option<RowPlace>> {
        within(READ_MAX, self.row_of_line(execution, attempt, line))
    }

    fn rows_before<'a>(&'a self, of: &'a Selection, before: u64, limit: u32) -> Answer<'a, Vec<RowPlace>> {
        within(READ_MAX, self.rows_before(of, before, limit))
    }

    fn small_chunks<'a>(&'a self, chunks: &'a [ChunkPlace]) -> Answer<'a, BTreeMap<ChunkPlace, Vec<u8>>> {
        within(READ_MAX, self.small_chunks(chunks))
    }

    fn entries_of(&self, run: RunId) -> Answer<'_, Vec<Entry>> {
        within(READ_MAX, self.entries_of(run))
    }

    fn cache_records<'a>(&'a self, keys: &'a [CacheKey]) -> Answer<'a, Vec<CacheRecord>> {
        within(WRITE_MAX, self.cache_records(keys))
    }

    fn secret<'a>(&'a self, tenant: &'a str, name: &'a str) -> Answer<'a, Option<Sealed>> {
        within(WRITE_MAX, self.secret(tenant, name))
    }

    fn secret_names<'a>(&'a self, tenant: &'a str) -> Answer<'a, BTreeMap<String, Millis>> {
        within(READ_MAX, self.secret_names(tenant))
    }

    fn first_entry(&self, run: RunId) -> Answer<'_, Option<Entry>> {
        within(READ_MAX, self.first_entry(run))
    }

    fn document<'a>(&'a self, kind: Kind, id: &'a str) -> Answer<'a, Option<String>> {
        within(READ_MAX, self.document(kind, id))
    }

    fn documents_for_writer<'a>(&'a self, kind: Kind, ids: &'a [String]) -> Answer<'a, BTreeMap<String, String>> {
        within(WRITE_MAX, documents::by_id(&self.writer, kind, ids))
    }

    fn documents<'a>(&'a self, range: DocumentRange<'a>) -> Answer<'a, Vec<String>> {
        within(READ_MAX, self.documents(range))
    }

    fn result<'a>(&'a self, run: RunId, step: &'a StepName, id: RowId) -> Answer<'a, Option<StoredResult>> {
        within(READ_MAX, self.result(run, step, id))
    }

    fn rows_keeping<'a>(
        &'a self,
        run: RunId,
        head: &'a StepName,
        after: RowId,
        limit: u32,
    ) -> Answer<'a, Vec<(RowId, RowJournal)>> {
        within(READ_MAX, self.rows_keeping(run, head, after, limit))
    }

    fn is_log_open<'a>(&'a self, claim: &'a AttemptId) -> Answer<'a, bool> {
        within(READ_MAX, self.is_log_open(claim))
    }

    fn pinned(&self) -> Answer<'_, Vec<RunId>> {
        within(READ_MAX, self.pinned())
    }

    fn pinned_runs(&self) -> Answer<'_, Vec<RunSummary>> {
        within(READ_MAX, self.pinned_runs())
    }

    fn entries_of_workers<'a>(&'a self, wanted: &'a WorkerEntries) -> Answer<'a, Vec<JournalRow>> {
        within(READ_MAX, self.entries_of_workers(wanted))
    }

    fn workers_for_writer<'a>(&'a self, workers: &'a BTreeSet<WorkerId>) -> Answer<'a, Vec<JournalRow>> {
        within(WRITE_MAX, self.workers_for_writer(workers))
    }

    fn lost_workers(&self, by_ms: Millis, limit: u32) -> Answer<'_, Vec<WorkerId>> {
        within(READ_MAX, self.lost_workers(by_ms, limit))
    }

    fn sizes_of_runs<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, BTreeMap<RunId, u64>> {
        within(READ_MAX, self.sizes_of_runs(runs))
    }

    fn journals<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, Journals> {
        within(READ_MAX, self.journals(runs))
    }

    fn unrecorded_runs(&self, only_done: bool, after: Option<RunId>, limit: u32) -> Answer<'_, Vec<UnrecordedRun>> {
        within(READ_MAX, self.unrecorded_runs(only_done, after, limit))
    }

    fn expired_runs<'a>(
        &'a self,
        expiry: &'a Expiry,
        which: Expired,
        after: Age,
        limit: u32,
    ) -> Answer<'a, Vec<ExpiredRun>> {
        within(READ_MAX, self.expired_runs(expiry, which, after, limit))
    }

    fn counted_bytes<'a>(&'a self, expiry: &'a Expiry) -> Answer<'a, u64> {
        within(READ_MAX, self.counted_bytes(expiry))
    }

    fn unmeasured_blobs(&self, limit: u32) -> Answer<'_, Vec<BlobHash>> {
        within(READ_MAX, self.unmeasured_blobs(limit))
    }

    fn deleted_runs(&self, after: Option<RunId>, limit: u32) -> Answer<'_, Vec<RunId>> {
        within(READ_MAX, self.deleted_runs(after, limit))
    }

    fn references_of<'a>(
        &'a self,
        runs: &'a [RunId],
        expiry: &'a Expiry,
        after: Option<&'a Reference>,
        limit: u32,
    ) -> Answer<'a, Vec<Reference>> {
        within(READ_MAX, self.references_of(runs, expiry, after, limit))
    }

    fn referenced_blobs<'a>(&'a self, blobs: &'a [BlobHash]) -> Answer<'a, BTreeSet<BlobHash>> {
        within(READ_MAX, self.referenced_blobs(blobs))
    }

    fn keepers<'a>(
        &'a self,
        snapshots: &'a [SnapshotId],
        tenant: Option<&'a str>,
    ) -> Answer<'a, BTreeMap<SnapshotId, (Millis, KeptSnapshot)>> {
        within(READ_MAX, self.keepers(snapshots, tenant))
    }

    fn outbox_rows(&self) -> Answer<'_, u64> {
        within(READ_MAX, self.outbox_rows())
    }

    fn leader(&self) -> Answer<'_, Option<String>> {
        within(WRITE_MAX, self.leader())
    }

    fn epoch(&self) -> Answer<'_, Epoch> {
        within(WRITE_MAX, self.epoch())
    }

    fn probe_readers(&self) -> futures_util::future::BoxFuture<'_, ReaderConnections> {
        Box::pin(async {
            let busy = self.readers.size().saturating_sub(self.readers.num_idle().try_into().unwrap_or(u32::MAX));
            // The caller measures the wait. A failure shows in that time, and in the reads that fail too.
            drop(self.readers.acquire().await);
            ReaderConnections { busy, free: self.readers.options().get_max_connections().saturating_sub(busy) }
        })
    }

    fn close(&self) -> futures_util::future::BoxFuture<'_, ()> {
        Box::pin(async {
            self.readers.close().await;
            self.writer.close().await;
        })
    }
}
