//! Submits a pipeline that the client has already parsed and expanded into steps.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::{Extension, Json};
use longshore_core::view::RunSummary;
use longshore_http::ApiError;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_service::warnings::Warnings;
use longshore_wire::runs::{SubmitRequest, SubmittedRun};
use longshore_wire::transport::IDEMPOTENCY_KEY;

use crate::warnings::Lenient;

/// Submits a run. Responds with 201 for a new run, 200 for a repeated request, and 409 if the run id or the idempotency
/// key belongs to another pipeline.
pub(crate) async fn submit(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Extension(warnings): Extension<Warnings>,
    headers: HeaderMap,
    request: Result<Lenient<SubmitRequest>, ApiError>,
) -> Result<(StatusCode, Json<SubmittedRun>), ApiError> {
    let Lenient(request) = request?;
    let (is_new, summary) = service.submit_request(caller, request, idempotency_key(&headers)).await?;
    Ok(answer(is_new, summary, &warnings))
}

pub(crate) fn answer(is_new: bool, summary: RunSummary, warnings: &Warnings) -> (StatusCode, Json<SubmittedRun>) {
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    (status, Json(SubmittedRun { summary, warnings: warnings.all() }))
}

pub(crate) fn idempotency_key(headers: &HeaderMap) -> Option<&[u8]> {
    headers.get(IDEMPOTENCY_KEY).map(HeaderValue::as_bytes)
}
