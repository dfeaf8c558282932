//! The page that a link to a run opens, and the run's buttons.

use std::sync::Arc;

use axum::extract::rejection::{FormRejection, PathRejection, QueryRejection};
use axum::extract::{Path, Query, RawQuery, State};
use axum::response::{IntoResponse, Redirect};
use axum::{Extension, Form};
use longshore_core::journal::NotPassed;
use longshore_http::paths::Id;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::repositories::labels;
use longshore_wire::runs::RepeatRequest;
use longshore_wire::tokens::Scope;
use serde_json::json;

use crate::frame::{Frame, pipeline_of};
use crate::job;
use crate::matrix::WithRows;
use crate::render::Answer;
use crate::step::{self, Chosen};
use crate::step_list::{StepList, by_name_in_file, most_telling};

/// For a matrix step with data rows, the maximum number of instances that the run's page lists. The step's own page
/// lists all instances.
const MEMBERS_MAX: usize = 24;

/// How many steps show their rows as a grid. Each grid reads many rows.
const GRIDS_OF_ROWS_MAX: usize = 3;

type RunPath = Result<Path<RunId>, PathRejection>;

/// Shows the step that the query names, or else the one that says most about the run.
pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    typed: Id,
    chosen: Result<Query<Chosen>, QueryRejection>,
) -> Answer {
    let Path(typed) = typed?;
    let Ok(run) = typed.parse() else {
        return Ok(Redirect::to(&format!("/runs/{}", service.run_named(&caller, &typed).await?)).into_response());
    };
    let Query(chosen) = chosen?;
    let frame = Frame::of(&service, &caller, run).await?;
    if [labels::RUNNER, labels::REPOSITORY].iter().all(|label| frame.view.summary.labels.contains_key(*label)) {
        let pipeline = pipeline_of(&*frame.found.store, run).await?;
        return job::show(&service, &caller, &frame.view, &pipeline, frame.found.done).await;
    }
    if let Some(name) = chosen.step.clone().or_else(|| most_telling(&frame.view.steps)) {
        return step::with_log(&frame, name, &chosen).await;
    }
    let mut with_rows = Vec::new();
    for (name, steps) in &by_name_in_file(&frame.view.steps) {
        let has_room = with_rows.iter().filter(|it| WithRows::has_grid(it)).count() < GRIDS_OF_ROWS_MAX;
        with_rows.extend(WithRows::of(&frame.found, name, steps, MEMBERS_MAX, has_room.then_some(0)).await?);
    }
    frame.page("run-rows.html", json!({ "with_rows": with_rows, "list": StepList::of(&frame.view.steps, None) })).await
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
