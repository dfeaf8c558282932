//! The store, which is the coordinator's database. It holds the journal, the *read tables* with the current views of
//! runs and steps, the outbox, and the log lines that are not in chunk files.
//!
//! [`Store`] is the contract. [`sqlite`] keeps everything in one file, [`postgres`] on a server. By concern:
//!
//! * [`epoch`] decides who leads (P21). It is a row that is taken by compare-and-set and renewed by every transaction.
//! * [`batch`] is the only way to write: everything that follows from a batch of inputs, in one transaction (P3).
//! * [`recover`] has what a new leader reads: entries of open runs, messages in the outbox, and open logs.
//! * [`runs`], [`results`], [`log_rows`] and [`chunks`] have the types that the API reads.
//! * [`row_journal`] keeps the entries of data rows that have left the journal (P32).
//! * [`cleanup`] is the index of what runs refer to, and [`workers`] selects the journal's entries about workers.
//! * [`documents`] holds the state that does not belong to a run.
//!
//! All databases share the SQL statements in `sql/`. Each has a folder of migrations.

pub mod batch;
pub mod chunks;
pub mod cleanup;
pub mod contents;
pub mod documents;
pub mod epoch;
pub mod log_rows;
mod migrations;
pub mod postgres;
pub mod postgres_dump;
pub mod recover;
pub mod results;
pub mod row_journal;
pub mod runs;
pub mod sqlite;
mod value;
pub mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use batch::{Batch, OutboxRow};
use chunks::ChunkPlace;
use cleanup::{Age, Expired, ExpiredRun, Expiry, Reference, UnrecordedRun};
use documents::{DocumentRange, Kind};
use futures_util::future::BoxFuture;
use log_rows::{RowPlace, Selection, StoredRow, UnsealedRows};
use longshore_core::journal::{CacheKey, CacheRecord, Entry, Millis};
use longshore_core::view::{RowView, RunSummary, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::event::AttemptId;
use longshore_protocol::secret::Sealed;
use longshore_protocol::{Attempt, BlobHash, Epoch, ExecutionId, RunId, SnapshotId, StepName, WorkerId};
use longshore_wire::logs::packed::UnreadableLog;
use longshore_wire::retention::KeptSnapshot;
use recover::{Counters, JournalRow, OpenLog};
use results::ResultQuery;
use row_journal::{RowJournal, StoredResult};
use runs::{Changed, RunFilter, RunState, Submitted};
use serde::de::DeserializeOwned;
use workers::WorkerEntries;

/// The future that a store's methods return.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

/// The journal entries of some runs, in order. A run with an entry that cannot be read has that error instead.
pub type Journals = BTreeMap<RunId, Result<Vec<Entry>, StoreError>>;

/// Keeps everything that must outlive a coordinator. The kind of store is known when a process starts, so the rest uses
/// `Arc<dyn Store>`. A boxed future costs nothing compared with a transaction.
///
/// INVARIANT: every implementation keeps these rules (`tests/src/store_contract`):
///
/// * *Saved means on disk.* What a writing method has answered with `Ok` survives a crash of the process and of its
///   host. What it has not answered yet is either there completely or not at all.
/// * *After an error of a writing method, the batch may be written or not.* Only [`StoreError::Deposed`] means that it
///   is not. The answer may be lost after the write, so the leader ends its term and starts again from what it reads
///   back.
/// * *Two processes may use one store at the same time.* Only the holder of the epoch writes (P21); everybody may read.
/// * Reading methods change nothing, and see each batch completely or not at all. They may be called at any time, in
///   any number at once, and do not wait for the writer.
/// * A future that is dropped before its end has written everything or nothing.
pub trait Store: std::fmt::Debug + Send + Sync {
    /// Makes this process the leader by taking the next epoch. That succeeds if the current epoch was released, or was
    /// not renewed for [`LAPSE_MS`](epoch::LAPSE_MS) by the store's own clock. The callers' clocks do not matter.
    /// Returns `None` if another process leads. If several processes try at once, one succeeds. `holder` tells the
    /// others who leads.
    fn take_epoch<'a>(&'a self, holder: &'a str) -> Answer<'a, Option<Epoch>>;

    /// Renews the epoch without writing anything else, for an idle leader. Fails with [`StoreError::Deposed`] like
    /// [`save`](Self::save).
    fn renew_epoch(&self, epoch: Epoch) -> Answer<'_, ()>;

    /// Releases the epoch, so that a standby need not wait for it to lapse. Does nothing if another process holds it.
    fn release_epoch(&self, epoch: Epoch) -> Answer<'_, ()>;

    /// The only way to write: saves the whole batch or nothing, and renews the epoch. Fails with
    /// [`StoreError::Deposed`] if another epoch was taken since. The check is part of the transaction, because a read
    /// before it would not keep a deposed leader from writing (P21). Only the leader's writer calls this, one batch at
    /// a time.
    fn save<'a>(&'a self, epoch: Epoch, batch: &'a Batch) -> Answer<'a, ()>;

    /// Those of these runs that exist. Used by the writer, which must not wait for readers.
    fn known_runs<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, BTreeSet<RunId>>;

    /// The entries of every run that is not done, in order with those of the workers that a new leader needs: the
    /// workers that these runs name, the live workers, and the [last](longshore_core::LOST_WORKERS_KEPT) lost ones.
    fn entries_to_replay(&self) -> Answer<'_, Vec<JournalRow>>;

    /// The journal entries that are needed to load a finished run into the core again, in order. These are the run's
    /// entries, and the workers' entries that they [need](WorkerEntries::needed_by).
    fn entries_to_recall(&self, run: RunId) -> Answer<'_, Vec<(Millis, Entry)>>;

    /// All of the journal's entries about workers, in order. Their number grows with the age of the fleet.
    fn journal_of_workers(&self) -> Answer<'_, Vec<JournalRow>>;

    /// Reads the journal entries that would [restore](Self::entries_to_recall) a run, and the run as the API shows it,
    /// from one consistent snapshot. Returns `None` if the run is unknown.
    fn journal_and_view(&self, run: RunId) -> Answer<'_, Option<(Vec<JournalRow>, RunState)>>;

    /// The last numbers that were assigned to a journal entry, a change and an outbox message.
    fn counters(&self) -> Answer<'_, Counters>;

    /// At most `limit` messages of the outbox after this id, in order.
    fn outbox_after(&self, id: i64, limit: u32) -> Answer<'_, Vec<OutboxRow>>;

    /// The logs that may still grow, of runs that are not done.
    fn open_logs(&self) -> Answer<'_, Vec<OpenLog>>;

    /// Reads the rows of these logs that are in no chunk yet, to seal them. Returns nothing while a coordinator before
    /// 0.5.0 uses the store, because that one would not find the lines of a new chunk.
    fn unsealed_rows<'a>(&'a self, logs: &'a [AttemptId]) -> Answer<'a, BTreeMap<AttemptId, UnsealedRows>>;

    /// At most `limit` runs, newest first.
    fn list_runs<'a>(&'a self, filter: &'a RunFilter, limit: u32) -> Answer<'a, Vec<RunSummary>>;

    /// Reads a run and its steps from one consistent snapshot.
    fn run(&self, run: RunId) -> Answer<'_, Option<RunState>>;

    /// The pipeline hash and the tenant with which a run was submitted. `None` if the run is unknown.
    fn submitted(&self, run: RunId) -> Answer<'_, Option<Submitted>>;

    /// A run without its steps, and whether it is done.
    fn summary(&self, run: RunId) -> Answer<'_, Option<(RunSummary, bool)>>;

    /// Looks up one step of a run by name. The name can also be that of a data row, such as `solve#17`.
    fn step<'a>(&'a self, run: RunId, step: &'a StepName) -> Answer<'a, Option<StepView>>;

    /// One page of a step's data rows that have started. Do not call this on a store older than format 7, which has no
    /// steps with rows.
    fn results<'a>(&'a self, run: RunId, query: ResultQuery<'a>) -> Answer<'a, Vec<RowView>>;

    /// The changes of a run after this change number, in order and with their numbers, and whether the run is done.
    /// Both are read from one snapshot.
    fn changes_after(&self, run: RunId, change: u64) -> Answer<'_, (Vec<(u64, Changed)>, bool)>;

    /// Reads the next log rows in order, without skipping any, starting at the change number `from`. If there are two
    /// or more such rows, at least two are returned. At most `limit` rows come with their lines, and a `limit` above
    /// [`ROWS_OF_ANY_SIZE`](log_rows::ROWS_OF_ANY_SIZE) returns at most [`PAGE_BYTES`](log_rows::PAGE_BYTES) of lines.
    /// There can be more rows that are sealed.
    ///
    /// If a whole run is selected, the logs of `for_each` data rows are left out. A
    /// [marker](log_rows::StoredContent::LeftOut) at the end lets the reader skip past them.
    fn log_rows<'a>(&'a self, of: &'a Selection, from: u64, limit: u32) -> Answer<'a, Vec<StoredRow>>;

    /// The row that holds a line of one log. If the log is shorter, its last row.
    fn row_of_line(&self, execution: ExecutionId, attempt: Attempt, line: u64) -> Answer<'_, Option<RowPlace>>;

    /// At most `limit` rows before a change, newest first, without their lines. Leaves out the same logs as
    /// [`log_rows`](Self::log_rows).
    fn rows_before<'a>(&'a self, of: &'a Selection, before: u64, limit: u32) -> Answer<'a, Vec<RowPlace>>;

    /// The packed lines of chunks that are [in the database](ChunkPlace::in_database). Those of deleted runs are missing.
    fn small_chunks<'a>(&'a self, chunks: &'a [ChunkPlace]) -> Answer<'a, BTreeMap<ChunkPlace, Vec<u8>>>;

    /// The whole journal of one run, for tests and for people.
    fn entries_of(&self, run: RunId) -> Answer<'_, Vec<Entry>>;

    /// The cache records that exist for these keys, in any order. Uses the writer's connection, so that the writer does
    /// not wait behind other reads.
    fn cache_records<'a>(&'a self, keys: &'a [CacheKey]) -> Answer<'a, Vec<CacheRecord>>;

    /// Reads a tenant's encrypted secret. Uses the writer's connection, so that the writer does not wait behind other
    /// reads.
    fn secret<'a>(&'a self, tenant: &'a str, name: &'a str) -> Answer<'a, Option<Sealed>>;

    /// The names of a tenant's secrets, each with the time at which it was set.
    fn secret_names<'a>(&'a self, tenant: &'a str) -> Answer<'a, BTreeMap<String, Millis>>;

    /// The first journal entry of a run, which has its pipeline.
    fn first_entry(&self, run: RunId) -> Answer<'_, Option<Entry>>;

    /// The content of a document.
    fn document<'a>(&'a self, kind: Kind, id: &'a str) -> Answer<'a, Option<String>>;

    /// The contents of those of these documents that exist, by id. Used by the writer, which must not wait for readers.
    fn documents_for_writer<'a>(&'a self, kind: Kind, ids: &'a [String]) -> Answer<'a, BTreeMap<String, String>>;

    /// The contents of some documents, sorted by id.
    fn documents<'a>(&'a self, range: DocumentRange<'a>) -> Answer<'a, Vec<String>>;

    /// The stored result of one step for one data row. `None` if the row has not started.
    fn result<'a>(&'a self, run: RunId, step: &'a StepName, id: RowId) -> Answer<'a, Option<StoredResult>>;

    /// At most `limit` finished data rows that refer to blobs or snapshots, in order. `head` is the step with
    /// `for_each`.
    fn rows_keeping<'a>(
        &'a self,
        run: RunId,
        head: &'a StepName,
        after: RowId,
        limit: u32,
    ) -> Answer<'a, Vec<(RowId, RowJournal)>>;

    /// Whether a log exists and may still grow.
    fn is_log_open<'a>(&'a self, claim: &'a AttemptId) -> Answer<'a, bool>;

    /// The pinned runs, by id.
    fn pinned(&self) -> Answer<'_, Vec<RunId>>;

    /// The pinned runs that exist, newest first.
    fn pinned_runs(&self) -> Answer<'_, Vec<RunSummary>>;

    /// The entries of some workers, in order.
    fn entries_of_workers<'a>(&'a self, wanted: &'a WorkerEntries) -> Answer<'a, Vec<JournalRow>>;

    /// The [current](WorkerEntries::current) entries of these workers. Case is ignored, because the name of a snapshot
    /// has its worker's id in lower case. Used by the writer, which must not wait for readers.
    fn workers_for_writer<'a>(&'a self, workers: &'a BTreeSet<WorkerId>) -> Answer<'a, Vec<JournalRow>>;

    /// At most `limit` workers that were lost by this time and still have their queues, in the order of their losses.
    fn lost_workers(&self, by_ms: Millis, limit: u32) -> Answer<'_, Vec<WorkerId>>;

    /// About how many bytes the journal entries, views and logs of each of these runs take, their chunks included.
    fn sizes_of_runs<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, BTreeMap<RunId, u64>>;

    /// The journals of those of these runs that have one.
    fn journals<'a>(&'a self, runs: &'a [RunId]) -> Answer<'a, Journals>;

    /// At most `limit` [unrecorded](cleanup) runs after this one, by id.
    fn unrecorded_runs(&self, only_done: bool, after: Option<RunId>, limit: u32) -> Answer<'_, Vec<UnrecordedRun>>;

    /// At most `limit` expired runs after this place, oldest first.
    fn expired_runs<'a>(
        &'a self,
        expiry: &'a Expiry,
        which: Expired,
        after: Age,
        limit: u32,
    ) -> Answer<'a, Vec<ExpiredRun>>;

    /// The size of all deletable runs except the expired sandboxes, with their measured blobs. A blob counts once.
    fn counted_bytes<'a>(&'a self, expiry: &'a Expiry) -> Answer<'a, u64>;

    /// At most `limit` of the referenced blobs whose size the index does not have.
    fn unmeasured_blobs(&self, limit: u32) -> Answer<'_, Vec<BlobHash>>;

    /// At most `limit` deleted runs after this one, by id, whose references have not been released.
    fn deleted_runs(&self, after: Option<RunId>, limit: u32) -> Answer<'_, Vec<RunId>>;

    /// The next references of these runs, at most `limit` and none only at the end. Expired runs count as deleted.
    fn references_of<'a>(
        &'a self,
        runs: &'a [RunId],
        expiry: &'a Expiry,
        after: Option<&'a Reference>,
        limit: u32,
    ) -> Answer<'a, Vec<Reference>>;

    /// Those of these blobs to which the index has a reference, even one of a deleted run.
    fn referenced_blobs<'a>(&'a self, blobs: &'a [BlobHash]) -> Answer<'a, BTreeSet<BlobHash>>;

    /// For each of these snapshots, the newest run that the index has a reference of, with the time of its submission.
    /// With `tenant`, only that tenant's runs and those of its repositories' forks count.
    fn keepers<'a>(
        &'a self,
        snapshots: &'a [SnapshotId],
        tenant: Option<&'a str>,
    ) -> Answer<'a, BTreeMap<SnapshotId, (Millis, KeptSnapshot)>>;

    /// How many messages are in the outbox.
    fn outbox_rows(&self) -> Answer<'_, u64>;

    /// Returns the current leader, as the `holder` string that it gave when it took the epoch. Returns `None` if the
    /// epoch was released or has expired. This call also serves as a cheap health check of the store.
    fn leader(&self) -> Answer<'_, Option<String>>;

    /// Returns the last epoch that was taken, even if it has expired. Does not wait for a running transaction.
    fn epoch(&self) -> Answer<'_, Epoch>;

    /// Says how many of the readers' connections are in use, after waiting for one of them as a read would. Sends no
    /// statement. The answer also comes if no connection becomes free in time.
    fn probe_readers(&self) -> BoxFuture<'_, ReaderConnections>;

    /// Closes the store. Its methods fail afterwards.
    fn close(&self) -> BoxFuture<'_, ()>;
}

