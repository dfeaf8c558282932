//! What the fleet keeps (P27): list snapshots, pin runs, clean up.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::RunId;
use schemars::JsonSchema;
use serde::Deserialize;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::types::{ListedSnapshot, SnapshotList};
use crate::driver::request::Request;
use crate::retention::{CleanupError, Collector, Garbage};

/// The snapshots on all hosts. A token sees those of its tenant's runs.
pub(super) async fn snapshots(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<SnapshotList>, ApiError> {
    let views = state.command(|reply| Request::Snapshots { reply }).await?;
    let ids: Vec<_> = views.iter().map(|view| view.snapshot.clone()).collect();
    let mut kept = collector(&state)?.keepers(&ids, |run| caller.sees(&run.tenant)).await?;
    let snapshots = views.into_iter().map(|view| ListedSnapshot { kept_by: kept.remove(&view.snapshot), view });
    let snapshots = snapshots.filter(|listed| listed.kept_by.is_some() || caller.only().is_none()).collect();
    Ok(Json(SnapshotList { snapshots }))
}

/// A misspelt `dry_run` must not delete anything.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Options {
    /// Only say what would be deleted.
    #[serde(default)]
    dry_run: bool,
    /// For an admin: another tenant whose runs the answer names, or `*` for all.
    #[serde(rename = "tenant")]
    _tenant: Option<String>,
}

/// Does now what the coordinator would do by itself within minutes, so it needs no admin.
pub(super) async fn gc(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    options: Result<Query<Options>, QueryRejection>,
) -> Result<Json<Garbage>, ApiError> {
    let (dry_run, collector) = (options?.dry_run, Arc::clone(collector(&state)?));
    // A task of its own, so that it ends its work when the client goes away.
    let cleanup = longshore_protocol::process::spawn(async move { collector.collect(dry_run).await });
    let mut garbage = cleanup.await.map_err(|error| ApiError::Internal(error.to_string()))??;
    garbage.runs.retain(|run| caller.sees(&run.tenant));
    garbage.pinned.retain(|run| caller.sees(&run.tenant));
    let own: BTreeSet<RunId> = garbage.runs.iter().map(|run| run.run).collect();
    garbage.snapshots.retain(|_, kept| own.contains(&kept.run));
    Ok(Json(garbage))
}

/// 204, also if nothing changed.
pub(super) async fn pin<const PINNED: bool>(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    let Path(run) = run?;
    state.run_of(&caller, run).await?;
    collector(&state)?.pin(run, PINNED).await?.then_some(StatusCode::NO_CONTENT).ok_or(ApiError::NotFound("run"))
}

fn collector(state: &ApiState) -> Result<&Arc<Collector>, ApiError> {
    state.live.as_ref().and_then(|live| live.collector.as_ref()).ok_or(ApiError::ReadOnly)
}

impl From<CleanupError> for ApiError {
    fn from(error: CleanupError) -> Self {
        match error {
            CleanupError::NotLeading => Self::NotLeading,
            CleanupError::Store(error) => error.into(),
            CleanupError::Blobs(error) => error.into(),
            CleanupError::Machine(reason) => Self::Internal(reason),
        }
    }
}
