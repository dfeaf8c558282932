//! Accepts the [link](longshore_protocol::link) that a worker opens to the leader.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use hyper_util::rt::TokioIo;
use longshore_http::auth::{identify, worker_pass};
use longshore_protocol::WorkerId;
use longshore_protocol::link::PROTOCOL;
use longshore_protocol::process::spawn;
use longshore_sandboxes::Sandboxes;
use longshore_service::{Service, ServiceError};
use longshore_wire::tokens::Scope;

use crate::error::Refusal;

/// Checks that the caller may open the connection through which the coordinator sends all calls to a worker's sandboxes
/// (P33). With `--strict-workers`, only that worker itself may open the connection.
pub(crate) async fn check(service: &Service, request: &Parts, worker: &str) -> Result<(), Refusal> {
    let caller = identify(service, request).await?;
    caller.require(Scope::Worker)?;
    if caller.is_tenant() {
        let reason = "a tenant's token cannot serve sandboxes; give workers a token from `token add --scopes worker`";
        return Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    }
    match service.require_pass(worker_pass(&request.headers)).await? {
        Some(pass) if pass.worker.as_str() != worker => Err(ServiceError::NoPass.into()),
        Some(_) | None => Ok(()),
    }
}

pub(crate) async fn accept(sandboxes: &Arc<Sandboxes>, worker: &str, request: Request) -> Result<Response, Refusal> {
    let worker: WorkerId = worker.parse().map_err(|_| ServiceError::NotFound("worker"))?;
    if request.headers().get(UPGRADE).is_none_or(|wanted| wanted != PROTOCOL) {
        return Err(Refusal::new(StatusCode::UPGRADE_REQUIRED, format!("a link needs `Upgrade: {PROTOCOL}`")));
    }
    if let Some(pass) = sandboxes.service.require_pass(worker_pass(request.headers())).await? {
        sandboxes.service.check_current(&pass).await?;
    }
    let term = sandboxes.term().await?;
    let sandboxes = Arc::clone(sandboxes);
    let upgraded = hyper::upgrade::on(request);
    spawn(async move {
        if let Ok(connection) = upgraded.await {
            sandboxes.carry_link(term, worker, TokioIo::new(connection)).await;
        }
    });
    Ok((StatusCode::SWITCHING_PROTOCOLS, [(CONNECTION, "upgrade"), (UPGRADE, PROTOCOL)]).into_response())
}
