//! The queries that read single runs.

use std::collections::BTreeSet;

use longshore_core::journal::Entry;
use longshore_core::view::{RunSummary, RunView, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::{RunId, StepName};

use super::{Connection, SqlStore};
use crate::store::runs::{Changed, RunState, Submitted};
use crate::store::{StoreError, count, from_json, sql};

impl SqlStore {
    pub(super) async fn run(&self, run: RunId) -> Result<Option<RunState>, StoreError> {
        // Use one transaction, so that the steps are consistent with the summary.
        let mut reading = self.reading().await?;
        let found = Self::run_in(&mut reading, run).await?;
        reading.commit().await?;
        Ok(found)
    }

    /// Like [`run`](Self::run), in a transaction that also reads other things.
    pub(super) async fn run_in(reading: &mut Connection, run: RunId) -> Result<Option<RunState>, StoreError> {
        let row: Option<(String, bool, i64)> = sqlx::query_as("SELECT summary, done, change FROM runs WHERE run = $1")
            .bind(run.to_string())
            .fetch_optional(&mut *reading)
            .await?;
        let Some((summary, done, change)) = row else { return Ok(None) };
        let rows: Vec<(i64, String)> = sqlx::query_as("SELECT change, view FROM steps WHERE run = $1 ORDER BY idx")
            .bind(run.to_string())
            .fetch_all(&mut *reading)
            .await?;
        let change = rows.iter().map(|(change, _)| *change).fold(change, i64::max);
        let steps = rows.iter().map(|(_, view)| from_json("a step", view)).collect::<Result<_, _>>()?;
        let view = RunView { summary: from_json("a run", &summary)?, steps };
        Ok(Some(RunState { view, change: count(change), done }))
    }

    pub(super) async fn first_entry(&self, run: RunId) -> Result<Option<Entry>, StoreError> {
        let query = sqlx::query_scalar("SELECT entry FROM journal WHERE run = $1 ORDER BY seq LIMIT 1");
        let entry: Option<String> = query.bind(run.to_string()).fetch_optional(&self.readers).await?;
        entry.map(|entry| from_json("a journal entry", &entry)).transpose()
    }

    pub(super) async fn submitted(&self, run: RunId) -> Result<Option<Submitted>, StoreError> {
        let row: Option<(String, String)> = sqlx::query_as("SELECT pipeline_hash, tenant FROM runs WHERE run = $1")
            .bind(run.to_string())
            .fetch_optional(&self.readers)
            .await?;
        Ok(row.map(|(pipeline_hash, tenant)| Submitted { pipeline_hash, tenant }))
    }

    pub(super) async fn known_runs(&self, runs: &[RunId]) -> Result<BTreeSet<RunId>, StoreError> {
        let query = sqlx::query_scalar::<_, String>(concat!("SELECT run FROM runs WHERE run", in_list!("$1")));
        let query = query.bind(super::super::list(runs.iter().map(ToString::to_string)));
        query.fetch_all(&self.writer).await?.iter().map(|run| crate::store::from_text("a run's id", run)).collect()
    }

    pub(super) async fn summary(&self, run: RunId) -> Result<Option<(RunSummary, bool)>, StoreError> {
        let row: Option<(String, bool)> = sqlx::query_as("SELECT summary, done FROM runs WHERE run = $1")
            .bind(run.to_string())
            .fetch_optional(&self.readers)
            .await?;
        row.map(|(summary, done)| Ok((from_json("a run", &summary)?, done))).transpose()
    }

    pub(super) async fn step(&self, run: RunId, step: &StepName) -> Result<Option<StepView>, StoreError> {
        if step.as_str().contains('\0') {
            return Ok(None); // Postgres rejects text that contains a NUL
        }
        let row: Option<(String,)> = sqlx::query_as("SELECT view FROM steps WHERE run = $1 AND step = $2")
            .bind(run.to_string())
            .bind(step.as_str())
            .fetch_optional(&self.readers)
            .await?;
        // Prefer an ordinary step to a data row, because a pipeline without data rows can have a step called `fix #12`.
        match (row, RowId::of_name(step.as_str())) {
            (Some((view,)), _) => from_json("a step", &view).map(Some),
            (None, Some((member, id))) => self.step_of_row(run, &member, id).await,
            (None, None) => Ok(None),
        }
    }

    pub(super) async fn changes_after(
        &self,
        run: RunId,
        change: u64,
    ) -> Result<(Vec<(u64, Changed)>, bool), StoreError> {
        let mut reading = self.reading().await?;
        let row: Option<(i64, String, bool)> = sqlx::query_as("SELECT change, summary, done FROM runs WHERE run = $1")
            .bind(run.to_string())
            .fetch_optional(&mut *reading)
            .await?;
        let steps: Vec<(i64, String)> =
            sqlx::query_as("SELECT change, view FROM steps WHERE run = $1 AND change > $2 ORDER BY change")
                .bind(run.to_string())
                .bind(sql(change))
                .fetch_all(&mut *reading)
                .await?;
        reading.commit().await?;
        let mut changed = Vec::with_capacity(steps.len() + 1);
        for (at, view) in steps {
            changed.push((count(at), Changed::Step(from_json("a step", &view)?)));
        }
        let Some((at, summary, done)) = row else { return Ok((changed, false)) };
        if count(at) > change {
            let place = changed.partition_point(|(other, _)| *other < count(at));
            changed.insert(place, (count(at), Changed::Run(from_json("a run", &summary)?)));
        }
        Ok((changed, done))
    }
}
