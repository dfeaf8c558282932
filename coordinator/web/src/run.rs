//! The web page of one run. It first shows what the run is waiting for and what has failed. Then come tests, data rows,
//! summaries, the graph, the timeline, matrices and outputs.

use std::sync::Arc;

use axum::extract::rejection::{FormRejection, PathRejection};
use axum::extract::{Path, RawQuery, State};
use axum::response::{IntoResponse, Redirect};
use axum::{Extension, Form};
use indexmap::IndexMap;
use longshore_core::journal::{Entry, NotPassed};
use longshore_core::view::{RowsView, RunSummary, StepView, Verdict};
use longshore_documents::accounts::cancels_of;
use longshore_documents::repositories::{TriggerKey, TriggerLog};
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_protocol::process::wall_ms;
use longshore_service::caller::Caller;
use longshore_service::reports::run_tests;
use longshore_service::{Service, ServiceError};
use longshore_storage::store::runs::RunState;
use longshore_wire::repositories::labels;
use longshore_wire::runs::RepeatRequest;
use longshore_wire::tokens::Scope;
use serde_json::json;

use crate::failures::Failures;
use crate::graph::Graph;
use crate::grid::Grid;
use crate::job;
use crate::matrix::{WithRows, by_name_in_file};
use crate::progress::Progress;
use crate::render::{Answer, page};
use crate::repositories::forge_url;
use crate::status::Status;
use crate::summaries::Summaries;
use crate::timeline::Timeline;

/// For a matrix step with data rows, the maximum number of instances that the run's page lists. The step's own page
/// lists all instances.
const MEMBERS_MAX: usize = 24;

/// How many steps show their rows as a grid. Each grid reads many rows.
const GRIDS_OF_ROWS_MAX: usize = 3;

/// A matrix with more instances than this is shown as a grid, and takes one row of the timeline.
const ROWS_OF_MATRIX_MAX: usize = 12;

/// How many steps have their outputs listed. The other steps show their outputs on their own pages.
const OUTPUTS_MAX: usize = 100;

/// How many pending approvals are shown. More appear as these are decided.
const APPROVALS_MAX: usize = 20;

type RunPath = Result<Path<RunId>, PathRejection>;

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: RunPath,
) -> Answer {
    let Path(run) = run?;
    let found = service.run_of(&caller, run).await?;
    let RunState { view, done, .. } = &found.state().await?;
    let Some(Entry::Submitted { pipeline, .. }) = found.store.first_entry(run).await? else {
        return Err(ServiceError::NotFound("run").into());
    };
    if [labels::RUNNER, labels::REPOSITORY].iter().all(|label| view.summary.labels.contains_key(*label)) {
        return job::show(&service, &caller, view, &pipeline, *done).await;
    }
    let failures = Failures::of_steps(&service, &found, &view.steps.iter().collect::<Vec<_>>()).await?;
    let summaries = Summaries::of(&service, &view.steps).await;
    let groups = by_name_in_file(&view.steps);
    let mut with_rows = Vec::new();
    let mut grids = Vec::new();
    let mut rows = Vec::<&[&StepView]>::new();
    for (name, steps) in &groups {
        let has_room = with_rows.iter().filter(|it| WithRows::has_grid(it)).count() < GRIDS_OF_ROWS_MAX;
        match WithRows::of(&found, name, steps, MEMBERS_MAX, has_room.then_some(0)).await? {
            Some(step) => with_rows.push(step),
            None if steps.len() > ROWS_OF_MATRIX_MAX => {
                grids.push((Progress::of_matrix(name, steps), Grid::of_matrix(steps)));
                rows.push(steps);
            }
            None => rows.extend(steps.chunks(1)),
        }
    }
    let with_files = view.steps.iter().filter_map(|step| Some((&step.step, step.outputs.as_ref()?.files.as_ref()?)));
    // Ignore cancellations that came after the run had settled, or before its last retry.
    let open = view.summary.retried_at_ms.unwrap_or(0)..=view.summary.settled_at_ms.unwrap_or(u64::MAX);
    let mut cancels = if found.is_own { cancels_of(&*service.store, run).await? } else { Vec::new() };
    cancels.retain(|cancel| open.contains(&cancel.at_ms));
    let repository = match labels::repository_of(&view.summary) {
        Some(id) => service.repository(&caller, &id).await.ok(),
        None => None,
    };
    let shown = json!({
        "forge_url": repository.and_then(|stored| forge_url(&stored.repository)),
        "cancels": cancels,
        "warnings": warnings(&service, &view.summary).await?,
        "run": view.summary,
        "status": Status::of_run(&view.summary),
        "took_ms": view.summary.took_ms(),
        "done": *done || view.summary.interrupted,
        "is_own": found.is_own,
        "failures": failures,
        "approvals": approvals(&groups),
        "tests": run_tests(&*found.store, &service.blobs, &view.summary, &view.steps).await?,
        "new_run": RunId::new(),
        "with_rows": with_rows,
        "has_failed_rows": view.steps.iter().any(has_failed_rows),
        "has_rows_without_score": view.steps.iter().any(has_rows_without_score),
        "summaries": summaries,
        "graph": Graph::of(&pipeline, &groups),
        "timeline": Timeline::of(&pipeline, view, &rows, wall_ms()),
        "grids": grids,
        "outputs": with_files.take(OUTPUTS_MAX).collect::<Vec<_>>(),
    });
    Ok(page("run.html", Some(&caller), &shown))
}