/// How many connections for reading a store uses, and how many more it could use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReaderConnections {
    /// The connections on which a read is under way.
    pub busy: u32,
    /// The idle connections, and those that the store has not opened yet.
    pub free: u32,
}

/// Why the store could not do something.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process has become the leader. Nothing was written (P21).
    #[error("epoch {0} no longer leads")]
    Deposed(Epoch),
    /// The database's own error: a full disk, a damaged file, a lost connection.
    #[error("the store failed: {0}")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The disk of a SQLite file has no bytes or no inodes left.
    #[error("cannot open {0}: its disk is full (see `df` and `df -i`); free some megabytes there, and try again")]
    DiskFull(PathBuf),
    /// The database did not respond in time. The operation might still have taken effect.
    #[error("the store did not answer within {} s", .0.as_secs())]
    Silent(Duration),
    /// A pooler in front of the database shares sessions between connections.
    #[error(
        "a pooler shares database sessions between connections, but Longshore needs one for each connection (PgBouncer: \
         pool_mode = session)"
    )]
    SharedSession,
    /// The database cannot be reached or migrated.
    #[error("cannot use the database at {address}: {error}")]
    Unusable {
        /// The database's address, without a password.
        address: String,
        /// The reason.
        error: Box<StoreError>,
    },
    /// The tables belong to another version of Longshore.
    #[error("cannot migrate the store: {0}")]
    Migrate(#[from] sqlx::migrate::MigrateError),
    /// Stored data cannot be read.
    #[error("the store holds {what} that cannot be read: {why}")]
    Unreadable {
        /// The kind of data.
        what: &'static str,
        /// The reader's error.
        why: String,
    },
    /// The file does not exist.
    #[error("there is no store at {0}")]
    Missing(PathBuf),
}

