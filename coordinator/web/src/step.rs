//! The page of one step: why it is in its state, its attempts, its log, its tests, its files, and how it did in earlier
//! runs.

use std::slice;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Redirect};
use longshore_core::journal::Millis;
use longshore_core::view::{RowView, RunSummary, StepView};
use longshore_http::ApiError;
use longshore_pipeline::RowId;
use longshore_protocol::features::OutputFiles;
use longshore_protocol::{RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::reports::run_tests;
use longshore_service::results::Member;
use longshore_service::runs::find::FoundRun;
use longshore_service::runs::steps::{step_definition, step_of};
use longshore_service::{Service, ServiceError};
use longshore_storage::store::results::Rows;
use longshore_wire::results::record::text_of;
use longshore_wire::tokens::Scope;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::history::earlier;
use crate::render::{Answer, encoded, page};
use crate::rows;
use crate::status::Status;
use crate::summaries::Summaries;
use crate::table::Asked;
use crate::usual::{command_ms, is_flaky, is_slow, usual_ms};

/// How many output files the step's page lists.
const FILES_SHOWN: u32 = 20;
/// How many files each page of the full list has.
const FILES_PAGE: u32 = 500;

type TypedPath = Result<Path<(RunId, String)>, PathRejection>;

#[derive(Deserialize)]
pub(crate) struct After {
    cursor: Option<String>,
}

/// Selects the attempt whose log is shown.
#[derive(Deserialize)]
pub(crate) struct Chosen {
    /// The attempt's number. The default is the newest attempt.
    attempt: Option<u32>,
}

#[derive(Serialize)]
struct Past<'a> {
    run: &'a RunSummary,
    step: &'a StepName,
    status: Status,
    command_ms: Option<Millis>,
    /// The duration, in percent of the longest duration.
    percent: Millis,
    is_flaky: bool,
    is_slow: bool,
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    chosen: Result<Query<Chosen>, QueryRejection>,
    asked: Result<Query<Asked>, QueryRejection>,
) -> Answer {
    let Path((run, name)) = path?;
    let Query(chosen) = chosen?;
    let found = service.run_of(&caller, run).await?;
    let (name, step) = step_of(&found, name).await?;
    if let Some(member) = Member::of(&found.store, run, &step) {
        return rows::show(&service, &caller, &found, member, &step, asked?.0).await;
    }
    let row = row_of(&found, &name).await?;
    let definition = step_definition(&found, &caller, &name).await?;
    let (step, why) = service.explain(&found, name).await?;
    let done = found.done || found.summary.interrupted;
    let summary = found.summary;
    let earlier = match &row {
        Some(row) => earlier_rows(&service, &summary, row).await?,
        None => earlier(&service, &summary, &step.step).await?,
    };
    let row = row.map(|row| {
        let fields: Vec<_> = row.fields.iter().map(|(name, value)| (name, text_of(value))).collect();
        json!({ "of": row.of, "key": row.key, "repeat": row.id.repeat, "fields": fields })
    });
    let summaries = Summaries::of(&service, slice::from_ref(&step)).await;
    let tests = run_tests(&*found.store, &service.blobs, &summary, slice::from_ref(&step)).await?;
    // The rest of the page must still render if the blob store fails.
    let files = match files_of(&step) {
        Some(files) => service.list_files(files, Some(FILES_SHOWN), None).await.ok(),
        None => None,
    };
    let usual = usual_ms(earlier.iter().map(|(_, step)| step));
    let all = || [(&summary, &step)].into_iter().chain(earlier.iter().map(|(run, step)| (run, step)));
    let longest = all().filter_map(|(_, step)| command_ms(step)).max().unwrap_or(0).max(1);
    let history = all().map(|(run, step)| Past {
        run,
        step: &step.step,
        status: Status::of_step(step),
        command_ms: command_ms(step),
        percent: command_ms(step).unwrap_or(0) * 100 / longest,
        is_flaky: is_flaky(step),
        is_slow: is_slow(step, usual),
    });
    let attempt = chosen.attempt.or(step.attempts.last().map(|view| view.attempt.0)).unwrap_or(1);
    let of_log = step.attempts.iter().find(|view| view.attempt.0 == attempt);
    let shown = json!({
        "run": summary,
        "done": done,
        "step": step,
        "status": Status::of_step(&step),
        "row": row,
        "definition": definition,
        "is_own": found.is_own,
        "why": why,
        "observed": step.attempts.last().and_then(|last| last.observed.as_ref()).map(|it| it.lists()).unwrap_or_default(),
        "tests": tests,
        "files": files,
        "summaries": summaries,
        "attempts": step.attempts.iter().map(|view| (view, Status::of_attempt(view))).collect::<Vec<_>>(),
        "log": { "attempt": attempt, "class": of_log.map(|view| Status::of_attempt(view).class) },
        "usual_ms": usual,
        "history": history.collect::<Vec<_>>(),
    });
    Ok(page("step.html", Some(&caller), &shown))
}

