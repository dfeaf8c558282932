//! The queries that read logs.

use longshore_protocol::event::AttemptId;
use longshore_protocol::{Attempt, ExecutionId, StepName};

use super::SqlStore;
use crate::store::log_rows::{RowPlace, Selection, StoredContent, StoredRow};
use crate::store::{StoreError, count, from_json, from_text, sql};

type RawRow = (i64, String, String, i64, i64, i64, Option<Vec<u8>>, Option<String>, Option<i64>, bool);

/// Whether the log `l` is that of a data row (`solve#17.2`) or of its rebuild (`solve#17~1`). An ordinary step can have
/// such a name too, so the condition also checks the table of steps.
macro_rules! is_of_data_row {
    () => {
        "(rtrim(l.step, '0123456789.~') LIKE '%#' AND NOT EXISTS (SELECT 1 FROM steps s WHERE s.run = l.run \
         AND s.step IN (l.step, rtrim(rtrim(l.step, '0123456789'), '~'))))"
    };
}

/// Builds a query for the columns of a [`RawRow`]. If a row's lines were moved to a chunk, that chunk is the last one
/// that begins at or before the row's first line.
macro_rules! rows_where {
    ($condition:expr) => {
        rows_where!($condition, "FALSE")
    };
    ($condition:expr, $is_left_out:expr) => {
        concat!(
            "SELECT r.change, l.step, r.execution, r.attempt, r.first_line, r.lines, r.data, r.gap, \
             (SELECT MAX(c.first_line) FROM log_chunks c WHERE r.data IS NULL AND c.execution = r.execution \
              AND c.attempt = r.attempt AND c.first_line <= r.first_line), ",
            $is_left_out,
            " FROM log_rows r JOIN logs l ON l.execution = r.execution AND l.attempt = r.attempt WHERE ",
            $condition,
            " AND r.change >= $2 ORDER BY r.change LIMIT $3"
        )
    };
}

const OF_RUN: &str = rows_where!(
    concat!(
        "r.run = $1 AND (NOT ",
        is_of_data_row!(),
        " OR r.change = (SELECT MAX(change) FROM log_rows WHERE run = $1))"
    ),
    is_of_data_row!()
);

impl SqlStore {
    pub(super) async fn log_rows(&self, of: &Selection, from: u64, limit: u32) -> Result<Vec<StoredRow>, StoreError> {
        let query = match (of.execution, of.attempt) {
            (None, _) => sqlx::query_as::<_, RawRow>(OF_RUN).bind(of.run.to_string()),
            (Some(execution), None) => sqlx::query_as(rows_where!("r.execution = $1")).bind(execution.to_string()),
            (Some(execution), Some(_)) => {
                sqlx::query_as(rows_where!("r.execution = $1 AND r.attempt = $4")).bind(execution.to_string())
            }
        };
        let query = query.bind(sql(from)).bind(i64::from(limit));
        let query = match (of.execution, of.attempt) {
            (Some(_), Some(attempt)) => query.bind(i64::from(attempt.0)),
            _ => query,
        };
        query.fetch_all(&self.readers).await?.into_iter().map(stored_row).collect()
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
        let row: Option<(i64, i64, i64)> = sqlx::query_as(
            "SELECT change, first_line, lines FROM log_rows WHERE execution = $1 AND attempt = $2 \
             AND first_line <= $3 ORDER BY first_line DESC, change DESC LIMIT 1",
        )
        .bind(execution.to_string())
        .bind(i64::from(attempt.0))
        .bind(sql(line))
        .fetch_optional(&self.readers)
        .await?;
        Ok(row.map(|(change, first_line, lines)| place(change, first_line, lines)))
    }

