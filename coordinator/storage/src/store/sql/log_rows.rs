//! The queries that read logs. Each reads rows and chunks with one statement, because sealing moves lines from one table
//! into the other.

use longshore_protocol::event::AttemptId;
use longshore_protocol::{Attempt, ExecutionId, StepName};
use sqlx::AssertSqlSafe;

use super::SqlStore;
use crate::logs::chunks::CHUNK_BYTES;
use crate::store::chunks::{ChunkPlace, Found, IndexedChunk, RowIndex, newest_before};
use crate::store::log_rows::{PAGE_BYTES, ROWS_OF_ANY_SIZE, RowPlace, Selection, StoredContent, StoredRow};
use crate::store::{StoreError, count, from_json, from_text, sql};

/// The migration since which chunks replace their rows.
const SEALED_LOGS: &str = "sealed logs";

/// Whether the log `l` is that of a data row (`solve#17.2`) or of its rebuild (`solve#17~1`). An ordinary step can have
/// such a name too, so the condition also checks the table of steps.
pub(super) const IS_OF_DATA_ROW: &str = "(rtrim(l.step, '0123456789.~') LIKE '%#' AND NOT EXISTS \
    (SELECT 1 FROM steps s WHERE s.run = l.run AND s.step IN (l.step, rtrim(rtrim(l.step, '0123456789'), '~'))))";

/// Adds the log `l` of the row or chunk `r`.
pub(super) const WITH_LOG: &str = "JOIN logs l ON l.execution = r.execution AND l.attempt = r.attempt";

/// The chunk `c` of a row without data. Only a format before 14 has such rows.
const CHUNK_OF_ROW: &str = "FROM log_chunks c WHERE r.data IS NULL AND c.execution = r.execution \
    AND c.attempt = r.attempt AND c.first_line <= r.first_line ORDER BY c.first_line DESC LIMIT 1";

/// What a [`Record`] is.
const ROW: i64 = 0;
const LEFT_OUT: i64 = 1;
const LARGE_ROW: i64 = 2;
const CHUNK_IN_FILE: i64 = 3;
const CHUNK_IN_DATABASE: i64 = 4;

/// A row or a chunk, as the query for a page returns it.
struct Record {
    kind: i64,
    /// The change of a row, or of a chunk's last row.
    change: u64,
    step: StepName,
    execution: ExecutionId,
    attempt: Attempt,
    first_line: u64,
    lines: u64,
    /// The lines of a row, or the index of a chunk.
    data: Option<Vec<u8>>,
    gap: Option<String>,
    /// The first line and the number of lines of the chunk that has a row's lines.
    chunk: Option<(u64, u64)>,
    weight: u64,
}

type Columns =
    (i64, i64, String, String, i64, i64, i64, Option<Vec<u8>>, Option<String>, Option<i64>, Option<i64>, i64);

/// The change, the first line and the lines of a row, or the same of a chunk with its index.
type PlaceColumns = (i64, i64, i64, Option<Vec<u8>>);

/// The condition that the row or chunk `r` is selected, and the values of its parameters `$1` and `$2`.
fn selected(of: &Selection) -> (&'static str, String, i64) {
    // 0 stands for any attempt.
    let attempt = of.attempt.map_or(0, |attempt| i64::from(attempt.0));
    match of.execution {
        Some(execution) if of.attempt.is_some() => {
            ("r.execution = $1 AND r.attempt = $2", execution.to_string(), attempt)
        }
        Some(execution) => ("r.execution = $1 AND r.attempt > $2", execution.to_string(), 0),
        None => ("r.run = $1 AND r.attempt > $2", of.run.to_string(), 0),
    }
}

impl SqlStore {
    pub(super) async fn log_rows(&self, of: &Selection, from: u64, limit: u32) -> Result<Vec<StoredRow>, StoreError> {
        let found = self.find_rows(of, from, limit).await?;
        // The caller may have read the first row before, so a page that ends after that row would be of no use.
        if found.has_more_rows && found.rows.len() < 2 && limit > ROWS_OF_ANY_SIZE {
            return Ok(self.find_rows(of, from, ROWS_OF_ANY_SIZE).await?.into_page(from, ROWS_OF_ANY_SIZE));
        }
        Ok(found.into_page(from, limit))
    }

