//! The store's SQLite backend, which keeps the database in one file and needs no setup.

use std::future::{Ready, ready};
use std::path::Path;
use std::time::Duration;

use sqlx::migrate::MigrateError;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous};
use sqlx::{QueryBuilder, Sqlite, SqliteConnection, SqlitePool};

pub use sql::SqlStore as SqliteStore;

use super::StoreError;
use super::contents::{Adjustment, Contents};
use super::migrations::{SQLITE, migrator};
use super::value::Value;
use crate::reserve::Room;

type Db = Sqlite;

/// Begins a write transaction, and takes the write lock at once. Upgrading a read transaction fails with BUSY whatever
/// the timeout.
const BEGIN: &str = "BEGIN IMMEDIATE";

/// Begins a read transaction. With the write-ahead log, all its queries see the same snapshot as the first query.
const BEGIN_READING: &str = "BEGIN";

/// Without statistics, which the store never gathers, SQLite's planner always follows the indexes.
const BEGIN_BY_INDEX: &str = BEGIN_READING;

/// The error code `SQLITE_BUSY`. It means that another process is writing, and so is the leader.
const LOCKED: &str = "5";

/// Operations on a local file either finish or fail, so they need no timeout.
const WRITE_MAX: Option<Duration> = None;
const READ_MAX: Option<Duration> = None;

/// The current time by the host's clock, in ms. All processes that use the file are on that host.
macro_rules! now_ms {
    () => {
        "CAST(unixepoch('subsec') * 1000 AS INTEGER)"
    };
}

/// The condition that a value is in a [`list`], which is bound to this parameter.
macro_rules! in_list {
    ($parameter:literal) => {
        concat!(" IN (SELECT value FROM json_each(", $parameter, "))")
    };
}

/// A [`list`] that is bound to this parameter, as a table with the column `value`.
macro_rules! table_of_list {
    ($parameter:literal) => {
        concat!("json_each(", $parameter, ")")
    };
}

/// Binds any number of keys as one parameter, for `in_list!`.
fn list<T: serde::Serialize>(keys: impl IntoIterator<Item = T>) -> String {
    super::to_json(&Vec::from_iter(keys))
}

/// The most rows in one statement, which may have 32,766 bound values.
const ROWS_MAX: usize = 500;

/// Statements with at most this many rows, as for a single event, stay prepared. The frequently used ones then fit into
/// a connection's cache of 100 statements.
const ROWS_PREPARED: usize = 8;

/// Inserts many rows with few statements, because each statement is a round trip to the database's thread. `head` names
/// the table and its columns, and `tail` handles conflicts.
async fn insert<const COLUMNS: usize>(
    to: &mut SqliteConnection,
    head: &'static str,
    tail: &'static str,
    rows: Vec<[Value; COLUMNS]>,
) -> Result<(), StoreError> {
    let mut rows = rows.into_iter();
    while rows.len() > 0 {
        let is_prepared = rows.len() <= ROWS_PREPARED;
        let mut query = QueryBuilder::<Db>::new(head);
        query.push(" ").push_values(rows.by_ref().take(ROWS_MAX), |mut values, row| {
            for value in row {
                match value {
                    Value::Number(number) => values.push_bind(number),
                    Value::Text(text) => values.push_bind(text),
                    Value::Bytes(bytes) => values.push_bind(bytes),
                    Value::Flag(flag) => values.push_bind(flag),
                };
            }
        });
        query.push(" ").push(tail).build().persistent(is_prepared).execute(&mut *to).await?;
    }
    Ok(())
}

// The module `sql` is declared this far down, because a macro like `now_ms!` only exists below its definition.
#[path = "sql/mod.rs"]
#[allow(clippy::duplicate_mod)] // intended: the same SQL is compiled for each database
mod sql;

/// The number of connections for writes. SQLite has one writer at a time. More connections would only wait for each
/// other.
const WRITERS: u32 = 1;

/// The number of connections for reads. Readers do not wait for the writer (WAL). Each connection costs a thread; API
/// requests queue for them.
const READERS: u32 = 4;

/// How long a transaction waits for another process, such as a standby, whose transactions take milliseconds. If it
/// takes longer, something is wrong with the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// How many pages of 4 KiB the write-ahead log holds before a checkpoint copies them into the database file. With
/// SQLite's default of 1,000, a batch of output is written twice and synced three times. With 16 MiB, most output has
/// moved to chunk files before the checkpoint, so its pages are reused and written only once.
const WAL_PAGES: &str = "4096";

/// How often a migration is tried while another process migrates the same new file.
const MIGRATE_TRIES: u32 = 5;

impl SqliteStore {
    /// Opens a file, or creates it with its directory, and migrates its tables.
    pub async fn open(file: &Path) -> Result<Self, StoreError> {
        // Check whether a full disk caused the error. SQLite calls most failures on a full disk "disk I/O error" or
        // "unable to open database file".
        Self::connect(file).await.map_err(|error| match error {
            StoreError::Failed(_)
            | StoreError::Migrate(MigrateError::Execute(_) | MigrateError::ExecuteMigration(..))
                if Room::at(file).is_some_and(Room::is_full) =>
            {
                StoreError::DiskFull(file.to_owned())
            }
            error => error,
        })
    }

