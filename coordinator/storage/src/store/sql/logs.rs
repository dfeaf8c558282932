//! Writes logs, and reads what the leader needs to continue and to seal them.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::event::AttemptId;
use longshore_protocol::output::Offsets;

use super::super::{has_older_coordinator, insert, list};
use super::log_rows::{IS_OF_DATA_ROW, WITH_LOG, attempt_of};
use super::{Connection, SqlStore};
use crate::store::batch::{Batch, ChunkRow, LogEnd, LogRow, NewLog, RowContent};
use crate::store::chunks::{ChunkPlace, RowIndex};
use crate::store::log_rows::{PAGE_BYTES, RowPlace, UNSEALED_ROWS_MAX, UnsealedRows};
use crate::store::recover::OpenLog;
use crate::store::value::row;
use crate::store::{StoreError, count, from_text, sql, to_json};

const INSERT_LOGS: &str = "INSERT INTO logs (execution, attempt, run, step, stdout, stderr, lines, closed)";

pub(super) async fn write(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let new = batch.logs.iter().map(|NewLog { claim, step }| {
        let AttemptId { run, execution, attempt } = claim;
        row![execution.to_string(), attempt.0, run.to_string(), step.as_str(), 0_u64, 0_u64, 0_u64, false]
    });
    insert(to, INSERT_LOGS, "ON CONFLICT (execution, attempt) DO NOTHING", new.collect()).await?;
    write_rows(&batch.log_rows, to).await?;
    write_ends(&batch.log_ends, to).await?;
    write_chunks(&batch.chunks, to).await
}

async fn write_rows(rows: &[LogRow], to: &mut Connection) -> Result<(), StoreError> {
    let rows = rows.iter().map(|LogRow { change, claim, first_line, content }| {
        let AttemptId { run, execution, attempt } = claim;
        let (lines, data, gap) = match content {
            RowContent::Lines { lines, data } => (*lines, Some(data.clone()), None),
            RowContent::Gap(gap) => (0, None, Some(to_json(gap))),
        };
        row![*change, run.to_string(), execution.to_string(), attempt.0, *first_line, lines, data, gap]
    });
    let head = "INSERT INTO log_rows (change, run, execution, attempt, first_line, lines, data, gap)";
    insert(to, head, "", rows.collect()).await
}

/// Updates the logs, which all exist. The statement is an insert because that always finds a row by its key, whereas the
/// plan for an update with a join depends on statistics that can be a minute old.
async fn write_ends(ends: &[LogEnd], to: &mut Connection) -> Result<(), StoreError> {
    let last: BTreeMap<&AttemptId, &LogEnd> = ends.iter().map(|end| (&end.claim, end)).collect();
    let rows = last.into_values().map(|LogEnd { claim, stored, lines, closed }| {
        let AttemptId { run, execution, attempt } = claim;
        row![execution.to_string(), attempt.0, run.to_string(), "", stored.stdout, stored.stderr, *lines, *closed]
    });
    let tail = "ON CONFLICT (execution, attempt) DO UPDATE SET stdout = excluded.stdout, stderr = excluded.stderr, \
                lines = excluded.lines, closed = excluded.closed";
    insert(to, INSERT_LOGS, tail, rows.collect()).await
}

/// Adds chunks, and deletes the rows that they replace. Both happen in one transaction, so readers always find the lines
/// in one of the two places.
async fn write_chunks(chunks: &[ChunkRow], to: &mut Connection) -> Result<(), StoreError> {
    if chunks.is_empty() {
        return Ok(());
    }
    let rows = chunks.iter().map(|chunk| {
        let AttemptId { run, execution, attempt } = chunk.claim;
        let ChunkPlace { first_line, lines, weight, .. } = chunk.place();
        let run = (!chunk.is_of_data_row).then(|| run.to_string());
        let [first, last] = [chunk.rows.first(), chunk.rows.last()].map(|row| row.map(|row| sql(row.change)));
        let RowIndex(index) = RowIndex::of(&chunk.rows);
        let data = chunk.data.clone();
        row![execution.to_string(), attempt.0, first_line, lines, chunk.bytes, run, first, last, index, weight, data]
    });
    let head = "INSERT INTO log_chunks \
                (execution, attempt, first_line, lines, bytes, run, first_change, last_change, row_index, weight, data)";
    insert(to, head, "ON CONFLICT (execution, attempt, first_line) DO NOTHING", rows.collect()).await?;
    let sealed = list(chunks.iter().flat_map(|chunk| &chunk.rows).map(|row| sql(row.change)));
    sqlx::query(concat!("DELETE FROM log_rows WHERE change", in_list!("$1"))).bind(sealed).execute(to).await?;
    Ok(())
}

