//! Submits a pipeline as YAML, for the coordinator to plan.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, QueryRejection};
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_pipeline::FILE_BYTES_MAX;
use longshore_protocol::encoding::{SAVE_AS_UTF8, decode};
use longshore_service::caller::Caller;
use longshore_service::submit::Ticket;
use longshore_service::submit::file::{Lists, Options, PipelineFile};
use longshore_service::warnings::Warnings;
use longshore_service::{Service, ServiceError};
use longshore_wire::runs::SubmittedRun;

use crate::submit::{answer, idempotency_key};

/// The size limit for the request body. A pipeline file in UTF-16 is twice as large as in UTF-8, and starts with a
/// two-byte byte order mark.
pub(crate) const BODY_BYTES_MAX: usize = 2 * FILE_BYTES_MAX + 2;

/// Plans and submits a pipeline file. Responds with the same statuses as [`submit`](crate::submit::submit).
pub(crate) async fn submit(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Extension(warnings): Extension<Warnings>,
    options: Result<Query<Options>, QueryRejection>,
    pairs: Result<Query<Vec<(String, String)>>, QueryRejection>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> Result<(StatusCode, Json<SubmittedRun>), ApiError> {
    let Query(mut options) = options?;
    let Query(pairs) = pairs?;
    let all = |wanted: &str| pairs.iter().filter(|(name, _)| name == wanted).map(|(_, value)| value.clone()).collect();
    let lists = Lists { parameter: all("parameter"), label: all("label") };
    let unreadable = |error| ServiceError::BadRequest(format!("the file cannot be read: {error}; {SAVE_AS_UTF8}"));
    let text = decode(body?.into()).map_err(unreadable)?;
    // Remove the run id from the options, which are later hashed to recognise a repeated request. A retry with the same
    // `Idempotency-Key` is allowed to have a different run id.
    let ticket = Ticket::of(caller, options.run.take(), idempotency_key(&headers))?;
    let (is_new, summary) = service.submit_file(ticket, PipelineFile { text, options, lists }, &warnings).await?;
    Ok(answer(is_new, summary, &warnings))
}
