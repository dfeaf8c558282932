//! The SQL that pins runs against cleanup, measures their size, and deletes them (P27).

use std::collections::BTreeMap;

use longshore_core::view::RunSummary;
use longshore_protocol::RunId;

use super::super::list;
use super::{Connection, SqlStore};
use crate::store::batch::{Batch, DELETED_AT_ONCE};
use crate::store::{StoreError, count, from_json, from_text};

/// The statements that delete one page from each table in which a run can have millions of rows, except for its logs.
/// Cache records are deleted first, because a record must not outlive its log.
const DELETE_PAGE: [&str; 4] = [
    concat!("DELETE FROM cache WHERE key IN (SELECT key FROM cache WHERE run", in_list!("$1"), " LIMIT $2)"),
    concat!(
        "DELETE FROM log_rows WHERE change IN (SELECT change FROM log_rows WHERE run",
        in_list!("$1"),
        " LIMIT $2)"
    ),
    concat!(
        "DELETE FROM results WHERE (run, step, number, repeat) IN (SELECT run, step, number, repeat FROM results WHERE run",
        in_list!("$1"),
        " LIMIT $2)"
    ),
    concat!(
        "DELETE FROM documents WHERE kind = 'image_pin' AND id IN (SELECT d.id FROM ",
        table_of_list!("$1"),
        " r CROSS JOIN documents d WHERE d.kind = 'image_pin' \
         AND d.id > REPLACE(r.value, '-', '') AND d.id < REPLACE(r.value, '-', '') || '~' LIMIT $2)"
    ),
];
const DELETE_REST: [&str; 5] = [
    concat!("DELETE FROM steps WHERE run", in_list!("$1")),
    concat!("DELETE FROM journal WHERE run", in_list!("$1")),
    concat!("DELETE FROM labels WHERE run", in_list!("$1")),
    concat!("DELETE FROM pins WHERE run", in_list!("$1")),
    concat!("DELETE FROM runs WHERE run", in_list!("$1")),
];
const PIN: &str = "INSERT INTO pins (run) VALUES ($1) ON CONFLICT (run) DO NOTHING";
const UNPIN: &str = "DELETE FROM pins WHERE run = $1";

pub(super) async fn write(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    for (run, pinned) in &batch.pins {
        sqlx::query(if *pinned { PIN } else { UNPIN }).bind(run.to_string()).execute(&mut *to).await?;
    }
    for change in &batch.cleanup {
        super::references::write(change, to).await?;
    }
    if batch.deleted.is_empty() { Ok(()) } else { delete(&batch.deleted, to).await }
}

/// Deletes these runs, or a part of them if they have too many rows for one transaction.
async fn delete(runs: &[RunId], to: &mut Connection) -> Result<(), StoreError> {
    let runs = || list(runs.iter().map(ToString::to_string));
    for statement in DELETE_PAGE {
        let page = sqlx::query(statement).bind(runs()).bind(i64::from(DELETED_AT_ONCE));
        if page.execute(&mut *to).await?.rows_affected() == u64::from(DELETED_AT_ONCE) {
            return Ok(());
        }
    }
    let logs = sqlx::query_scalar(concat!("SELECT execution FROM logs WHERE run", in_list!("$1"), " LIMIT $2"));
    let executions: Vec<String> = logs.bind(runs()).bind(i64::from(DELETED_AT_ONCE)).fetch_all(&mut *to).await?;
    if !delete_logs(&executions, to).await? || executions.len() == DELETED_AT_ONCE as usize {
        return Ok(());
    }
    for statement in DELETE_REST {
        sqlx::query(statement).bind(runs()).execute(&mut *to).await?;
    }
    Ok(())
}

/// Deletes the logs of these executions. Returns `false` if only some of their chunks were deleted.
async fn delete_logs(executions: &[String], to: &mut Connection) -> Result<bool, StoreError> {
    let executions = || list(executions.iter().cloned());
    let chunks = sqlx::query(concat!(
        "DELETE FROM log_chunks WHERE (execution, attempt, first_line) IN \
         (SELECT execution, attempt, first_line FROM log_chunks WHERE execution",
        in_list!("$1"),
        " LIMIT $2)"
    ));
    let chunks = chunks.bind(executions()).bind(i64::from(DELETED_AT_ONCE)).execute(&mut *to).await?;
    if chunks.rows_affected() == u64::from(DELETED_AT_ONCE) {
        return Ok(false);
    }
    sqlx::query(concat!("DELETE FROM logs WHERE execution", in_list!("$1"))).bind(executions()).execute(to).await?;
    Ok(true)
}

/// The size of the journal entries, views and logs of the run `r.value`. Ids and indexes take about 200 bytes for each
/// row.
macro_rules! bytes_without_results {
    () => {
        "(SELECT COALESCE(SUM(LENGTH(entry) + 200), 0) FROM journal WHERE run = r.value) + \
         (SELECT COALESCE(SUM(LENGTH(view) + 200), 0) FROM steps WHERE run = r.value) + \
         (SELECT COALESCE(SUM(COALESCE(LENGTH(data), 0) + 200), 0) FROM log_rows WHERE run = r.value) + \
         (SELECT COALESCE(SUM((SELECT SUM(bytes + 200) FROM log_chunks c \
           WHERE c.execution = l.execution AND c.attempt = l.attempt)), 0) FROM logs l WHERE l.run = r.value)"
    };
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

    pub(super) async fn pinned_runs(&self) -> Result<Vec<RunSummary>, StoreError> {
        let query = "SELECT summary FROM pins CROSS JOIN runs WHERE runs.run = pins.run \
                     ORDER BY submitted_at_ms + 0 DESC, runs.run DESC";
        let rows: Vec<(String,)> = self.fetch_by_index(sqlx::query_as(query)).await?;
        rows.iter().map(|(summary,)| from_json("a run", summary)).collect()
    }

    pub(super) async fn sizes_of_runs(&self, runs: &[RunId]) -> Result<BTreeMap<RunId, u64>, StoreError> {
        // The result of a data row has more indexes, which take about 400 bytes.
        let query = if self.has_migration("results").await? {
            concat!(
                "SELECT r.value, CAST(",
                bytes_without_results!(),
                " + (SELECT COALESCE(SUM(LENGTH(view) + COALESCE(LENGTH(journal), 0) + 400), 0) FROM results \
                     WHERE run = r.value) AS BIGINT) FROM ",
                table_of_list!("$1"),
                " r"
            )
        } else {
            concat!("SELECT r.value, CAST(", bytes_without_results!(), " AS BIGINT) FROM ", table_of_list!("$1"), " r")
        };
        let query = sqlx::query_as(query).bind(list(runs.iter().map(ToString::to_string)));
        let rows: Vec<(String, i64)> = self.fetch_by_index(query).await?;
        rows.iter().map(|(run, bytes)| Ok((from_text("a run's id", run)?, count(*bytes)))).collect()
    }
}
