//! The page of one step: why it is in its state, its attempts, its log, its tests, its files, and how it did in earlier
//! runs.

use std::slice;
use std::sync::Arc;

use axum::Extension;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::response::{IntoResponse as _, Redirect};
use longshore_core::journal::Millis;
use longshore_core::view::{AttemptView, RowView, RunSummary, StepView};
use longshore_http::ApiError;
use longshore_protocol::{RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::results::Member;
use longshore_service::runs::steps::{step_definition, step_of};
use longshore_service::{Service, ServiceError};
use longshore_wire::tokens::Scope;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failures::Failures;
use crate::frame::Frame;
use crate::history::earlier;
use crate::render::{Answer, encoded, page};
use crate::status::Status;
use crate::step_list::StepList;
use crate::summaries::Summaries;
use crate::table::Asked;
use crate::test_list::TestList;
use crate::usual::{command_ms, is_flaky, is_slow, usual_ms};
use crate::{row, rows};

/// How many output files the step's page lists.
const FILES_SHOWN: u32 = 20;
/// How many files each page of the full list has.
const FILES_PAGE: u32 = 500;

type TypedPath = Result<Path<(RunId, String)>, PathRejection>;

#[derive(Deserialize)]
pub(crate) struct After {
    cursor: Option<String>,
}

/// Selects the log that is shown.
#[derive(Deserialize)]
pub(crate) struct Chosen {
    /// The attempt's number. The default is the newest attempt.
    attempt: Option<u32>,
    /// The step, on a page whose path names none.
    pub(crate) step: Option<StepName>,
    /// For a row: the step to compare it with, as in [`Asked`].
    #[serde(default)]
    against: String,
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
    let frame = Frame::of(&service, &caller, run).await?;
    let (name, step) = step_of(&frame.found, name).await?;
    match Member::of(&frame.found.store, run, &step) {
        Some(member) => rows::show(&frame, member, &step, asked?.0).await,
        None => with_log(&frame, name, &chosen).await,
    }
}

/// The page of a step without rows, or of one row.
pub(crate) async fn with_log(frame: &Frame<'_>, name: StepName, chosen: &Chosen) -> Answer {
    let Frame { service, caller, found, view } = frame;
    let summary = &view.summary;
    let definition = step_definition(found, caller, &name).await?;
    let (step, mut why) = service.explain(found, name).await?;
    let hosts = service.hosts(caller);
    for sentence in why.timeline.iter_mut().map(|event| &mut event.text).chain(&mut why.now) {
        *sentence = hosts.name_in(sentence);
    }
    let (earlier, row) = match row::find(found, &step.step).await? {
        Some((member, row)) => (
            earlier_rows(service, summary, &row).await?,
            Some(row::describe(frame, &member, &row, &chosen.against).await?),
        ),
        None => (earlier(service, summary, &step.step).await?, None),
    };
    let failures = Failures::of_steps(service, found, &[&step]).await?;
    let summaries = Summaries::of(service, slice::from_ref(&step)).await;
    let tests = TestList::of(frame, slice::from_ref(&step)).await?;
    // The rest of the page must still render if the blob store fails.
    let files = match step.output_files() {
        Some(files) => service.list_files(files, Some(FILES_SHOWN), None).await.ok(),
        None => None,
    };
    let usual = usual_ms(earlier.iter().map(|(_, step)| step));
    let all = || [(summary, &step)].into_iter().chain(earlier.iter().map(|(run, step)| (run, step)));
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
    let host = |view: &AttemptView| view.worker.as_ref().map(|id| hosts.name(id.as_str()).to_owned());
    let attempts: Vec<_> = step.attempts.iter().map(|view| (view, Status::of_attempt(view), host(view))).collect();
    let of_log = step.attempts.iter().find(|view| view.attempt.0 == attempt);
    let shown = json!({
        "list": row.is_none().then(|| StepList::of(&view.steps, Some(&step.step))),
        "failures": failures,
        "step": step,
        "status": Status::of_step(&step),
        "row": row,
        "definition": definition,
        "why": why,
        "observed": step.attempts.last().and_then(|last| last.observed.as_ref()).map_or_default(|it| it.lists()),
        "tests": tests,
        "files": files,
        "summaries": summaries,
        "attempts": attempts,
        "log": { "attempt": attempt, "class": of_log.map(|view| Status::of_attempt(view).class) },
        "usual_ms": usual,
        "history": history.collect::<Vec<_>>(),
    });
    frame.page("step.html", shown).await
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
    let packed = step.output_files().ok_or(ServiceError::NotFound("output"))?;
    let files = service.list_files(packed, Some(FILES_PAGE), cursor.as_deref()).await?;
    let shown = json!({ "run": found.summary, "step": name, "packed": packed, "files": files });
    Ok(page("files.html", Some(&caller), &shown))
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
            found.extend(member.twin(row).await?.map(|twin| (run, twin.view)));
        }
    }
    Ok(found)
}
