//! Workers: list them, drain one (P30).

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use longshore_core::view::WorkerView;
use longshore_http::ApiError;
use longshore_protocol::WorkerId;
use longshore_service::Service;
use longshore_wire::workers::{FleetCapabilities, WorkerList};

pub(crate) async fn list(State(service): State<Arc<Service>>) -> Json<WorkerList> {
    Json(WorkerList {
        workers: service.workers(),
        trusts_any_worker: !service.tokens.is_empty() && !service.strict_workers,
    })
}

pub(crate) async fn drain<const DRAINING: bool>(
    State(service): State<Arc<Service>>,
    worker: Result<Path<WorkerId>, PathRejection>,
) -> Result<(StatusCode, Json<WorkerView>), ApiError> {
    Ok((StatusCode::ACCEPTED, Json(service.drain(worker?.0, DRAINING).await?)))
}

pub(crate) async fn capabilities(State(service): State<Arc<Service>>) -> Json<FleetCapabilities> {
    Json(FleetCapabilities { capabilities: service.common_capabilities() })
}
