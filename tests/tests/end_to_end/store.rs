//! Runs the store contract on SQLite, on Postgres, and on Postgres behind `PgBouncer`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use longshore_storage::store::postgres::{PostgresAddress, PostgresStore};
use longshore_storage::store::sqlite::SqliteStore;
use longshore_storage::store::{Store, StoreError};
use longshore_tests::pgbouncer::PgBouncer;
use longshore_tests::postgres::Database;
use longshore_tests::store_contract::TestDatabase;

use tempfile::TempDir;

/// The clocks of these stores are real: waiting advances them.
async fn wait(time: Duration) -> Duration {
    let begun = Instant::now();
    tokio::time::sleep(time).await;
    begun.elapsed()
}

/// A file in a directory of its own.
struct Sqlite(TempDir);

impl Sqlite {
    fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn file(&self) -> PathBuf {
        self.0.path().join("state.db")
    }
}

impl TestDatabase for Sqlite {
    async fn open(&self) -> Arc<dyn Store> {
        Arc::new(SqliteStore::open(&self.file()).await.unwrap())
    }

    async fn crash(&self, store: Arc<dyn Store>) {
        drop(store);
    }

    async fn advance(&self, time: Duration) -> Duration {
        wait(time).await
    }
}

struct Postgres(Database);

impl Postgres {
    fn address(&self) -> PostgresAddress {
        self.0.address().parse().unwrap()
    }
}

impl TestDatabase for Postgres {
    async fn open(&self) -> Arc<dyn Store> {
        Arc::new(PostgresStore::open(&self.address()).await.unwrap())
    }

    async fn crash(&self, store: Arc<dyn Store>) {
        drop(store);
    }

    async fn advance(&self, time: Duration) -> Duration {
        wait(time).await
    }
}

/// Postgres behind a pooler that gives each connection a session of its own.
struct Pooled(PgBouncer);

impl Pooled {
    async fn new() -> Self {
        Self(PgBouncer::start(&Database::create().await, "session").await)
    }
}

impl TestDatabase for Pooled {
    async fn open(&self) -> Arc<dyn Store> {
        Arc::new(PostgresStore::open(&self.0.address().parse().unwrap()).await.unwrap())
    }

    async fn crash(&self, store: Arc<dyn Store>) {
        drop(store);
    }

    async fn advance(&self, time: Duration) -> Duration {
        wait(time).await
    }
}

mod sqlite {
    longshore_tests::store_contract!(super::Sqlite::new());
}

mod postgres {
    longshore_tests::store_contract!(super::Postgres(super::Database::create().await));
}

mod pgbouncer {
    longshore_tests::store_contract!(super::Pooled::new().await);
}

/// With such a pooler the store would lose its sessions' timeouts and the migrations' lock.
#[tokio::test]
async fn a_pooler_that_shares_sessions_is_refused() {
    let database = Database::create().await;
    for pool_mode in ["transaction", "statement"] {
        let pooler = PgBouncer::start(&database, pool_mode).await;
        let error = PostgresStore::open(&pooler.address().parse().unwrap()).await.unwrap_err();
        assert!(error.to_string().contains("pool_mode = session"), "{pool_mode}: {error}");
    }
}

/// The leader is in a long transaction, or frozen in one. A standby waits for neither.
#[tokio::test]
async fn p21_a_standby_does_not_wait_for_a_locked_epoch() {
    let postgres = Postgres(Database::create().await);
    let store = postgres.open().await;
    let mut holder = postgres.0.connect().await;
    sqlx::raw_sql("BEGIN; UPDATE epoch SET holder = 'frozen'").execute(&mut holder).await.unwrap();
    let begun = Instant::now();
    assert_eq!(store.take_epoch("standby").await.unwrap(), None);
    assert!(begun.elapsed() < Duration::from_secs(30), "it waited for {:?}", begun.elapsed());
    drop(holder);
    let taken = async {
        while store.take_epoch("standby").await.unwrap().is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), taken).await.expect("the lock went with its connection");
}

/// Promise 8 in `docs/internals/architecture.md` requires this.
#[tokio::test]
async fn errors_show_no_password() {
    let postgres = Postgres(Database::create().await);
    let wrong = postgres.0.address().replace(":longshore@", ":s3cret@");
    let address: PostgresAddress = wrong.parse().unwrap();
    let error = PostgresStore::open(&address).await.unwrap_err();
    let shown = format!("{address} {address:?} {error} {error:?}");
    assert!(shown.contains("postgres://127.0.0.1:") && !shown.contains("s3cret"), "{shown}");
    for bad in ["mysql://u:s3cret@h/d", "postgres://u:s3cret@h:port/d", "u:s3cret@h"] {
        let error = bad.parse::<PostgresAddress>().unwrap_err();
        assert!(!error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn opening_a_missing_sqlite_file_for_reading_does_not_create_it() {
    let sqlite = Sqlite::new();
    assert!(matches!(SqliteStore::open_to_read(&sqlite.file()), Err(StoreError::Missing(_))));
    assert!(!sqlite.file().exists());
}
