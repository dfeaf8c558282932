//! Retention (P27): lists snapshots, pins runs and collects garbage.

use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::Service;
use longshore_service::caller::Caller;
use longshore_wire::retention::{Garbage, SnapshotList};
use schemars::JsonSchema;
use serde::Deserialize;

pub(crate) async fn snapshots(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<SnapshotList>, ApiError> {
    Ok(Json(service.snapshots(&caller).await?))
}

/// The query parameters of a garbage collection. Unknown parameters are rejected, so that a request with a misspelt
/// `dry_run` deletes nothing.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Options {
    /// Only say what would be deleted.
    #[serde(default)]
    dry_run: bool,
    /// For admins: another tenant whose runs the response lists, or `*` for all tenants.
    #[serde(rename = "tenant")]
    _tenant: Option<String>,
}

/// Runs the garbage collection now. The caller need not be an admin, because the coordinator would collect the same
/// garbage by itself within minutes.
pub(crate) async fn gc(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    options: Result<Query<Options>, QueryRejection>,
) -> Result<Json<Garbage>, ApiError> {
    let dry_run = options?.dry_run;
    Ok(Json(service.collect_garbage(&caller, dry_run).await?))
}

/// Pins or unpins a run. Responds with 204 even if nothing changed.
pub(crate) async fn pin<const PINNED: bool>(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let Path(run) = run?;
    service.pin_run(&caller, run, PINNED).await?;
    Ok(StatusCode::NO_CONTENT)
}
