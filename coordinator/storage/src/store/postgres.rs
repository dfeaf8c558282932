//! Postgres, for a fleet with a standby coordinator.
//!
//! A process that stops responding (frozen, disconnected, its host gone) must not block the epoch's row, so the server
//! ends its idle transactions. And a server that stops responding must not block the process, so every wait has a
//! limit.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{ConnectOptions, Connection as _, Executor, PgConnection, PgPool, Postgres, QueryBuilder, Row as _};

pub use sql::SqlStore as PostgresStore;

use super::StoreError;
use super::migrations::{POSTGRES, migrator};
use super::value::Value;

type Db = Postgres;

/// Begins a write transaction. Updating the epoch's row locks that row, which fences off a deposed leader (P21) and is
/// all the isolation that the writer needs. The level is explicit in case the server has a stricter default. With a
/// stricter level, the second of two writers would fail instead of seeing the first writer's update.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";

/// Begins a read transaction, in which all queries see the same snapshot.
const BEGIN_READING: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY";

/// Like [`BEGIN_READING`], for queries that find a few rows in large tables. Whatever the planner estimates, it must
/// follow the indexes from row to row.
const BEGIN_BY_INDEX: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY; SET LOCAL enable_seqscan = off; \
                              SET LOCAL enable_bitmapscan = off; SET LOCAL enable_hashjoin = off; \
                              SET LOCAL enable_mergejoin = off";

/// The error code `lock_not_available`. It means that another process has locked the epoch's row, and so is the leader.
const LOCKED: &str = "55P03";

/// How long a leader or a standby waits for the database to respond to a write, or to one of the writer's own reads.
/// The timeout covers the 3 s after which another coordinator can take over (P21), plus ample time to write the largest
/// run, which takes two seconds.
const WRITE_MAX: Option<Duration> = Some(Duration::from_secs(10));

/// The timeout for a read. Reading the journal of a million steps takes a fraction of this time. A timeout is needed
/// because a dead host never responds, and sqlx sets no TCP keepalive.
const READ_MAX: Option<Duration> = Some(Duration::from_mins(5));

/// The current time by the server's clock, in ms. `now()` would be the beginning of the transaction.
macro_rules! now_ms {
    () => {
        "CAST(EXTRACT(EPOCH FROM clock_timestamp()) * 1000 AS BIGINT)"
    };
}

/// The condition that a value is in a [`list`], which is bound to this parameter.
macro_rules! in_list {
    ($parameter:literal) => {
        concat!(" = ANY(", $parameter, ")")
    };
}

/// A [`list`] that is bound to this parameter, as a table with the column `value`.
macro_rules! table_of_list {
    ($parameter:literal) => {
        concat!("(SELECT unnest(", $parameter, ") AS value)")
    };
}

/// Binds any number of keys as one parameter, for `in_list!`.
fn list<T>(keys: impl IntoIterator<Item = T>) -> Vec<T> {
    keys.into_iter().collect()
}

/// Inserts any number of rows with one statement. `head` names the table and its columns, and `tail` handles conflicts.
/// Each column is bound as an array, so the statement's text is always the same and is prepared only once.
async fn insert<const COLUMNS: usize>(
    to: &mut PgConnection,
    head: &'static str,
    tail: &'static str,
    rows: Vec<[Value; COLUMNS]>,
) -> Result<(), StoreError> {
    if rows.is_empty() {
        return Ok(());
    }
    let mut columns: [Column; COLUMNS] = std::array::from_fn(|_| Column::default());
    for row in rows {
        columns.iter_mut().zip(row).for_each(|(column, value)| column.push(value));
    }
    let mut query = QueryBuilder::<Db>::new(head);
    let mut arrays = query.push(" SELECT * FROM unnest(").separated(", ");
    for Column { numbers, texts, bytes, flags } in columns {
        if !numbers.is_empty() {
            arrays.push_bind(numbers);
        } else if !texts.is_empty() {
            arrays.push_bind(texts);
        } else if !bytes.is_empty() {
            arrays.push_bind(bytes);
        } else {
            arrays.push_bind(flags);
        }
    }
    query.push(") ").push(tail).build().execute(to).await?;
    Ok(())
}

/// The values of one column. They all have the same type, so only one of the lists is used.
#[derive(Default)]
struct Column {
    numbers: Vec<Option<i64>>,
    texts: Vec<Option<String>>,
    bytes: Vec<Option<Vec<u8>>>,
    flags: Vec<Option<bool>>,
}

impl Column {
    fn push(&mut self, value: Value) {
        match value {
            Value::Number(number) => self.numbers.push(number),
            Value::Text(text) => self.texts.push(text),
            Value::Bytes(bytes) => self.bytes.push(bytes),
            Value::Flag(flag) => self.flags.push(flag),
        }
    }
}

