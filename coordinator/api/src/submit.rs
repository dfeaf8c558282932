//! Takes a run, once per id and per idempotency key.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::{Extension, Json};
use longshore_core::view::RunSummary;
use longshore_http::ApiError;
use longshore_service::caller::Caller;
use longshore_service::submit::{Ticket, check_reserved, hash};
use longshore_service::warnings::Warnings;
use longshore_service::{Service, ServiceError};
use longshore_wire::runs::{SubmitRequest, SubmittedRun};
use longshore_wire::transport::IDEMPOTENCY_KEY;

use crate::warnings::Lenient;

/// 201 for a new run, 200 for a repeat, 409 if the id or the key belongs to another pipeline.
pub(crate) async fn submit(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Extension(warnings): Extension<Warnings>,
    headers: HeaderMap,
    request: Result<Lenient<SubmitRequest>, ApiError>,
) -> Result<(StatusCode, Json<SubmittedRun>), ApiError> {
    let Lenient(SubmitRequest { run, pipeline }) = request?;
    if pipeline.steps.iter().any(|step| step.spec.features.sandbox.is_some()) {
        // It names a snapshot, which could be another tenant's.
        return Err(ServiceError::InvalidPipeline(
            "`spec.extras.sandbox` must be empty: the coordinator fills it".to_owned(),
        )
        .into());
    }
    check_reserved(&pipeline)?;
    let ticket = Ticket::of(caller, run, idempotency_key(&headers))?;
    let pipeline_hash = hash(&pipeline)?;
    Ok(answer(service.submit(ticket, pipeline, pipeline_hash).await?, &warnings))
}

pub(crate) fn answer((is_new, summary): (bool, RunSummary), warnings: &Warnings) -> (StatusCode, Json<SubmittedRun>) {
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    (status, Json(SubmittedRun { summary, warnings: warnings.all() }))
}
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Option<&[u8]> {
    headers.get(IDEMPOTENCY_KEY).map(HeaderValue::as_bytes)
}