impl SqlStore {
    pub(super) async fn open_logs(&self) -> Result<Vec<OpenLog>, StoreError> {
        let logs: Vec<(String, String, i64, i64, i64, i64)> = sqlx::query_as(
            "SELECT run, execution, attempt, stdout, stderr, lines FROM logs \
             WHERE NOT closed AND run IN (SELECT run FROM runs WHERE NOT done)",
        )
        .fetch_all(&self.readers)
        .await?;
        let open = logs.into_iter().map(|(run, execution, attempt, stdout, stderr, lines)| {
            let stored = Offsets { stdout: count(stdout), stderr: count(stderr) };
            Ok(OpenLog { claim: claim_of(&run, &execution, attempt)?, stored, lines: count(lines) })
        });
        open.collect()
    }

    pub(super) async fn unsealed_rows(
        &self,
        logs: &[AttemptId],
    ) -> Result<BTreeMap<AttemptId, UnsealedRows>, StoreError> {
        if has_older_coordinator(&self.readers).await? {
            return Ok(BTreeMap::new());
        }
        let mut found: BTreeMap<_, _> = logs.iter().map(|log| (log.clone(), UnsealedRows::default())).collect();
        let changes = self.choose_unsealed(&mut found).await?;
        let query = concat!("SELECT change, data FROM log_rows WHERE data IS NOT NULL AND change", in_list!("$1"));
        let rows: Vec<(i64, Vec<u8>)> = sqlx::query_as(query).bind(list(changes)).fetch_all(&self.readers).await?;
        let mut rows = BTreeMap::from_iter(rows);
        for (place, data) in found.values_mut().flat_map(|log| &mut log.rows) {
            let Some(read) = rows.remove(&sql(place.change)) else {
                return Err(StoreError::Failed("another leader has sealed a log meanwhile".into()));
            };
            *data = read;
        }
        Ok(found)
    }

    /// Adds the places of their first unsealed rows to these logs, and returns the rows' changes. A log can have
    /// gigabytes of rows after a time in which it could not be sealed.
    async fn choose_unsealed(&self, logs: &mut BTreeMap<AttemptId, UnsealedRows>) -> Result<Vec<i64>, StoreError> {
        let executions: BTreeSet<String> = logs.keys().map(|log| log.execution.to_string()).collect();
        let query = format!(
            "SELECT r.change, r.run, r.execution, r.attempt, r.first_line, r.lines, CAST(LENGTH(r.data) AS BIGINT), \
             {IS_OF_DATA_ROW} FROM log_rows r {WITH_LOG} WHERE LENGTH(r.data) > 0 AND r.execution{}",
            in_list!("$1")
        );
        let query = sqlx::query_as::<_, (i64, String, String, i64, i64, i64, i64, bool)>(sqlx::AssertSqlSafe(query));
        let mut rows = query.bind(list(executions)).fetch_all(&self.readers).await?;
        rows.sort_unstable_by_key(|(change, ..)| *change);
        let mut chosen = Vec::new();
        let mut bytes: BTreeMap<AttemptId, u64> = BTreeMap::new();
        for (change, run, execution, attempt, first_line, lines, size, is_of_data_row) in rows {
            let claim = claim_of(&run, &execution, attempt)?;
            let Some(log) = logs.get_mut(&claim) else { continue };
            let bytes = bytes.entry(claim).or_default();
            log.is_of_data_row = is_of_data_row;
            log.has_more = log.rows.len() == UNSEALED_ROWS_MAX || *bytes >= PAGE_BYTES;
            if !log.has_more {
                *bytes += count(size);
                let place = RowPlace { change: count(change), first_line: count(first_line), lines: count(lines) };
                log.rows.push((place, Vec::new()));
                chosen.push(change);
            }
        }
        Ok(chosen)
    }

    pub(super) async fn small_chunks(
        &self,
        chunks: &[ChunkPlace],
    ) -> Result<BTreeMap<ChunkPlace, Vec<u8>>, StoreError> {
        let wanted: BTreeMap<i64, &ChunkPlace> =
            chunks.iter().filter_map(|chunk| Some((sql(chunk.in_database?), chunk))).collect();
        let query = concat!("SELECT last_change, execution, data FROM log_chunks WHERE last_change", in_list!("$1"));
        let query = sqlx::query_as::<_, (i64, String, Option<Vec<u8>>)>(query).bind(list(wanted.keys().copied()));
        let found = query.fetch_all(&self.readers).await?.into_iter().filter_map(|(change, execution, data)| {
            // The number of a deleted run's last change can be used again.
            let chunk = wanted.get(&change).filter(|chunk| chunk.execution.to_string() == execution)?;
            Some((**chunk, data?))
        });
        Ok(found.collect())
    }
}

fn claim_of(run: &str, execution: &str, attempt: i64) -> Result<AttemptId, StoreError> {
    let execution = from_text("an execution's id", execution)?;
    Ok(AttemptId { run: from_text("a run's id", run)?, execution, attempt: attempt_of(attempt) })
}
