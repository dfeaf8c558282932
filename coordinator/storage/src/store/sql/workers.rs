//! The queries about workers, and about their entries in the journal.

use std::collections::BTreeSet;

use longshore_core::LOST_WORKERS_KEPT;
use longshore_core::journal::Millis;
use longshore_protocol::WorkerId;

use super::super::list;
use super::recover::journal_rows;
use super::{Connection, LONG_HISTORY, SqlStore};
use crate::store::recover::JournalRow;
use crate::store::workers::WorkerEntries;
use crate::store::{StoreError, from_text, sql};

impl SqlStore {
    pub(super) async fn journal_of_workers(&self) -> Result<Vec<JournalRow>, StoreError> {
        let query = sqlx::query_as("SELECT seq, at_ms, entry FROM journal WHERE run IS NULL ORDER BY seq");
        journal_rows(query.fetch_all(&self.readers).await?)
    }

    pub(super) async fn entries_of_workers(&self, wanted: &WorkerEntries) -> Result<Vec<JournalRow>, StoreError> {
        if wanted.workers.is_empty() {
            return Ok(Vec::new());
        }
        if !self.has_migration(LONG_HISTORY).await? {
            return Ok(wanted.among(self.journal_of_workers().await?));
        }
        let mut reading = self.reading_by_index().await?;
        let rows = entries_of(&mut reading, wanted).await?;
        reading.commit().await?;
        Ok(rows)
    }

    pub(super) async fn workers_for_writer(&self, workers: &BTreeSet<WorkerId>) -> Result<Vec<JournalRow>, StoreError> {
        let query = sqlx::query_scalar(concat!("SELECT worker FROM known_workers WHERE lower(worker)", in_list!("$1")));
        let query = query.bind(list(workers.iter().map(|worker| worker.as_str().to_ascii_lowercase())));
        let known: Vec<String> = query.fetch_all(&self.writer).await?;
        if known.is_empty() {
            return Ok(Vec::new());
        }
        let known = known.iter().map(|worker| from_text("a worker's id", worker)).collect::<Result<_, _>>()?;
        entries_of(&mut *self.writer.acquire().await?, &WorkerEntries::current(known)).await
    }

    /// The live workers, and those that were lost last.
    pub(super) async fn recent_workers(&self) -> Result<BTreeSet<WorkerId>, StoreError> {
        let query = sqlx::query_scalar::<_, String>(
            "SELECT worker FROM known_workers WHERE lost_at_ms IS NULL UNION ALL SELECT worker FROM \
             (SELECT worker FROM known_workers WHERE lost_at_ms IS NOT NULL ORDER BY lost_at_ms DESC LIMIT $1) AS lost",
        );
        let workers = query.bind(sql(LOST_WORKERS_KEPT as u64)).fetch_all(&self.readers).await?;
        workers.iter().map(|worker| from_text("a worker's id", worker)).collect()
    }

    pub(super) async fn lost_workers(&self, by_ms: Millis, limit: u32) -> Result<Vec<WorkerId>, StoreError> {
        let query = sqlx::query_scalar::<_, String>(
            "SELECT worker FROM known_workers WHERE has_queues AND lost_at_ms <= $1 ORDER BY lost_at_ms LIMIT $2",
        );
        let workers = query.bind(sql(by_ms)).bind(i64::from(limit)).fetch_all(&self.readers).await?;
        workers.iter().map(|worker| from_text("a worker's id", worker)).collect()
    }
}

async fn entries_of(from: &mut Connection, wanted: &WorkerEntries) -> Result<Vec<JournalRow>, StoreError> {
    let query = sqlx::query_as(concat!(
        "SELECT seq, (SELECT at_ms FROM journal WHERE seq = wanted.seq), \
                (SELECT entry FROM journal WHERE seq = wanted.seq) \
         FROM (SELECT e.seq FROM ",
        table_of_list!("$1"),
        " w CROSS JOIN worker_entries e WHERE e.worker = w.value AND e.seq < $3 AND e.seq >= COALESCE( \
                 (SELECT seq FROM worker_entries WHERE worker = w.value AND seq < $2 AND type = 'joined' \
                  ORDER BY seq DESC LIMIT 1), 0) \
               UNION ALL SELECT (SELECT MAX(seq) FROM journal WHERE worker = w.value) FROM ",
        table_of_list!("$1"),
        " w WHERE $4) AS wanted WHERE seq IS NOT NULL ORDER BY seq"
    ));
    let query = query.bind(list(wanted.workers.iter().map(ToString::to_string))).bind(sql(wanted.from));
    let query = query.bind(sql(wanted.before.unwrap_or(u64::MAX))).bind(wanted.before.is_none());
    journal_rows(query.fetch_all(from).await?)
}
