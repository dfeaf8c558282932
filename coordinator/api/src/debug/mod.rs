//! Opens debug sessions (P31), and [relays](relay) their traffic between the user and the worker.
//! [`longshore_protocol::debug`] describes the protocol.

pub(crate) mod relay;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use longshore_http::ApiError;
use longshore_protocol::debug::{
    BATCH_MAX, DATA_BYTES_MAX, DebugInput, DebugOrder, DebugOutput, DebugRequest, MEDIA_TYPE, lines,
};
use longshore_protocol::{ExecutionId, RunId, StepName};
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_wire::tokens::Scope;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use self::relay::Sessions;
use crate::warnings::Lenient;

/// The size limit for a request body. It allows for a full batch of debug messages in base64, plus the JSON around
/// them.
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
    let (lineage, target) = service.plan_debug(&caller, run, step).await?;
    let session = ExecutionId(Uuid::new_v4());
    // Register the session before the worker is told about it, so that the worker can attach.
    let side = sessions.open(session, &DebugOrder { request, lineage })?;
    let worker = service.start_debug(&caller, target, session).await?;
    sessions.assign(session, &worker);
    Ok(stream(side.of_user(worker, closing(&service)?)))
}

pub(crate) async fn input(
    State(sessions): State<Sessions>,
    Extension(caller): Extension<Caller>,
    session: SessionPath,
    inputs: Result<Json<Vec<DebugInput>>, JsonRejection>,
) -> Result<StatusCode, ApiError> {
    // Always allow an admin, who might have opened the session for another tenant's run.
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
