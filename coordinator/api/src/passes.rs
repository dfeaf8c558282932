//! Issues passes, which are the credentials with which workers prove their identity (P33).

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_protocol::WorkerId;
use longshore_protocol::pass::{PassAnswer, PassRequest};
use longshore_service::Service;
use longshore_service::caller::Caller;

pub(crate) async fn issue(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    worker: Result<Path<WorkerId>, PathRejection>,
    request: Result<Json<PassRequest>, JsonRejection>,
) -> Result<Json<PassAnswer>, ApiError> {
    let Path(worker) = worker?;
    Ok(Json(service.issue_pass(&caller, worker, request?.0).await?))
}
