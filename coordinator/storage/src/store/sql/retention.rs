//! The SQL that pins runs against cleanup, measures their size, and deletes them (P27).

use longshore_protocol::RunId;

use super::{Connection, SqlStore};
use crate::store::batch::Batch;
use crate::store::{StoreError, count, from_text};

/// How many rows of one table a transaction deletes. Deleting them takes far less than a second, so the leader's epoch
/// does not expire (P21).
const PAGE_ROWS: u32 = 10_000;

/// The statements that delete one page from each table in which a run can have millions of rows. Cache records are
/// deleted first, because a record must not outlive its log.
const DELETE_PAGE: [&str; 5] = [
    "DELETE FROM cache WHERE key IN (SELECT key FROM cache WHERE run = $1 LIMIT $2)",
    "DELETE FROM log_rows WHERE change IN (SELECT change FROM log_rows WHERE run = $1 LIMIT $2)",
    "DELETE FROM results WHERE (run, step, number, repeat) IN \
     (SELECT run, step, number, repeat FROM results WHERE run = $1 LIMIT $2)",
    "DELETE FROM logs WHERE (execution, attempt) IN (SELECT execution, attempt FROM logs l WHERE run = $1 \
     AND NOT EXISTS (SELECT 1 FROM log_chunks c WHERE c.execution = l.execution) LIMIT $2)",
    "DELETE FROM documents WHERE (kind, id) IN (SELECT kind, id FROM documents WHERE kind = 'image_pin' \
     AND id > REPLACE($1, '-', '') AND id < REPLACE($1, '-', '') || '~' LIMIT $2)",
];
const DELETE_REST: [&str; 7] = [
    "DELETE FROM log_chunks WHERE execution IN (SELECT execution FROM logs WHERE run = $1)",
    "DELETE FROM logs WHERE run = $1",
    "DELETE FROM steps WHERE run = $1",
    "DELETE FROM journal WHERE run = $1",
    "DELETE FROM labels WHERE run = $1",
    UNPIN,
    "DELETE FROM runs WHERE run = $1",
];
const PIN: &str = "INSERT INTO pins (run) VALUES ($1) ON CONFLICT (run) DO NOTHING";
const UNPIN: &str = "DELETE FROM pins WHERE run = $1";

pub(super) async fn write(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    for (run, pinned) in &batch.pins {
        sqlx::query(if *pinned { PIN } else { UNPIN }).bind(run.to_string()).execute(&mut *to).await?;
    }
    'runs: for run in &batch.deleted {
        for statement in DELETE_PAGE {
            let page = sqlx::query(statement).bind(run.to_string()).bind(i64::from(PAGE_ROWS));
            if page.execute(&mut *to).await?.rows_affected() == u64::from(PAGE_ROWS) {
                continue 'runs;
            }
        }
        for statement in DELETE_REST {
            sqlx::query(statement).bind(run.to_string()).execute(&mut *to).await?;
        }
    }
    Ok(())
}

impl SqlStore {
    /// The random id that this database got when its tables were created.
    pub async fn id(&self) -> Result<String, StoreError> {
        Ok(sqlx::query_scalar("SELECT id FROM store_id").fetch_one(&self.writer).await?)
    }

    pub(super) async fn pinned(&self) -> Result<Vec<RunId>, StoreError> {
        let rows: Vec<(String,)> = sqlx::query_as("SELECT run FROM pins ORDER BY run").fetch_all(&self.readers).await?;
        rows.iter().map(|(run,)| from_text("a run's id", run)).collect()
    }

    pub(super) async fn run_bytes(&self, run: RunId) -> Result<u64, StoreError> {
        // Ids and indexes take about 200 bytes for each row.
        let (bytes,): (i64,) = sqlx::query_as(
            "SELECT CAST(COALESCE(SUM(bytes + 200), 0) AS BIGINT) FROM \
             (SELECT LENGTH(entry) AS bytes FROM journal WHERE run = $1 \
              UNION ALL SELECT LENGTH(view) FROM steps WHERE run = $1 \
              UNION ALL SELECT COALESCE(LENGTH(data), 0) FROM log_rows WHERE run = $1 \
              UNION ALL SELECT bytes FROM log_chunks WHERE execution IN (SELECT execution FROM logs WHERE run = $1)) \
             AS sizes",
        )
        .bind(run.to_string())
        .fetch_one(&self.readers)
        .await?;
        Ok(count(bytes) + self.results_bytes(run).await?)
    }
}
