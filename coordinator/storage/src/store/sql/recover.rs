//! The queries with which a new leader recovers its state.

use futures_util::stream::TryChunksError;
use futures_util::{StreamExt as _, TryStreamExt as _};
use longshore_core::journal::{Entry, Millis};
use longshore_protocol::RunId;
use longshore_protocol::process::blocking;
use longshore_protocol::topology::Address;

use super::{Connection, SqlStore};
use crate::store::batch::OutboxRow;
use crate::store::recover::{Counters, JournalRow};
use crate::store::runs::RunState;
use crate::store::workers::{WorkerEntries, in_order};
use crate::store::{StoreError, count, from_json};

/// How many journal entries a thread parses at a time, which takes some milliseconds.
const PARSED_TOGETHER: usize = 2_000;

/// The most threads that parse the journal at once.
const PARSERS: usize = 4;

impl SqlStore {
    pub(super) async fn entries_to_replay(&self) -> Result<Vec<JournalRow>, StoreError> {
        let mut rows = in_order(self.journal_of_open_runs().await?);
        let named = WorkerEntries { before: None, ..WorkerEntries::needed_by(&rows) };
        let others = &self.recent_workers().await? - &named.workers;
        rows.extend(self.entries_of_workers(&named).await?);
        rows.extend(self.entries_of_workers(&WorkerEntries::current(others)).await?);
        Ok(in_order(rows))
    }

    /// Parses the rows on other threads while more arrive. The journal of 50,000 open steps takes a second to parse.
    async fn journal_of_open_runs(&self) -> Result<Vec<JournalRow>, StoreError> {
        let query = "SELECT seq, at_ms, entry FROM journal WHERE run IN (SELECT run FROM runs WHERE NOT done)";
        let mut reading = self.reading_by_index().await?;
        let texts = sqlx::query_as::<_, (i64, i64, String)>(query).fetch(&mut *reading).try_chunks(PARSED_TOGETHER);
        let parts = texts.map_err(|TryChunksError(_, error)| StoreError::from(error)).map_ok(parse).boxed();
        let rows = parts.try_buffered(PARSERS).try_concat().await?;
        reading.commit().await?;
        Ok(rows)
    }

    pub(super) async fn entries_to_recall(&self, run: RunId) -> Result<Vec<(Millis, Entry)>, StoreError> {
        let own = journal_of(&mut *self.readers.acquire().await?, run).await?;
        Ok(self.with_workers(own).await?.into_iter().map(|row| (row.at_ms, row.entry)).collect())
    }

    pub(super) async fn journal_and_view(&self, run: RunId) -> Result<Option<(Vec<JournalRow>, RunState)>, StoreError> {
        let mut reading = self.reading().await?;
        let Some(shown) = Self::run_in(&mut reading, run).await? else { return Ok(None) };
        let own = journal_of(&mut reading, run).await?;
        reading.commit().await?;
        Ok(Some((self.with_workers(own).await?, shown)))
    }

    /// Adds the workers' entries that a run's entries need. Those never change, so they can be read separately.
    async fn with_workers(&self, mut rows: Vec<JournalRow>) -> Result<Vec<JournalRow>, StoreError> {
        rows.extend(self.entries_of_workers(&WorkerEntries::needed_by(&rows)).await?);
        Ok(in_order(rows))
    }

    pub(super) async fn entries_of(&self, run: RunId) -> Result<Vec<Entry>, StoreError> {
        let rows: Vec<(String,)> = sqlx::query_as("SELECT entry FROM journal WHERE run = $1 ORDER BY seq")
            .bind(run.to_string())
            .fetch_all(&self.readers)
            .await?;
        rows.iter().map(|(entry,)| from_json("a journal entry", entry)).collect()
    }

    pub(super) async fn counters(&self) -> Result<Counters, StoreError> {
        let (seq, change, outbox): (i64, i64, i64) = sqlx::query_as(
            "SELECT (SELECT COALESCE(MAX(seq), 0) FROM journal), \
             (SELECT MAX(change) FROM (SELECT COALESCE(MAX(change), 0) AS change FROM runs UNION ALL \
              SELECT COALESCE(MAX(change), 0) FROM steps UNION ALL \
              SELECT COALESCE(MAX(change), 0) FROM log_rows UNION ALL \
              SELECT COALESCE(MAX(last_change), 0) FROM log_chunks) AS changes), \
             (SELECT COALESCE(MAX(id), 0) FROM outbox)",
        )
        .fetch_one(&self.readers)
        .await?;
        Ok(Counters { seq: count(seq), change: count(change), outbox })
    }

    pub(super) async fn outbox_after(&self, id: i64, limit: u32) -> Result<Vec<OutboxRow>, StoreError> {
        let rows: Vec<(i64, String, String, String, Vec<u8>)> = sqlx::query_as(
            "SELECT id, about, exchange, routing_key, body FROM outbox WHERE id > $1 ORDER BY id LIMIT $2",
        )
        .bind(id)
        .bind(i64::from(limit))
        .fetch_all(&self.readers)
        .await?;
        let row = |(id, about, exchange, routing_key, body): (i64, String, String, String, Vec<u8>)| {
            let about = from_json("an outbox row", &about)?;
            Ok(OutboxRow { id, about, to: Address { exchange, routing_key }, body })
        };
        rows.into_iter().map(row).collect()
    }

    pub(super) async fn outbox_rows(&self) -> Result<u64, StoreError> {
        let (rows,): (i64,) = sqlx::query_as("SELECT COUNT(*) FROM outbox").fetch_one(&self.readers).await?;
        Ok(count(rows))
    }
}

async fn journal_of(from: &mut Connection, run: RunId) -> Result<Vec<JournalRow>, StoreError> {
    let query = sqlx::query_as("SELECT seq, at_ms, entry FROM journal WHERE run = $1 ORDER BY seq");
    journal_rows(query.bind(run.to_string()).fetch_all(from).await?)
}

async fn parse(rows: Vec<(i64, i64, String)>) -> Result<Vec<JournalRow>, StoreError> {
    blocking(move || journal_rows(rows)).await
}

/// Parses rows with the columns `seq`, `at_ms` and `entry`.
pub(super) fn journal_rows(rows: Vec<(i64, i64, String)>) -> Result<Vec<JournalRow>, StoreError> {
    let row = |(seq, at_ms, entry): (i64, i64, String)| {
        Ok(JournalRow { seq: count(seq), at_ms: count(at_ms), entry: from_json("a journal entry", &entry)? })
    };
    rows.into_iter().map(row).collect()
}
