//! The coordinator's journal, read directly from its database.

use std::path::Path;

use serde_json::Value;
use sqlx::ConnectOptions as _;
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};

use crate::fleet::Fleet;

/// Selects the entries of a run, in order. The same for both databases.
pub(crate) const ENTRIES_OF_RUN: &str = "SELECT entry FROM journal WHERE run = $1 ORDER BY seq";

impl Fleet {
    /// The journal entries of a run, in order.
    pub async fn journal_entries(&self, run: &str) -> Vec<Value> {
        match &self.database {
            Some(database) => database.journal_entries(run).await,
            None => sqlite_entries(&self.coordinator_state(), run).await,
        }
    }
}

/// Opens the database in a coordinator's state directory for reading.
pub async fn open_sqlite(state: &Path) -> SqliteConnection {
    let database = std::fs::read_dir(state)
        .expect("the coordinator's directory")
        .filter_map(|file| Some(file.ok()?.path()))
        .find(|path| path.extension().is_some_and(|extension| extension == "db"))
        .expect("the coordinator's database");
    let options = SqliteConnectOptions::new().filename(&database).read_only(true);
    options.connect().await.expect("the coordinator's database opens")
}

async fn sqlite_entries(state: &Path, run: &str) -> Vec<Value> {
    let mut connection = open_sqlite(state).await;
    let rows = sqlx::query_as(ENTRIES_OF_RUN).bind(run).fetch_all(&mut connection).await;
    parse(&rows.expect("the store has a table `journal`"))
}

pub(crate) fn parse(rows: &[(String,)]) -> Vec<Value> {
    rows.iter().map(|(entry,)| serde_json::from_str(entry).expect("an entry is JSON")).collect()
}
