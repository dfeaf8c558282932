//! The store in SQL: the same statements for every database.
//!
//! This folder is compiled once for each database. The parent module says what differs: the database (`Db`), how
//! writing and reading transactions begin (`BEGIN`, `BEGIN_READING`), its clock (`now_ms!`), its error code for a
//! locked row (`LOCKED`), and how long to wait (`WRITE_MAX`, `READ_MAX`). The statements use only what both understand:
//! `$1`, `ON CONFLICT` and 64-bit numbers. Generic code would need a page of bounds on each function
//! (`docs/internals/decisions/store.md`).

mod cache;
mod contents;
mod documents;
mod epoch;
mod insert;
mod log_rows;
mod recover;
mod result_rows;
mod results;
mod retention;
mod runs;
mod secrets;
mod write;

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_core::journal::{CacheKey, CacheRecord, Entry, Millis};
use longshore_core::view::{RowView, RunSummary, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::secret::Sealed;
use longshore_protocol::{Attempt, Epoch, ExecutionId, RunId, StepName};
use sqlx::{Database, Pool, Transaction};

use super::{BEGIN_READING, Db, READ_MAX, WRITE_MAX};
use crate::store::batch::{Batch, OutboxRow};
use crate::store::documents::{DocumentRange, Kind};
use crate::store::log_rows::{RowPlace, Selection, StoredRow};
use crate::store::recover::{Counters, JournalRow, OpenLog};
use crate::store::results::ResultQuery;
use crate::store::row_journal::{RowJournal, StoredResult};
use crate::store::runs::{Changed, RunFilter, RunState, Submitted};
use crate::store::{Answer, Store, StoreError};

type Connection = <Db as Database>::Connection;
type Row = <Db as Database>::Row;

/// A database. Clones share its connections.
#[derive(Clone, Debug)]
pub struct SqlStore {
    /// The connections that are reserved for the writer.
    pub(super) writer: Pool<Db>,
    /// The connections for all other reads.
    pub(super) readers: Pool<Db>,
}

impl SqlStore {
    /// Begins a transaction in which all reads see the same snapshot.
    async fn reading(&self) -> Result<Transaction<'static, Db>, StoreError> {
        Ok(self.readers.begin_with(BEGIN_READING).await?)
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

    fn is_known(&self, run: RunId) -> Answer<'_, bool> {
        within(WRITE_MAX, self.is_known(run))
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

    fn open_rows<'a>(&'a self, claim: &'a AttemptId, from: u64, before: u64) -> Answer<'a, Vec<Vec<u8>>> {
        within(READ_MAX, self.open_rows(claim, from, before))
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

    fn is_mixed<'a>(
        &'a self,
        of: &'a Selection,
        execution: ExecutionId,
        attempt: Attempt,
        after: u64,
        before: u64,
    ) -> Answer<'a, bool> {
        within(READ_MAX, self.is_mixed(of, execution, attempt, after, before))
    }

    fn chunks(&self, execution: ExecutionId, attempt: Attempt) -> Answer<'_, Vec<(u64, u64)>> {
        within(READ_MAX, self.chunks(execution, attempt))
    }

    fn entries_of(&self, run: RunId) -> Answer<'_, Vec<Entry>> {
        within(READ_MAX, self.entries_of(run))
    }

    fn cache_records<'a>(&'a self, keys: &'a [CacheKey]) -> Answer<'a, Vec<CacheRecord>> {
        within(WRITE_MAX, self.cache_records(keys))
    }

    fn pushed_records<'a>(&'a self, after: Option<&'a CacheKey>, limit: u32) -> Answer<'a, Vec<CacheRecord>> {
        within(READ_MAX, self.pushed_records(after, limit))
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
        within(READ_MAX, documents::one(&self.readers, kind, id))
    }

    fn document_for_writer<'a>(&'a self, kind: Kind, id: &'a str) -> Answer<'a, Option<String>> {
        within(WRITE_MAX, documents::one(&self.writer, kind, id))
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

    fn run_bytes(&self, run: RunId) -> Answer<'_, u64> {
        within(READ_MAX, self.run_bytes(run))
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

    fn close(&self) -> futures_util::future::BoxFuture<'_, ()> {
        Box::pin(async {
            self.readers.close().await;
            self.writer.close().await;
        })
    }
}
