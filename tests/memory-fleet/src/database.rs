//! Reads the coordinator's database directly, for what no route shows.

use longshore_protocol::RunId;
use serde_json::Value;
use sqlx::ConnectOptions as _;
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection};

use crate::Fleet;

/// A stored document.
#[derive(Clone, Debug)]
pub struct Document {
    /// The document's JSON.
    pub value: Value,
    /// When the document expires, in ms since the Unix epoch.
    pub expires_at_ms: Option<u64>,
}

impl Fleet {
    /// The documents of a kind, such as `sandbox` or `template_build`, in the order of their ids.
    pub async fn documents(&self, kind: &str) -> Vec<Document> {
        let query = sqlx::query_as("SELECT json, expires_at_ms FROM documents WHERE kind = $1 ORDER BY id");
        let rows = query.bind(kind).fetch_all(&mut self.connect().await).await;
        let rows: Vec<(String, Option<u64>)> = rows.expect("the store has a table `documents`");
        rows.into_iter().map(|(json, expires_at_ms)| Document { value: parse(&json), expires_at_ms }).collect()
    }

    pub(crate) async fn journal(&self, run: RunId) -> Vec<Value> {
        let query = sqlx::query_scalar("SELECT entry FROM journal WHERE run = $1 ORDER BY seq");
        let entries = query.bind(run.to_string()).fetch_all(&mut self.connect().await).await;
        let entries: Vec<String> = entries.expect("the store has a table `journal`");
        entries.iter().map(|entry| parse(entry)).collect()
    }

    async fn connect(&self) -> SqliteConnection {
        let options = SqliteConnectOptions::new().filename(self.site().database()).read_only(true);
        options.connect().await.expect("the coordinator's database opens")
    }
}

fn parse(json: &str) -> Value {
    serde_json::from_str(json).expect("the store holds JSON")
}