impl From<sqlx::Error> for StoreError {
    fn from(error: sqlx::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<std::io::Error> for StoreError {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.into())
    }
}

/// Converts a number to SQL's signed type. The stored numbers (bytes, lines, milliseconds) stay far below 2^63.
pub fn sql(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Converts a number from SQL's signed type. The stored counts are never negative.
pub fn count(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

/// Serializes a value for storage.
pub fn to_json<T: serde::Serialize>(value: &T) -> String {
    serde_json::to_string(value).expect("our types have string keys and no failing serializers")
}

/// Parses stored JSON. `what` names the kind of data in the error.
pub fn from_json<T: DeserializeOwned>(what: &'static str, text: &str) -> Result<T, StoreError> {
    serde_json::from_str(text).map_err(|error| StoreError::Unreadable { what, why: error.to_string() })
}

/// Parses a stored text, such as an id. `what` names the kind of data in the error.
pub fn from_text<T: std::str::FromStr<Err: std::fmt::Display>>(
    what: &'static str,
    text: &str,
) -> Result<T, StoreError> {
    text.parse().map_err(|error: T::Err| StoreError::Unreadable { what, why: error.to_string() })
}

impl From<UnreadableLog> for StoreError {
    fn from(UnreadableLog(why): UnreadableLog) -> Self {
        Self::Unreadable { what: "a log", why }
    }
}
