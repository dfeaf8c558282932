//! The queries that read runs.

use longshore_core::journal::Entry;
use longshore_core::view::{RunSummary, RunView, StepView};
use longshore_pipeline::RowId;
use longshore_protocol::{RunId, StepName};
use longshore_wire::repositories::labels::RUNNER;
use longshore_wire::runs::SANDBOX_LABEL;
use sqlx::QueryBuilder;

use super::super::Db;
use super::{Connection, SqlStore};
use crate::store::runs::{Changed, RunFilter, RunState, Submitted};
use crate::store::{StoreError, count, from_json, sql};

impl SqlStore {
    /// Lists runs, newest first. If the filter has no name, state or label, this query also works on files of older
    /// formats, which are never migrated.
    pub(super) async fn list_runs(&self, filter: &RunFilter, limit: u32) -> Result<Vec<RunSummary>, StoreError> {
        let RunFilter { tenant, other_tenants, name, search, state, labels, without, sandboxes, before } = filter;
        if [tenant, name, search].into_iter().flatten().chain(labels).any(|text| text.contains('\0')) {
            return Ok(Vec::new()); // Postgres rejects text that contains a NUL
        }
        let mut query = QueryBuilder::<Db>::new("SELECT summary FROM runs WHERE TRUE");
        if let Some(tenant) = tenant {
            query.push(" AND tenant IN (").push_bind(tenant.clone());
            for other in other_tenants {
                query.push(", ").push_bind(other.clone());
            }
            query.push(")");
        }
        if let Some(name) = name {
            query.push(" AND name = ").push_bind(name.clone());
        }
        if let Some(search) = search {
            let part =
                format!("%{}%", search.to_ascii_lowercase().replace('!', "!!").replace('%', "!%").replace('_', "!_"));
            let like = |query: &mut QueryBuilder<Db>, before: &str, column: &str, start: String| {
                query.push(format!("{before} lower({column}) LIKE ")).push_bind(start + &part).push(" ESCAPE '!'");
            };
            like(&mut query, " AND (", "run", String::new());
            // Before format 4, only the ids can be searched.
            if self.has_migration("service").await? {
                like(&mut query, " OR", "name", String::new());
                query.push(" OR run IN (SELECT run FROM labels WHERE FALSE");
                for key in RunFilter::SEARCHED_LABELS {
                    like(&mut query, " OR", "label", format!("{key}="));
                }
                query.push(")");
            }
            query.push(")");
        }
        if let Some(state) = state {
            query.push(" AND state = ").push_bind(state.word());
        }
        for label in labels {
            query.push(" AND run IN (SELECT run FROM labels WHERE label = ").push_bind(label.clone()).push(")");
        }
        let has = |key: &'static str| {
            format!("EXISTS (SELECT 1 FROM labels WHERE labels.run = runs.run AND label LIKE '{key}=%')")
        };
        if let Some(key) = without {
            query.push(format!(" AND NOT {}", has(key)));
        }
        if let Some(wanted) = sandboxes {
            let is_sandbox = if self.has_migration("sandbox runs").await? {
                "sandbox".to_owned()
            } else {
                format!("({} AND NOT {})", has(SANDBOX_LABEL), has(RUNNER))
            };
            query.push(if *wanted { " AND " } else { " AND NOT " }).push(is_sandbox);
        }
        if let Some(before) = before {
            query.push(" AND (submitted_at_ms, run) < (").push_bind(sql(before.submitted_at_ms));
            query.push(", ").push_bind(before.run.to_string()).push(")");
        }
        query.push(" ORDER BY submitted_at_ms DESC, run DESC LIMIT ").push_bind(i64::from(limit));
        let rows: Vec<(String,)> = query.build_query_as().fetch_all(&self.readers).await?;
        rows.iter().map(|(summary,)| from_json("a run", summary)).collect()
    }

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

    /// Whether a run exists. The query uses the writer's connections, so that it does not wait for readers.
    pub(super) async fn is_known(&self, run: RunId) -> Result<bool, StoreError> {
        let row: Option<(i64,)> = sqlx::query_as("SELECT CAST(1 AS BIGINT) FROM runs WHERE run = $1")
            .bind(run.to_string())
            .fetch_optional(&self.writer)
            .await?;
        Ok(row.is_some())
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