    pub(super) async fn rows_before(
        &self,
        of: &Selection,
        before: u64,
        limit: u32,
    ) -> Result<Vec<RowPlace>, StoreError> {
        // -1 stands for any attempt.
        let rows: Vec<(i64, i64, i64)> =
            match of.execution {
                None => sqlx::query_as(concat!(
                    "SELECT r.change, r.first_line, r.lines FROM log_rows r JOIN logs l ON l.execution = r.execution \
                     AND l.attempt = r.attempt WHERE r.run = $1 AND r.change < $2 AND NOT ",
                    is_of_data_row!(),
                    " ORDER BY r.change DESC LIMIT $3"
                ))
                .bind(of.run.to_string())
                .bind(sql(before))
                .bind(i64::from(limit))
                .fetch_all(&self.readers)
                .await?,
                Some(execution) => {
                    sqlx::query_as(
                        "SELECT change, first_line, lines FROM log_rows WHERE execution = $1 AND change < $2 \
                     AND ($4 = -1 OR attempt = $4) ORDER BY change DESC LIMIT $3",
                    )
                    .bind(execution.to_string())
                    .bind(sql(before))
                    .bind(i64::from(limit))
                    .bind(of.attempt.map_or(-1, |attempt| i64::from(attempt.0)))
                    .fetch_all(&self.readers)
                    .await?
                }
            };
        Ok(rows.into_iter().map(|(change, first_line, lines)| place(change, first_line, lines)).collect())
    }

    pub(super) async fn is_mixed(
        &self,
        of: &Selection,
        execution: ExecutionId,
        attempt: Attempt,
        after: u64,
        before: u64,
    ) -> Result<bool, StoreError> {
        let query = match (of.execution, of.attempt) {
            (Some(_), Some(_)) => return Ok(false),
            (Some(_), None) => sqlx::query_scalar::<_, i64>(
                "SELECT change FROM log_rows WHERE execution = $1 AND attempt <> $2 AND change > $3 AND change < $4 \
                 LIMIT 1",
            ),
            (None, _) => sqlx::query_scalar(
                "SELECT change FROM log_rows WHERE NOT (execution = $1 AND attempt = $2) AND change > $3 \
                 AND change < $4 AND run = $5 LIMIT 1",
            ),
        };
        let query = query.bind(execution.to_string()).bind(i64::from(attempt.0)).bind(sql(after)).bind(sql(before));
        let query = if of.execution.is_none() { query.bind(of.run.to_string()) } else { query };
        Ok(query.fetch_optional(&self.readers).await?.is_some())
    }

    pub(super) async fn chunks(&self, execution: ExecutionId, attempt: Attempt) -> Result<Vec<(u64, u64)>, StoreError> {
        let rows: Vec<(i64, i64)> = sqlx::query_as(
            "SELECT first_line, lines FROM log_chunks WHERE execution = $1 AND attempt = $2 ORDER BY first_line",
        )
        .bind(execution.to_string())
        .bind(i64::from(attempt.0))
        .fetch_all(&self.readers)
        .await?;
        Ok(rows.into_iter().map(|(first, lines)| (count(first), count(lines))).collect())
    }
}

fn place(change: i64, first_line: i64, lines: i64) -> RowPlace {
    RowPlace { change: count(change), first_line: count(first_line), lines: count(lines) }
}

fn stored_row(row: RawRow) -> Result<StoredRow, StoreError> {
    let (change, step, execution, attempt, first_line, lines, data, gap, chunk, is_left_out) = row;
    let content = match (data, gap, chunk) {
        _ if is_left_out => StoredContent::LeftOut,
        (Some(data), _, _) => StoredContent::Open(data),
        (None, Some(gap), _) => StoredContent::Gap(from_json("a gap", &gap)?),
        (None, None, Some(chunk)) => StoredContent::Sealed { chunk: count(chunk) },
        (None, None, None) => {
            return Err(StoreError::Unreadable { what: "a log row", why: "neither bytes nor a chunk".to_owned() });
        }
    };
    Ok(StoredRow {
        change: count(change),
        step: StepName::from(step),
        execution: from_text("an execution's id", &execution)?,
        attempt: Attempt(u32::try_from(attempt).unwrap_or(u32::MAX)),
        first_line: count(first_line),
        lines: count(lines),
        content,
    })
}
