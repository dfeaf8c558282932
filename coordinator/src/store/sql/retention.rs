//! Pins, sizes and the deletion of runs (P27).

use longshore_protocol::RunId;

use super::{Connection, SqlStore};
use crate::store::batch::Batch;
use crate::store::{StoreError, count, from_text};

const DELETE_RUN: [&str; 8] = [
    "DELETE FROM log_chunks WHERE execution IN (SELECT execution FROM logs WHERE run = $1)",
    "DELETE FROM log_rows WHERE run = $1",
    "DELETE FROM logs WHERE run = $1",
    "DELETE FROM cache WHERE run = $1",
    "DELETE FROM steps WHERE run = $1",
    "DELETE FROM journal WHERE run = $1",
    UNPIN,
    "DELETE FROM runs WHERE run = $1",
];
const PIN: &str = "INSERT INTO pins (run) VALUES ($1) ON CONFLICT (run) DO NOTHING";
const UNPIN: &str = "DELETE FROM pins WHERE run = $1";

pub(super) async fn write(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    for (run, pinned) in &batch.pins {
        sqlx::query(if *pinned { PIN } else { UNPIN }).bind(run.to_string()).execute(&mut *to).await?;
    }
    for run in &batch.deleted {
        for statement in DELETE_RUN {
            sqlx::query(statement).bind(run.to_string()).execute(&mut *to).await?;
        }
    }
    Ok(())
}

impl SqlStore {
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
        Ok(count(bytes))
    }
}