pub(crate) async fn cancel(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: TypedPath,
) -> Answer {
    caller.require(Scope::Cancel)?;
    let Path((run, step)) = path?;
    service.cancel_steps(&caller, run, &step).await?;
    // Redirect to the step's page if the name refers to a single step. A whole matrix has no step page, so redirect to
    // the run's page in that case.
    let is_one = service.run_of(&caller, run).await?.store.step(run, &step.as_str().into()).await?.is_some();
    let below = if is_one { format!("/steps/{}", encoded(&step)) } else { String::new() };
    Ok(Redirect::to(&format!("/runs/{run}{below}")).into_response())
}

pub(crate) async fn approve(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: TypedPath,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Path((run, step)) = path?;
    service.approve_steps(&caller, run, &step).await?;
    Ok(Redirect::to(&format!("/runs/{run}")).into_response())
}

pub(crate) async fn retry(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: TypedPath,
) -> Answer {
    caller.require(Scope::Submit)?;
    let Path((run, step)) = path?;
    service.retry(&caller, run, Vec::new(), Some(&step)).await?;
    // Redirect to the run, because the step's page would show the old attempt until the next one has started.
    Ok(Redirect::to(&format!("/runs/{run}")).into_response())
}

/// Lists all output files of a step.
pub(crate) async fn files(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    after: Result<Query<After>, QueryRejection>,
) -> Answer {
    let Path((run, name)) = path?;
    let Query(After { cursor }) = after?;
    let found = service.run_of(&caller, run).await?;
    let (name, step) = step_of(&found, name).await?;
    let packed = files_of(&step).ok_or(ServiceError::NotFound("output"))?;
    let files = service.list_files(packed, Some(FILES_PAGE), cursor.as_deref()).await?;
    let shown = json!({ "run": found.summary, "step": name, "packed": packed, "files": files });
    Ok(page("files.html", Some(&caller), &shown))
}

fn files_of(step: &StepView) -> Option<&OutputFiles> {
    step.outputs.as_ref()?.files.as_ref()
}

/// Looks up the data row with this name. Returns `None` if there is no such row.
async fn row_of(found: &FoundRun, name: &StepName) -> Result<Option<RowView>, ApiError> {
    let Some((of, id)) = RowId::of_name(name.as_str()) else { return Ok(None) };
    let run = found.summary.run;
    let member = found.store.step(run, &of).await?.and_then(|view| Member::of(&found.store, run, &view));
    let Some(member) = member else { return Ok(None) };
    Ok(member.row(id).await?)
}

/// Like [`earlier`], but for a data row. The row is looked up by its key, because its number can change when the data
/// file changes.
async fn earlier_rows(
    service: &Service,
    run: &RunSummary,
    row: &RowView,
) -> Result<Vec<(RunSummary, StepView)>, ApiError> {
    let mut found = Vec::new();
    for (run, step) in earlier(service, run, &row.of).await? {
        if let Some(member) = service.find(run.run).await?.and_then(|it| Member::of(&it.store, run.run, &step)) {
            let twin = member.read(Rows::WithKeys(&[&row.key], Some(row.id.repeat)), None, 1).await?.pop();
            found.extend(twin.map(|twin| (run, twin.view)));
        }
    }
    Ok(found)
}
