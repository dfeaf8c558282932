//! Writes the results of data rows, and reads them back for the coordinator's internal use (P32).

use longshore_core::journal::Verdict;
use longshore_core::view::StepView;
use longshore_pipeline::RowId;
use longshore_protocol::{RunId, StepName};

use super::super::insert;
use super::{Connection, SqlStore};
use crate::store::batch::{Batch, ResultRow};
use crate::store::row_journal::{RowJournal, StoredResult};
use crate::store::value::row;
use crate::store::{StoreError, count, from_json, sql, to_json};

pub(super) async fn write(batch: &Batch, to: &mut Connection) -> Result<(), StoreError> {
    let rows = batch.results.iter().map(|ResultRow { run, view, journal, keeps }| {
        let RowId { number, repeat } = view.id;
        let verdict = view.verdict.map_or("open", Verdict::word);
        let exec_ms = view.exec_ms().map_or(-1, sql);
        let journal = journal.clone().map(|it| it.0);
        row![
            run.to_string(),
            view.of.as_str(),
            number,
            repeat,
            &*view.key,
            verdict,
            exec_ms,
            to_json(view),
            journal,
            *keeps
        ]
    });
    let head = "INSERT INTO results (run, step, number, repeat, key, verdict, exec_ms, view, journal, keeps)";
    let tail = "ON CONFLICT (run, step, number, repeat) DO UPDATE SET verdict = excluded.verdict, \
                exec_ms = excluded.exec_ms, view = excluded.view, journal = excluded.journal, keeps = excluded.keeps";
    insert(to, head, tail, rows.collect()).await
}

fn id_of(number: i64, repeat: i64) -> RowId {
    RowId { number: count(number), repeat: u32::try_from(repeat).unwrap_or(u32::MAX) }
}

impl SqlStore {
    /// Looks up the step of a data row by a name that may be arbitrary user input.
    pub(super) async fn step_of_row(
        &self,
        run: RunId,
        member: &StepName,
        id: RowId,
    ) -> Result<Option<StepView>, StoreError> {
        let stored = if self.has_migration("results").await? { self.result(run, member, id).await? } else { None };
        Ok(stored.map(|stored| stored.view.view))
    }

    pub(super) async fn result(
        &self,
        run: RunId,
        step: &StepName,
        id: RowId,
    ) -> Result<Option<StoredResult>, StoreError> {
        let query = "SELECT view, journal FROM results WHERE run = $1 AND step = $2 AND number = $3 AND repeat = $4";
        let query = sqlx::query_as(query).bind(run.to_string()).bind(step.as_str());
        let row: Option<(String, Option<Vec<u8>>)> =
            query.bind(sql(id.number)).bind(i64::from(id.repeat)).fetch_optional(&self.readers).await?;
        let Some((view, journal)) = row else { return Ok(None) };
        Ok(Some(StoredResult { view: from_json("a row", &view)?, journal: journal.map(RowJournal) }))
    }

    pub(super) async fn rows_keeping(
        &self,
        run: RunId,
        head: &StepName,
        after: RowId,
        limit: u32,
    ) -> Result<Vec<(RowId, RowJournal)>, StoreError> {
        let rows: Vec<(i64, i64, Vec<u8>)> = sqlx::query_as(
            "SELECT number, repeat, journal FROM results WHERE run = $1 AND step = $2 AND keeps \
             AND (number, repeat) > ($3, $4) ORDER BY number, repeat LIMIT $5",
        )
        .bind(run.to_string())
        .bind(head.as_str())
        .bind(sql(after.number))
        .bind(i64::from(after.repeat))
        .bind(i64::from(limit))
        .fetch_all(&self.readers)
        .await?;
        Ok(rows.into_iter().map(|(number, repeat, journal)| (id_of(number, repeat), RowJournal(journal))).collect())
    }
}
