//! Serves the [excerpt](longshore_storage::logs::excerpt) of a step's log.

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_protocol::{RunId, StepName};
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_service::runs::steps::step_of;
use longshore_wire::logs::LogExcerpt;

pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
) -> Result<Json<LogExcerpt>, ApiError> {
    let Path((run, step)) = path?;
    let found = service.run_of(&caller, run).await?;
    Ok(Json(service.excerpt(&found.store, run, &step_of(&found, step).await?.1).await?))
}
