//! The routes that retry steps of a run that has ended.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_core::view::RunSummary;
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::runs::RetryRequest;

use crate::warnings::Lenient;

/// Retries the steps that did not pass. Responds with 202, or with 409 for `run_open` and `nothing_to_retry`.
pub(crate) async fn retry(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
    request: Result<Lenient<RetryRequest>, ApiError>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    let Path(run) = run?;
    let Lenient(RetryRequest { only }) = request?;
    Ok((StatusCode::ACCEPTED, Json(service.retry(&caller, run, only, None).await?)))
}

/// Retries only the selected steps and the steps that depend on them.
pub(crate) async fn retry_steps(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, String)>, PathRejection>,
    request: Result<Lenient<RetryRequest>, ApiError>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    let Path((run, typed)) = path?;
    let Lenient(RetryRequest { only }) = request?;
    Ok((StatusCode::ACCEPTED, Json(service.retry(&caller, run, only, Some(&typed)).await?)))
}
