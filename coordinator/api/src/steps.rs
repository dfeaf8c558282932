//! The routes for individual steps of a run. They get, cancel and approve a step, explain its state, and download its
//! summary.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use longshore_core::view::StepView;
use longshore_core::why::Why;
use longshore_http::ApiError;
use longshore_protocol::{RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::runs::steps::{step_definition, step_of};
use longshore_service::{Service, ServiceError};
use longshore_wire::runs::{StepDefinition, StepList};

/// Starts cancelling steps and responds with 202. If a worker has already taken a step, the step ends only when that
/// worker confirms the cancellation (P11). Finished steps are not changed.
pub(crate) async fn cancel(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
) -> Result<(StatusCode, Json<StepList>), ApiError> {
    let Path((run, typed)) = path?;
    Ok((StatusCode::ACCEPTED, Json(StepList { steps: service.cancel_steps(&caller, run, &typed).await? })))
}

/// Approves steps and responds with 202. Responds with 409 if no selected step is waiting for approval, or if a newer
/// commit was already approved.
pub(crate) async fn approve(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
) -> Result<(StatusCode, Json<StepList>), ApiError> {
    let Path((run, typed)) = path?;
    Ok((StatusCode::ACCEPTED, Json(StepList { steps: service.approve_steps(&caller, run, &typed).await? })))
}

pub(crate) async fn definition(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<StepDefinition>, ApiError> {
    let Path((run, step)) = path?;
    let found = service.run_of(&caller, run).await?;
    let definition = step_definition(&found, &caller, &step_of(&found, step).await?.0).await?;
    definition.map(Json).ok_or(ServiceError::NotFound("step").into())
}

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<StepView>, ApiError> {
    let Path((run, step)) = path?;
    Ok(Json(step_of(&service.run_of(&caller, run).await?, step).await?.1))
}

pub(crate) async fn why(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<Why>, ApiError> {
    let Path((run, step)) = path?;
    Ok(Json(service.explain(&service.run_of(&caller, run).await?, step).await?.1))
}

pub(crate) async fn summary(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Response, ApiError> {
    let Path((run, step)) = path?;
    let (_, view) = step_of(&service.run_of(&caller, run).await?, step).await?;
    let markdown = service.summary_of(&view).await?.ok_or(ServiceError::NotFound("summary"))?;
    Ok(([(CONTENT_TYPE, "text/markdown; charset=utf-8")], markdown).into_response())
}