    async fn find_rows(&self, of: &Selection, from: u64, limit: u32) -> Result<Found, StoreError> {
        let (condition, key, attempt) = selected(of);
        let row_bytes_max = if limit <= ROWS_OF_ANY_SIZE { u64::MAX } else { PAGE_BYTES / u64::from(limit) };
        let query = page_query(condition, of.execution.is_none(), self.has_migration(SEALED_LOGS).await?);
        let query = sqlx::query_as::<_, Columns>(AssertSqlSafe(query)).bind(key).bind(attempt);
        let query = query.bind(sql(from)).bind(i64::from(limit)).bind(sql(row_bytes_max));
        let records: Vec<Record> =
            query.fetch_all(&self.readers).await?.into_iter().map(Record::of).collect::<Result<_, _>>()?;
        let (chunks, mut rows): (Vec<_>, Vec<_>) = records.into_iter().partition(|it| it.kind >= CHUNK_IN_FILE);
        rows.sort_unstable_by_key(|row| row.change);
        let first_large = rows.iter().position(|row| row.kind == LARGE_ROW);
        let has_more_rows = first_large.is_some() || rows.len() == limit as usize;
        rows.truncate(first_large.unwrap_or(usize::MAX));
        let rows = rows.into_iter().map(Record::into_row).collect::<Result<_, _>>()?;
        Ok(Found { rows, has_more_rows, chunks: chunks.into_iter().map(Record::into_chunk).collect() })
    }

    pub(super) async fn is_log_open(&self, claim: &AttemptId) -> Result<bool, StoreError> {
        let query = sqlx::query("SELECT 1 FROM logs WHERE execution = $1 AND attempt = $2 AND NOT closed");
        let query = query.bind(claim.execution.to_string()).bind(i64::from(claim.attempt.0));
        Ok(query.fetch_optional(&self.readers).await?.is_some())
    }

    pub(super) async fn row_of_line(
        &self,
        execution: ExecutionId,
        attempt: Attempt,
        line: u64,
    ) -> Result<Option<RowPlace>, StoreError> {
        let up_to_line = "WHERE execution = $1 AND attempt = $2 AND first_line <= $3 ORDER BY first_line DESC";
        let mut parts = vec![format!(
            "SELECT change, first_line, lines, NULL FROM \
             (SELECT change, first_line, lines FROM log_rows {up_to_line}, change DESC LIMIT 1) AS found"
        )];
        if self.has_migration(SEALED_LOGS).await? {
            parts.push(format!(
                "SELECT last_change, first_line, lines, row_index FROM \
                 (SELECT last_change, first_line, lines, row_index FROM log_chunks {up_to_line} LIMIT 1) AS found \
                 WHERE row_index IS NOT NULL"
            ));
        }
        let query = sqlx::query_as(union(&parts)).bind(execution.to_string()).bind(i64::from(attempt.0));
        let found: Vec<PlaceColumns> = query.bind(sql(line)).fetch_all(&self.readers).await?;
        Ok(found.into_iter().flat_map(places).filter(|row| row.first_line <= line).max())
    }

    pub(super) async fn rows_before(
        &self,
        of: &Selection,
        before: u64,
        limit: u32,
    ) -> Result<Vec<RowPlace>, StoreError> {
        let (condition, key, attempt) = selected(of);
        let is_left_out = if of.execution.is_none() { IS_OF_DATA_ROW } else { "FALSE" };
        let mut parts = vec![format!(
            "SELECT change, first_line, lines, NULL FROM (SELECT r.change, r.first_line, r.lines FROM log_rows r \
             {WITH_LOG} WHERE {condition} AND r.change < $3 AND NOT {is_left_out} ORDER BY r.change DESC LIMIT $4) \
             AS found"
        )];
        if self.has_migration(SEALED_LOGS).await? {
            let chunks =
                format!("SELECT last_change, first_line, lines, row_index FROM log_chunks r WHERE {condition}");
            parts.push(format!("{chunks} AND last_change >= $3 AND first_change < $3"));
            parts.push(format!(
                "SELECT * FROM ({chunks} AND last_change < $3 ORDER BY last_change DESC LIMIT $4) AS found"
            ));
        }
        let query = sqlx::query_as(union(&parts)).bind(key).bind(attempt).bind(sql(before)).bind(i64::from(limit));
        let found: Vec<PlaceColumns> = query.fetch_all(&self.readers).await?;
        Ok(newest_before(found.into_iter().flat_map(places), before, limit))
    }
}