// The module `sql` is declared this far down, because a macro like `now_ms!` only exists below its definition.
#[path = "sql/mod.rs"]
#[allow(clippy::duplicate_mod)] // intended: the same SQL is compiled for each database
mod sql;

/// One connection for the transaction of the writer (P21), and a spare one while a lost connection is cleaned up.
const WRITERS: u32 = 2;

/// The number of connections for reads. More connections than the server has cores would only queue there. Two
/// coordinators and other clients share the server's 100 connections.
const READERS: u32 = 8;

/// How long a request waits for a connection while the server is unreachable. The client can retry.
const ACQUIRE_MAX: Duration = Duration::from_secs(5);

/// How long migrating the tables may take, including the wait for another coordinator that does so already. A
/// migration may build indexes over tens of millions of runs.
const MIGRATE_MAX: Duration = Duration::from_hours(1);

/// How long a used connection may take to answer a ping, before it goes back to the pool.
const PING_MAX: Duration = Duration::from_secs(2);

/// How many times [`check_sessions`] compares two connections. Each comparison takes three round trips.
const SESSION_ROUNDS: u32 = 3;

/// Timeouts for the writer's database sessions. The server ends a transaction that is idle for 2 s, because its client
/// must be frozen or gone. That frees the lock before leadership expires after 3 s. A standby waits up to those 3 s for
/// the lock. No statement should take as long as 10 s.
///
/// The writer finds every row by an index. The planner must not choose otherwise, because it keeps a statement's plan
/// while a table such as the outbox grows from no rows to thousands within a second. A bitmap scan would not mark the
/// index entries of deleted rows, and so would visit them again. A forbidden scan makes a plan look so expensive that
/// the server would compile it, so compiling is off too.
const WRITER_SESSION: &str = "SET idle_in_transaction_session_timeout = '2s'; SET lock_timeout = '3s'; \
                              SET statement_timeout = '10s'; SET synchronous_commit = on; \
                              SET enable_seqscan = off; SET enable_bitmapscan = off; SET jit = off";

/// Settings of the readers' sessions. A client that is gone must not hold back the server's vacuum. Compiling a
/// query takes longer than running it, but the server would do so as soon as its tables are large.
const READER_SESSION: &str =
    "SET idle_in_transaction_session_timeout = '60s'; SET statement_timeout = '300s'; SET jit = off";

/// The address of a Postgres database: `postgres://user:password@host:5432/database`, with sqlx's parameters
/// (`sslmode=verify-full`, `sslrootcert=…`). Printing it does not show the password (promise 8 in
/// `docs/internals/architecture.md`).
#[derive(Clone)]
pub struct PostgresAddress(Box<PgConnectOptions>);

impl PostgresAddress {
    /// Opens a single connection without timeouts.
    pub(crate) async fn connect(&self) -> Result<PgConnection, StoreError> {
        let connected = PgConnection::connect_with(&self.0).await;
        connected.map_err(|error| StoreError::Unusable { address: self.to_string(), error: Box::new(error.into()) })
    }
}

impl fmt::Debug for PostgresAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Shows the address without user and password.
impl fmt::Display for PostgresAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(options) = self;
        let database = options.get_database().unwrap_or_else(|| options.get_username());
        write!(f, "postgres://{}:{}/{database}", options.get_host(), options.get_port())
    }
}

impl FromStr for PostgresAddress {
    type Err = String;

    /// Parses an address. The error does not quote the text, which might contain a password.
    fn from_str(text: &str) -> Result<Self, String> {
        if !text.starts_with("postgres://") && !text.starts_with("postgresql://") {
            return Err("it does not begin with postgres://".to_owned());
        }
        let options: PgConnectOptions = text.parse().map_err(|_| "it is not a valid Postgres address".to_owned())?;
        // Leave `extra_float_digits` unset. PgBouncer rejects connections that set it, and the store has no
        // floating-point numbers.
        let options =
            options.application_name(concat!("longshore ", env!("CARGO_PKG_VERSION"))).extra_float_digits(None);
        // Turn off statement logging. Otherwise sqlx would log a warning for every slow statement.
        Ok(Self(Box::new(options.disable_statement_logging())))
    }
}

impl PostgresStore {
    /// Connects and migrates the tables.
    pub async fn open(address: &PostgresAddress) -> Result<Self, StoreError> {
        let opening = async {
            check_sessions(address).await?;
            // Connect without the timeouts of the other sessions, because a migration may take long.
            let one = PgPoolOptions::new().max_connections(1).connect_with((*address.0).clone()).await?;
            // Takes an advisory lock, so that two coordinators migrate one after the other.
            migrator(POSTGRES).run(&one).await?;
            one.close().await;
            Ok::<_, StoreError>(())
        };
        let opened = tokio::time::timeout(MIGRATE_MAX, opening).await.unwrap_or(Err(StoreError::Silent(MIGRATE_MAX)));
        opened.map_err(|error| StoreError::Unusable { address: address.to_string(), error: Box::new(error) })?;
        Ok(Self { is_migrated: true, ..Self::as_it_is(address) })
    }

