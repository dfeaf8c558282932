//! Debug sessions (P31): finds the worker that has most of a step's files, and [relays](crate::debug::relay) between it and the
//! user. [`longshore_protocol::debug`] shows the exchange.

pub(crate) mod relay;

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use longshore_core::lineage::lineage;
use longshore_core::view::{SnapshotView, WorkerView};
use longshore_driver::request::Request;
use longshore_http::ApiError;
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::debug::{
    BATCH_MAX, DATA_BYTES_MAX, DebugInput, DebugOrder, DebugOutput, DebugRequest, Lineage, MEDIA_TYPE, PastStep, lines,
};
use longshore_protocol::features::TrackedSources;
use longshore_protocol::process::blocking;
use longshore_protocol::{ExecutionId, RunId, StepName, WorkerId};
use longshore_service::caller::Caller;
use longshore_service::runs::steps::step_of;
use longshore_service::{Service, ServiceError};
use longshore_wire::audit::Action;
use longshore_wire::tokens::Scope;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::relay::Sessions;
use crate::warnings::Lenient;

/// A whole batch in base64, and its JSON.
pub(crate) const BATCH_BYTES_MAX: usize = 2 * BATCH_MAX * DATA_BYTES_MAX;

type SessionPath = Result<Path<ExecutionId>, PathRejection>;

pub(crate) async fn open(
    State(service): State<Arc<Service>>,
    State(sessions): State<Sessions>,
    Extension(caller): Extension<Caller>,
    path: Result<Path<(RunId, StepName)>, PathRejection>,
    request: Result<Lenient<DebugRequest>, ApiError>,
) -> Result<Response, ApiError> {
    let Path((run, step)) = path?;
    let Lenient(request) = request?;
    let found = service.own_run_of(&caller, run).await?;
    let (step, view) = step_of(&found, step).await?;
    service.check_policy_again(run, &found.summary.tenant).await?;
    let snapshots = service.command(|reply| Request::Snapshots { reply }).await?;
    let entries = service.store.entries_of_step(run, &step).await?;
    let lineage = blocking(move || lineage(run, view.execution, &entries)).await.map_err(ServiceError::Internal)?;
    let workers = candidates(&lineage, &service.workers(), &snapshots);
    let pool = lineage.step.spec.pool.clone();
    let session = ExecutionId(Uuid::new_v4());
    // Before the worker is told, so that it finds the session.
    let side = sessions.open(session, &DebugOrder { request, lineage })?;
    let deed = (Action::Debug, Some(run), step.to_string());
    let worker = service.audited(&caller, deed, |reply| Request::Debug { workers, session, reply }).await?;
    let worker = worker.ok_or(ServiceError::NoWorker(pool))?;
    sessions.assign(session, &worker);
    tracing::info!(%run, %step, %worker, tenant = caller.grant.tenant, "a debug session begins");
    Ok(stream(side.of_user(worker, closing(&service)?)))
}

pub(crate) async fn input(
    State(sessions): State<Sessions>,
    Extension(caller): Extension<Caller>,
    session: SessionPath,
    inputs: Result<Json<Vec<DebugInput>>, JsonRejection>,
) -> Result<StatusCode, ApiError> {
    // An admin may have opened it for another tenant.
    let may_use = |tenant: &str| caller.sees(tenant) || caller.grant.allows(Scope::Admin);
    sessions.to_worker(session?.0, may_use, lines(&inputs?.0)).await.map(|()| StatusCode::NO_CONTENT)
}

pub(crate) async fn attach(
    State(service): State<Arc<Service>>,
    State(sessions): State<Sessions>,
    session: SessionPath,
) -> Result<Response, ApiError> {
    Ok(stream(sessions.attach(session?.0, closing(&service)?)?))
}

pub(crate) async fn output(
    State(sessions): State<Sessions>,
    session: SessionPath,
    outputs: Result<Json<Vec<DebugOutput>>, JsonRejection>,
) -> Result<StatusCode, ApiError> {
    sessions.to_user(session?.0, lines(&outputs?.0)).await.map(|()| StatusCode::NO_CONTENT)
}

fn closing(service: &Service) -> Result<CancellationToken, ApiError> {
    Ok(service.live.as_ref().ok_or(ServiceError::ReadOnly)?.closing.clone())
}

fn stream(body: Body) -> Response {
    ([(CONTENT_TYPE, MEDIA_TYPE), (CACHE_CONTROL, "no-store")], [("x-accel-buffering", "no")], body).into_response()
}

/// The workers of the step's pool, best first: who has its own files, or may have its failed container; then who has the
/// files of its nearest ancestor; then who ran it, and so has its image.
fn candidates(lineage: &Lineage, workers: &[WorkerView], snapshots: &[SnapshotView]) -> Vec<WorkerId> {
    let holders: HashMap<_, _> = snapshots.iter().map(|view| (&view.snapshot, &view.workers)).collect();
    let step = &lineage.step;
    let rank = |worker: &WorkerId| {
        let holds = |past: &PastStep| {
            past.snapshot.as_ref().and_then(|id| holders.get(id)).is_some_and(|all| all.contains(worker))
        };
        let ran_it = step.worker.as_ref() == Some(worker);
        let nearest = lineage.nearest_first().position(holds).unwrap_or(usize::MAX);
        (nearest != 0, !ran_it || step.passed, nearest, !ran_it)
    };
    let needs = lineage.nearest_first().fold(Capabilities::NONE, |needs, past| needs.union(past.spec.features.needs()));
    let needs_updates = lineage.nearest_first().any(|past| {
        let tracked = past.spec.features.tracked_sources.as_deref();
        past.spec.sources.iter().any(|source| !source.deltas.is_empty())
            || tracked.is_some_and(TrackedSources::changes_files)
    });
    let needs = needs.with_if(needs_updates, Capability::SourceUpdates);
    let able = workers.iter().filter(|view| view.pool == step.spec.pool && view.capabilities.covers(needs));
    let serving = able.filter(|view| !view.draining && !view.disk_full);
    let mut serving: Vec<WorkerId> = serving.map(|view| view.worker.clone()).collect();
    serving.sort_by_cached_key(rank);
    serving
}