    async fn connect(file: &Path) -> Result<Self, StoreError> {
        if let Some(dir) = file.parent() {
            tokio::fs::create_dir_all(dir).await.map_err(sqlx::Error::Io)?;
        }
        let options = SqliteConnectOptions::new()
            .filename(file)
            .create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .synchronous(SqliteSynchronous::Full)
            .pragma("wal_autocheckpoint", WAL_PAGES)
            .busy_timeout(BUSY_TIMEOUT);
        let writer = pool(WRITERS).connect_with(options.clone()).await?;
        migrate(&writer).await?;
        let readers = pool(READERS).connect_lazy_with(options.read_only(true));
        Ok(Self { writer, readers, is_migrated: true })
    }

    /// Opens an existing file only to read. Connects with the first query.
    pub fn open_to_read(file: &Path) -> Result<Self, StoreError> {
        if !file.is_file() {
            return Err(StoreError::Missing(file.to_owned()));
        }
        let options = SqliteConnectOptions::new().filename(file).read_only(true).busy_timeout(BUSY_TIMEOUT);
        let readers = pool(READERS).connect_lazy_with(options);
        Ok(Self { writer: readers.clone(), readers, is_migrated: false })
    }

    /// Copies a consistent snapshot of all tables to a new file. This works for any schema version, and other processes
    /// can keep writing meanwhile.
    pub(crate) async fn dump(&self, file: &Path) -> Result<(), StoreError> {
        sqlx::query("VACUUM INTO $1").bind(file.to_string_lossy()).execute(&self.readers).await?;
        Ok(())
    }

    /// Makes a copy of a [dump](Self::dump) ready for use. Returns a summary of its contents.
    pub(crate) async fn restore(
        file: &Path,
        decide: impl FnOnce(&Contents) -> Adjustment,
    ) -> Result<Contents, StoreError> {
        let store = Self::open(file).await?;
        let mut transaction = store.writer.begin_with(BEGIN).await?;
        let contents = Self::adjust(&mut transaction, decide).await?;
        transaction.commit().await?;
        // Closing the last connection moves the write-ahead log into the file.
        store.writer.close().await;
        Ok(contents)
    }
}

/// All coordinators of a file run on one host, from one installation.
fn has_older_coordinator(_: &SqlitePool) -> Ready<Result<bool, StoreError>> {
    ready(Ok(false))
}

/// The options of a connection pool. Connections are not tested before use: a connection to a file cannot be lost, and
/// the test would cost a round trip to its thread.
fn pool(connections: u32) -> SqlitePoolOptions {
    SqlitePoolOptions::new().max_connections(connections).test_before_acquire(false)
}

/// Migrates the tables, and retries after an error. SQLite has no lock for migrations, so if two processes open a new
/// file at once, one can find only half of the other's tables.
async fn migrate(pool: &SqlitePool) -> Result<(), StoreError> {
    let migrator = migrator(SQLITE);
    let mut tries = 1;
    loop {
        match migrator.run(pool).await {
            Ok(()) => return Ok(()),
            Err(error) if tries == MIGRATE_TRIES => return Err(error.into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(50 * u64::from(tries))).await,
        }
        tries += 1;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a test's helper that fails has failed its test

    use longshore_protocol::topology::Address;

    use super::*;
    use crate::store::Store;
    use crate::store::batch::{Batch, OutboxAbout, OutboxRow};

    fn large(id: i64) -> OutboxRow {
        let to = Address { exchange: "control".to_owned(), routing_key: "w1".to_owned() };
        OutboxRow { id, about: OutboxAbout::Control, to, body: vec![7; 1024 * 1024] }
    }

    /// A limit on SQLite's pages stands in for a full disk: the error and the rollback are the same.
    #[tokio::test]
    async fn p3_a_full_disk_writes_nothing_and_works_again_when_there_is_room() {
        let dir = tempfile::TempDir::new().unwrap();
        let store = SqliteStore::open(&dir.path().join("state.db")).await.unwrap();
        let epoch = store.take_epoch("t").await.unwrap().unwrap();
        sqlx::query("PRAGMA max_page_count = 100").execute(&store.writer).await.unwrap();
        let refused = store.save(epoch, &Batch { outbox: vec![large(1)], ..Batch::default() }).await.unwrap_err();
        assert!(refused.to_string().contains("full"), "{refused}");
        assert_eq!(store.outbox_rows().await.unwrap(), 0);
        // The limit belonged to the closed connection, so now there is room.
        store.save(epoch, &Batch { outbox: vec![large(1)], ..Batch::default() }).await.unwrap();
        assert_eq!(store.outbox_rows().await.unwrap(), 1);
    }
}