    /// Opens the database without migrating it. The first query connects.
    pub(crate) fn as_it_is(address: &PostgresAddress) -> Self {
        let writer = pool(address, WRITERS, WRITER_SESSION);
        Self { writer, readers: pool(address, READERS, READER_SESSION), is_migrated: false }
    }

    /// Returns the marker that identifies the coordinators' shared directory. If the database has no marker yet, stores
    /// `mine` as the marker.
    pub async fn shared_marker(&self, mine: &str) -> Result<String, StoreError> {
        sqlx::query("INSERT INTO directory (id, marker) VALUES (1, $1) ON CONFLICT (id) DO NOTHING")
            .bind(mine)
            .execute(&self.writer)
            .await?;
        let (marker,) = sqlx::query_as("SELECT marker FROM directory WHERE id = 1").fetch_one(&self.writer).await?;
        Ok(marker)
    }
}

/// Whether a coordinator before 0.5.0 is connected, as during a rolling update. Those have no version in their
/// `application_name`.
async fn has_older_coordinator(readers: &PgPool) -> Result<bool, StoreError> {
    let query = "SELECT EXISTS (SELECT 1 FROM pg_stat_activity WHERE application_name = 'longshore coordinator' \
                 AND datname = current_database() AND usename = current_user)";
    Ok(sqlx::query_scalar(query).fetch_one(readers).await?)
}

/// Connects to the database and returns the server's version, for `longshore doctor`.
pub fn probe(address: &PostgresAddress) -> BoxFuture<'_, Result<String, StoreError>> {
    let asking = async {
        check_sessions(address).await?;
        let mut connection = PgConnection::connect_with(&address.0).await?;
        let (version,): (String,) = sqlx::query_as("SHOW server_version").fetch_one(&mut connection).await?;
        connection.close().await?;
        Ok(version)
    };
    Box::pin(async { tokio::time::timeout(ACQUIRE_MAX, asking).await.unwrap_or(Err(StoreError::Silent(ACQUIRE_MAX))) })
}

/// Makes sure that each connection has a session of its own. The store needs that for timeouts (P21), prepared
/// statements and the advisory lock of migrations.
///
/// A connection pooler that shares sessions picks a session for each transaction: either the last one used, or each in
/// turn. To detect both, this function queries the session id twice on one connection, and then on a second connection.
/// The check is repeated, because other clients might be using the pooler too.
async fn check_sessions(address: &PostgresAddress) -> Result<(), StoreError> {
    let mut one = PgConnection::connect_with(&address.0).await?;
    let mut other = PgConnection::connect_with(&address.0).await?;
    let mut ours = BTreeSet::new();
    let mut others = BTreeSet::new();
    for _ in 0..SESSION_ROUNDS {
        ours.extend([session(&mut one).await?, session(&mut one).await?]);
        others.insert(session(&mut other).await?);
    }
    one.close().await?;
    other.close().await?;
    if ours.len() == 1 && others.len() == 1 && ours != others { Ok(()) } else { Err(StoreError::SharedSession) }
}

/// The server process behind a connection. A prepared statement might be missing in a shared session, so this uses
/// none.
async fn session(connection: &mut PgConnection) -> Result<i32, sqlx::Error> {
    sqlx::raw_sql("SELECT pg_backend_pid()").fetch_one(connection).await?.try_get(0)
}

fn pool(address: &PostgresAddress, connections: u32, session: &'static str) -> PgPool {
    let options = PgPoolOptions::new().max_connections(connections).acquire_timeout(ACQUIRE_MAX);
    let options = options.after_connect(move |connection, _| {
        Box::pin(async move {
            connection.execute(session).await?;
            Ok(())
        })
    });
    // Ping each connection when it is released. A request that timed out leaves a connection that may never answer
    // again, and the pool would wait for it for ever.
    let options = options.after_release(|connection, _| {
        Box::pin(async move {
            let answered = tokio::time::timeout(PING_MAX, connection.ping()).await;
            answered.unwrap_or(Err(sqlx::Error::Io(std::io::ErrorKind::TimedOut.into())))?;
            Ok(true)
        })
    });
    // Do not ping a connection before each use, which would cost a round trip. The ping on release has already checked
    // it.
    options.test_before_acquire(false).connect_lazy_with((*address.0).clone())
}
