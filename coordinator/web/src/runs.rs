//! The list of runs, and statistics for each pipeline.

use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse as _, Redirect};
use indexmap::IndexMap;
use longshore_core::journal::Millis;
use longshore_core::view::RunSummary;
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_service::runs::Wanted;
use longshore_storage::store::runs::RunPhase;
use longshore_wire::repositories::labels::REPOSITORY;
use longshore_wire::repositories::runners::TakenJob;
use longshore_wire::runs::SANDBOX_LABEL;
use serde::{Deserialize, Serialize};
use serde_json::json;
use strum::VariantArray as _;

use crate::job::job_of;
use crate::render::{Answer, page};
use crate::status::{Class, Status};
use crate::usual::Figures;

/// The pipelines' statistics cover this many of the newest runs.
const RECENT: u32 = 500;

/// How many pipelines are shown.
const PIPELINES_MAX: usize = 12;
/// How many recent runs are shown in each pipeline's strip of coloured results.
const STRIP: usize = 12;

/// The query parameters that filter the list of runs. The HTML form sends unset fields as empty strings.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Filter {
    search: String,
    name: String,
    state: String,
    tenant: String,
    label: String,
    cursor: String,
}

#[derive(Serialize)]
pub(crate) struct Row<'a> {
    run: &'a RunSummary,
    status: Status,
    took_ms: Option<Millis>,
    job: Option<TakenJob>,
}

impl<'a> Row<'a> {
    pub(crate) fn of(run: &'a RunSummary) -> Self {
        Self { run, status: Status::of_run(run), took_ms: run.took_ms(), job: None }
    }

    /// The rows of a list, with the jobs of runners.
    pub(crate) async fn all(service: &Service, runs: &'a [RunSummary]) -> Result<Vec<Self>, ApiError> {
        let mut rows = Vec::new();
        for run in runs {
            rows.push(Self { job: job_of(service, run).await?, ..Self::of(run) });
        }
        Ok(rows)
    }
}

#[derive(Serialize)]
struct Pipeline<'a> {
    name: &'a str,
    tenant: &'a str,
    repository: Option<&'a String>,
    newest: RunId,
    #[serde(flatten)]
    figures: Figures,
    /// The pipeline's last runs, the newest last.
    strip: Vec<Class>,
}

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    filter: Result<Query<Filter>, QueryRejection>,
) -> Answer {
    if caller.repositories.is_some() {
        return Ok(Redirect::to("/repositories").into_response());
    }
    let Query(filter) = filter?;
    let given = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
    let of_pipelines = || Wanted {
        search: given(&filter.search),
        name: given(&filter.name),
        label: given(&filter.label),
        sandboxes: (!filter.label.starts_with(SANDBOX_LABEL)).then_some(false),
        ..Wanted::default()
    };
    let phase = RunPhase::VARIANTS.iter().copied().find(|phase| phase.word() == filter.state);
    let listed =
        service.runs(&caller, Wanted { state: phase, cursor: given(&filter.cursor), ..of_pipelines() }).await?;
    let recent = service.runs(&caller, Wanted { limit: Some(RECENT), ..of_pipelines() }).await?.runs;
    let rows = Row::all(&service, &listed.runs).await?;
    let shown = json!({
        "filter": filter, "states": RunPhase::VARIANTS, "rows": rows, "older": listed.next_cursor, "pipelines": pipelines(&recent),
    });
    Ok(page("runs.html", Some(&caller), &shown))
}

/// Groups runs by pipeline. The pipeline that ran last comes first.
fn pipelines(newest_first: &[RunSummary]) -> Vec<Pipeline<'_>> {
    let mut by_name: IndexMap<_, Vec<&RunSummary>> = IndexMap::new();
    for run in newest_first {
        by_name.entry((&run.name, &run.tenant, run.labels.get(REPOSITORY))).or_default().push(run);
    }
    let all = by_name.into_iter().take(PIPELINES_MAX).map(|((name, tenant, repository), runs)| Pipeline {
        name,
        tenant,
        repository,
        newest: runs[0].run,
        figures: Figures::of(runs.iter().copied()),
        strip: runs.iter().take(STRIP).rev().map(|run| Status::of_run(run).class).collect(),
    });
    all.collect()
}