/// The query for [`Found`], which returns [`Columns`]. `$3` is the first change, `$4` the limit, and `$5` the size of
/// the largest row whose lines are wanted.
fn page_query(condition: &str, is_whole_run: bool, has_indexed_chunks: bool) -> String {
    let is_left_out = if is_whole_run { IS_OF_DATA_ROW } else { "FALSE" };
    let is_newest = "r.change = (SELECT MAX(change) FROM log_rows WHERE run = $1)";
    let is_wanted = if is_whole_run { &format!("(NOT {is_left_out} OR {is_newest})") } else { "TRUE" };
    let rows = format!(
        "SELECT * FROM (SELECT CAST(CASE WHEN {is_left_out} THEN {LEFT_OUT} WHEN LENGTH(r.data) > $5 THEN {LARGE_ROW} \
         ELSE {ROW} END AS BIGINT) AS kind, r.change, l.step, r.execution, r.attempt, r.first_line, r.lines, \
         CASE WHEN LENGTH(r.data) <= $5 THEN r.data END AS data, r.gap, \
         (SELECT c.first_line {CHUNK_OF_ROW}) AS chunk_line, (SELECT c.lines {CHUNK_OF_ROW}) AS chunk_lines, \
         CAST({CHUNK_BYTES} AS BIGINT) AS weight FROM log_rows r {WITH_LOG} \
         WHERE {condition} AND {is_wanted} AND r.change >= $3 ORDER BY r.change LIMIT $4) AS found"
    );
    if !has_indexed_chunks {
        return rows;
    }
    let chunks = format!(
        "SELECT CAST(CASE WHEN r.data IS NULL THEN {CHUNK_IN_FILE} ELSE {CHUNK_IN_DATABASE} END AS BIGINT), \
         r.last_change, l.step, r.execution, r.attempt, r.first_line, r.lines, r.row_index, CAST(NULL AS TEXT), \
         CAST(NULL AS BIGINT), CAST(NULL AS BIGINT), r.weight FROM log_chunks r {WITH_LOG}"
    );
    let reaches = format!("{condition} AND r.last_change >= $3");
    format!(
        "{rows} UNION ALL {chunks} WHERE {reaches} AND r.first_change < $3 UNION ALL {chunks} WHERE r.last_change IN \
         (SELECT last_change FROM log_chunks r WHERE {reaches} AND first_change >= $3 ORDER BY first_change LIMIT $4 + 1)"
    )
}

fn union(queries: &[String]) -> AssertSqlSafe<String> {
    AssertSqlSafe(queries.join(" UNION ALL "))
}

/// The row itself, or the rows of a chunk.
fn places((change, first_line, lines, index): PlaceColumns) -> Vec<RowPlace> {
    let place = RowPlace { change: count(change), first_line: count(first_line), lines: count(lines) };
    index.map_or_else(|| vec![place], |index| RowIndex(index).rows(place.first_line).collect())
}

pub(super) fn attempt_of(number: i64) -> Attempt {
    Attempt(u32::try_from(number).unwrap_or(u32::MAX))
}

impl Record {
    fn of(columns: Columns) -> Result<Self, StoreError> {
        let (kind, change, step, execution, attempt, first_line, lines, data, gap, chunk, chunk_lines, weight) =
            columns;
        Ok(Self {
            kind,
            change: count(change),
            step: step.into(),
            execution: from_text("an execution's id", &execution)?,
            attempt: attempt_of(attempt),
            first_line: count(first_line),
            lines: count(lines),
            data,
            gap,
            chunk: chunk.map(count).zip(chunk_lines.map(count)),
            weight: count(weight),
        })
    }

    fn into_row(self) -> Result<StoredRow, StoreError> {
        let Self { kind, change, step, execution, attempt, first_line, lines, data, gap, chunk, weight } = self;
        let content = match (data, gap, chunk) {
            _ if kind == LEFT_OUT => StoredContent::LeftOut,
            (Some(data), _, _) => StoredContent::Open(data),
            (None, Some(gap), _) => StoredContent::Gap(from_json("a gap", &gap)?),
            (None, None, Some((first_line, lines))) => {
                StoredContent::Sealed(ChunkPlace { execution, attempt, first_line, lines, weight, in_database: None })
            }
            (None, None, None) => {
                return Err(StoreError::Unreadable { what: "a log row", why: "neither bytes nor a chunk".to_owned() });
            }
        };
        Ok(StoredRow { change, step, execution, attempt, first_line, lines, content })
    }

    fn into_chunk(self) -> IndexedChunk {
        let Self { kind, change, step, execution, attempt, first_line, lines, data, weight, .. } = self;
        let in_database = (kind == CHUNK_IN_DATABASE).then_some(change);
        let place = ChunkPlace { execution, attempt, first_line, lines, weight, in_database };
        IndexedChunk { step, place, index: RowIndex(data.unwrap_or_default()) }
    }
}
