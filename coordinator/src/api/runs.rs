//! Runs and workers: list, show, cancel.

use std::sync::Arc;

use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::{Extension, Json};
use longshore_protocol::RunId;
use longshore_protocol::outcome::CancelledBy;
use serde::Deserialize;

use super::auth::Caller;
use super::error::ApiError;
use super::state::ApiState;
use super::types::{RunList, WorkerList};
use crate::core::view::{RunSummary, RunView};
use crate::driver::request::Request;

/// Runs on a page by default: more than a screen.
const PAGE: u32 = 50;

/// Most runs on a page: half a MiB of JSON.
const PAGE_MAX: u32 = 1_000;

#[derive(Debug, Deserialize)]
pub(super) struct Page {
    limit: Option<u32>,
    before: Option<RunId>,
}

/// The caller's runs, newest first.
pub(super) async fn list(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    page: Result<Query<Page>, QueryRejection>,
) -> Result<Json<RunList>, ApiError> {
    let Query(Page { limit, before }) = page?;
    let limit = limit.unwrap_or(PAGE).clamp(1, PAGE_MAX);
    let mut runs = state.store.list_runs(caller.only(), before, limit + 1).await?;
    let more = runs.len() > limit as usize;
    runs.truncate(limit as usize);
    let next = if more { runs.last().map(|run| run.run) } else { None };
    Ok(Json(RunList { runs, next }))
}

/// A run with its steps.
pub(super) async fn show(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<Json<RunView>, ApiError> {
    let Path(run) = run?;
    state.run_of(&caller, run).await?;
    let found = state.store.run(run).await?.ok_or(ApiError::NotFound("run"))?;
    Ok(Json(found.view))
}

/// 202: cancelling. Claimed attempts end when their workers report it (P11). A settled run stays as it is.
pub(super) async fn cancel(
    State(state): State<Arc<ApiState>>,
    Extension(caller): Extension<Caller>,
    run: Result<Path<RunId>, PathRejection>,
) -> Result<(StatusCode, Json<RunSummary>), ApiError> {
    let Path(run) = run?;
    state.run_of(&caller, run).await?;
    state.command(|reply| Request::Cancel { run, by: CancelledBy::User, reply }).await?;
    let (summary, _) = state.run_of(&caller, run).await?;
    Ok((StatusCode::ACCEPTED, Json(summary)))
}

/// The workers that this coordinator knows. A standby and a past run's file know none.
pub(super) async fn workers(State(state): State<Arc<ApiState>>) -> Json<WorkerList> {
    let workers = state.live.as_ref().map(|live| live.workers.borrow().clone()).unwrap_or_default();
    Json(WorkerList { workers })
}