pub(crate) async fn cancel(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: RunPath,
) -> Answer {
    caller.require(Scope::Cancel)?;
    let run = service.cancel(&caller, run?.0).await?.run;
    Ok(Redirect::to(&format!("/runs/{run}")).into_response())
}

pub(crate) async fn retry(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
    run: RunPath,
) -> Answer {
    caller.require(Scope::Submit)?;
    let only = match query.as_deref() {
        Some("without-score") => vec![NotPassed::Infra, NotPassed::NotRun],
        Some("failed-rows") => vec![NotPassed::Failed, NotPassed::Infra, NotPassed::NotRun],
        _ => Vec::new(),
    };
    let run = service.retry(&caller, run?.0, only, None).await?.run;
    Ok(Redirect::to(&format!("/runs/{run}")).into_response())
}

/// Starts a new run that repeats this run. The form has the new run's id, so that a double click starts only one run.
pub(crate) async fn repeat(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: RunPath,
    form: Result<Form<RepeatRequest>, FormRejection>,
) -> Answer {
    caller.require(Scope::Submit)?;
    let (_, new) = service.repeat(caller, run?.0, form?.0, None).await?;
    Ok(Redirect::to(&format!("/runs/{}", new.run)).into_response())
}

/// Returns the warnings about a run's pipeline file, if a repository event started the run. The web UI shows them
/// because nobody has seen them in a terminal.
async fn warnings(service: &Service, run: &RunSummary) -> Result<Vec<String>, ApiError> {
    let event = run.labels.get(labels::EVENT_ID).and_then(|id| id.parse().ok());
    let Some((repository, event)) = labels::repository_of(run).zip(event) else { return Ok(Vec::new()) };
    let trigger = service.store.get::<TriggerLog>(TriggerKey { repository: &repository, event }).await?;
    let mut files = trigger.iter().flat_map(|trigger| &trigger.started);
    let own = files.find(|started| run.labels.get(labels::FILE) == Some(&started.file));
    Ok(own.iter().flat_map(|started| started.messages.lines()).map(str::to_owned).collect())
}

/// Lists the pending approvals. Each entry has the step name to approve, the number of waiting matrix instances, and
/// the question for the approver. A matrix's instances get separate entries if their questions differ, or if only one
/// is waiting.
fn approvals<'a>(groups: &IndexMap<&'a str, Vec<&'a StepView>>) -> Vec<(&'a str, usize, &'a str)> {
    let mut all = Vec::new();
    for (name, steps) in groups {
        let asking: Vec<_> =
            steps.iter().filter_map(|it| Some((it.step.as_str(), 1, it.awaits_approval.as_deref()?))).collect();
        match asking[..] {
            [(_, _, question), _, ..] if asking.len() == steps.len() && asking.iter().all(|it| it.2 == question) => {
                all.push((*name, asking.len(), question));
            }
            _ => all.extend(asking),
        }
    }
    all.truncate(APPROVALS_MAX);
    all
}

fn has_rows_without_score(step: &StepView) -> bool {
    let apart = [Verdict::Infra, Verdict::Unscored, Verdict::Cancelled];
    let is_cut_short = |rows: &RowsView| rows.counts.results() > 0 && rows.left > 0;
    step.rows.iter().any(|rows| is_cut_short(rows) || apart.iter().any(|verdict| rows.counts.of(*verdict) > 0))
}

/// Whether any of the step's data rows failed. The step itself can still have passed.
fn has_failed_rows(step: &StepView) -> bool {
    step.rows.as_ref().is_some_and(|rows| rows.counts.of(Verdict::Failed) > 0)
}
