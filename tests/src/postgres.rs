//! A Postgres database for one test, so that tests run side by side.

use std::str::FromStr as _;

use longshore_protocol::Epoch;
use serde_json::Value;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, PgConnection};

use crate::{journal, services};

/// A new database on the tests' server. It is removed with the server.
#[derive(Clone, Debug)]
pub struct Database {
    address: String,
}

impl Database {
    /// Creates a database on the server that all tests share.
    pub async fn create() -> Self {
        Self::create_on(&services::env("LONGSHORE_TEST_POSTGRES")).await
    }

    /// Creates a database on another server, which the test may kill.
    pub async fn create_on(server: &str) -> Self {
        let (server, _) = server.rsplit_once('/').expect("an address ends with a database");
        let name = format!("t{}", uuid::Uuid::new_v4().simple());
        let mut connection = connect(&format!("{server}/postgres")).await;
        // Safe: the name is made of hexadecimal digits.
        let create = AssertSqlSafe(format!("CREATE DATABASE {name}"));
        sqlx::raw_sql(create).execute(&mut connection).await.unwrap_or_else(|e| panic!("{name}: {e}"));
        connection.close().await.ok();
        Self { address: format!("{server}/{name}") }
    }

    /// Runs the statements of a dump.
    pub async fn load(&self, dump: String) {
        sqlx::raw_sql(AssertSqlSafe(dump)).execute(&mut self.connect().await).await.expect("a dump of the tests");
    }

    /// The database's address, including user and password.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The server's `host:port`.
    pub fn server(&self) -> &str {
        let (_, rest) = self.address.rsplit_once('@').expect("an address has a user");
        rest.split('/').next().unwrap_or(rest)
    }

    /// The same database behind a proxy at `host:port`. Connections do not ask for TLS, so the proxy can read them.
    #[must_use]
    pub fn through(&self, proxy: &str) -> Self {
        Self { address: format!("{}?sslmode=disable", self.address.replacen(self.server(), proxy, 1)) }
    }

    /// Opens a direct connection to the database, bypassing the coordinator's store.
    pub async fn connect(&self) -> PgConnection {
        connect(&self.address).await
    }

    /// The journal entries of a run, in order.
    pub async fn journal_entries(&self, run: &str) -> Vec<Value> {
        let rows = sqlx::query_as(journal::ENTRIES_OF_RUN).bind(run).fetch_all(&mut self.connect().await).await;
        journal::parse(&rows.expect("the store has a table `journal`"))
    }

    /// The current epoch.
    pub async fn epoch(&self) -> Epoch {
        let epoch = sqlx::query_as("SELECT epoch FROM epoch").fetch_one(&mut self.connect().await).await;
        let (epoch,): (i64,) = epoch.expect("the store has a table `epoch`");
        Epoch(u64::try_from(epoch).expect("it counts up from 0"))
    }

    /// How many journal entries were saved under an epoch, and how many of them after the first one of a later epoch.
    pub async fn entries_under(&self, epoch: Epoch) -> (i64, i64) {
        sqlx::query_as(
            "SELECT COUNT(*), COUNT(*) FILTER (WHERE seq > (SELECT MIN(seq) FROM journal WHERE epoch > $1)) \
             FROM journal WHERE epoch = $1",
        )
        .bind(i64::try_from(epoch.0).expect("a small number"))
        .fetch_one(&mut self.connect().await)
        .await
        .expect("the store has a table `journal`")
    }
}

async fn connect(address: &str) -> PgConnection {
    let options = PgConnectOptions::from_str(address).unwrap_or_else(|e| panic!("the tests' Postgres: {e}"));
    options.connect().await.unwrap_or_else(|e| panic!("the tests' Postgres: {e}"))
}
