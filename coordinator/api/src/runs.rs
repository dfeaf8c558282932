//! Runs: list, show, cancel.

use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_core::view::{RunSummary, RunView};
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_service::runs::Wanted;
use longshore_service::warnings::Warnings;
use longshore_wire::runs::RunList;

pub(crate) async fn list(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Extension(warnings): Extension<Warnings>,
    wanted: Result<Query<Wanted>, QueryRejection>,
) -> Result<Json<RunList>, ApiError> {
    Ok(Json(RunList { warnings: warnings.all(), ..service.runs(&caller, wanted?.0).await? }))
}

/// Responds with a run and its steps.
pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<Json<RunView>, ApiError> {
    Ok(Json(service.run_of(&caller, run?.0).await?.view().await?))
}

pub(crate) async fn cancel(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    Ok((StatusCode::ACCEPTED, Json(service.cancel(&caller, run?.0).await?)))
}
