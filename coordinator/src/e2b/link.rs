//! Takes the [link](longshore_protocol::link) of a worker.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use hyper_util::rt::TokioIo;
use longshore_protocol::WorkerId;
use longshore_protocol::link::PROTOCOL;
use longshore_protocol::process::spawn;

use super::error::Refusal;
use crate::accounts::Scope;
use crate::api::{ApiError, ApiState};
use crate::sandboxes::Sandboxes;

/// P33: whoever has a link gets all calls to that worker's sandboxes. With `--strict-workers` only the worker itself does.
pub(super) async fn check(api: &ApiState, request: &Parts, worker: &str) -> Result<(), Refusal> {
    let caller = api.caller(request).await?;
    caller.require(Scope::Worker)?;
    // The tokens of `--tokens` have both scopes, and belong to tenants.
    if caller.grant.allows(Scope::Submit) && !caller.grant.allows(Scope::Admin) {
        let reason = "a tenant's token serves no sandboxes; give workers one of `token add --scopes worker`";
        return Err(Refusal::new(StatusCode::FORBIDDEN, reason));
    }
    match api.require_pass(&request.headers).await? {
        Some(pass) if pass.worker.as_str() != worker => Err(ApiError::NoPass.into()),
        Some(_) | None => Ok(()),
    }
}

pub(super) async fn accept(service: &Arc<Sandboxes>, worker: &str, request: Request) -> Result<Response, Refusal> {
    let worker: WorkerId = worker.parse().map_err(|_| ApiError::NotFound("worker"))?;
    if request.headers().get(UPGRADE).is_none_or(|wanted| wanted != PROTOCOL) {
        return Err(Refusal::new(StatusCode::UPGRADE_REQUIRED, format!("a link needs `Upgrade: {PROTOCOL}`")));
    }
    if let Some(pass) = service.api.require_pass(request.headers()).await? {
        service.api.check_current(&pass).await?;
    }
    let term = service.term().await?;
    let (service, upgraded) = (Arc::clone(service), hyper::upgrade::on(request));
    spawn(async move {
        if let Ok(connection) = upgraded.await {
            service.carry_link(term, worker, TokioIo::new(connection)).await;
        }
    });
    Ok((StatusCode::SWITCHING_PROTOCOLS, [(CONNECTION, "upgrade"), (UPGRADE, PROTOCOL)]).into_response())
}
