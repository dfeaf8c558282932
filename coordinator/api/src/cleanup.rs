//! What the fleet keeps (P27): list snapshots, pin runs, clean up.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_driver::request::Request;
use longshore_driver::retention::Collector;
use longshore_http::ApiError;
use longshore_protocol::RunId;
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_wire::retention::{Garbage, ListedSnapshot, SnapshotList};
use schemars::JsonSchema;
use serde::Deserialize;

/// The snapshots on all hosts. A token sees those of its tenant's runs.
pub(crate) async fn snapshots(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<SnapshotList>, ApiError> {
    let views = service.command(|reply| Request::Snapshots { reply }).await?;
    let ids: Vec<_> = views.iter().map(|view| view.snapshot.clone()).collect();
    let mut kept = collector(&service)?.keepers(&ids, |run| caller.sees(&run.tenant)).await?;
    let snapshots = views.into_iter().map(|view| ListedSnapshot { kept_by: kept.remove(&view.snapshot), view });
    let snapshots = snapshots.filter(|listed| listed.kept_by.is_some() || caller.only().is_none()).collect();
    Ok(Json(SnapshotList { snapshots }))
}

/// A misspelt `dry_run` must not delete anything.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Options {
    /// Only say what would be deleted.
    #[serde(default)]
    dry_run: bool,
    /// For an admin: another tenant whose runs the answer names, or `*` for all.
    #[serde(rename = "tenant")]
    _tenant: Option<String>,
}

/// Does now what the coordinator would do by itself within minutes, so it needs no admin.
pub(crate) async fn gc(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    options: Result<Query<Options>, QueryRejection>,
) -> Result<Json<Garbage>, ApiError> {
    let dry_run = options?.dry_run;
    let collector = Arc::clone(collector(&service)?);
    // A task of its own, so that it ends its work when the client goes away.
    let cleanup = longshore_protocol::process::spawn(async move { collector.collect(dry_run).await });
    let mut garbage = cleanup.await.map_err(|error| ServiceError::Internal(error.to_string()))??;
    garbage.runs.retain(|run| caller.sees(&run.tenant));
    garbage.pinned.retain(|run| caller.sees(&run.tenant));
    let own: BTreeSet<RunId> = garbage.runs.iter().map(|run| run.run).collect();
    garbage.snapshots.retain(|_, kept| own.contains(&kept.run));
    Ok(Json(garbage))
}

/// 204, also if nothing changed.
pub(crate) async fn pin<const PINNED: bool>(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let Path(run) = run?;
    service.run_of(&caller, run).await?;
    collector(&service)?
        .pin(run, PINNED)
        .await?
        .then_some(StatusCode::NO_CONTENT)
        .ok_or(ServiceError::NotFound("run").into())
}

fn collector(service: &Service) -> Result<&Arc<Collector>, ApiError> {
    service.live.as_ref().and_then(|live| live.collector.as_ref()).ok_or(ServiceError::ReadOnly.into())
}
