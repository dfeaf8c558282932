//! Submits a run's pipeline again, as a new run with the same sources, values and labels.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_service::warnings::Warnings;
use longshore_wire::runs::{RepeatRequest, SubmittedRun};

use crate::submit::{answer, idempotency_key};
use crate::warnings::Lenient;

pub(crate) async fn repeat(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Extension(warnings): Extension<Warnings>,
    headers: HeaderMap,
    run: Result<Path<RunId>, PathRejection>,
    request: Result<Lenient<RepeatRequest>, ApiError>,
) -> Result<(StatusCode, Json<SubmittedRun>), ApiError> {
    let Path(run) = run?;
    let Lenient(request) = request?;
    let (is_new, summary) = service.repeat(caller, run, request, idempotency_key(&headers)).await?;
    Ok(answer(is_new, summary, &warnings))
}
