//! Workers prove who they are, and get only the blobs that they need (P33).

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::{Extension, Json};
use longshore_documents::accounts::WorkerPass;
use longshore_http::ApiError;
use longshore_protocol::WorkerId;
use longshore_protocol::pass::{PassAnswer, PassRequest};
use longshore_protocol::process::wall_ms;
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};

pub(crate) async fn issue(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    worker: Result<Path<WorkerId>, PathRejection>,
    request: Result<Json<PassRequest>, JsonRejection>,
) -> Result<Json<PassAnswer>, ApiError> {
    let Path(worker) = worker?;
    let Json(PassRequest { key, pool }) = request?;
    let rules = service.policy().await?.of(&pool).cloned();
    let Some(holder) = caller.holder() else { return Ok(Json(PassAnswer { pass: None, rules })) };
    let (text, changes) = WorkerPass::issue(&*service.store, (worker, key.clone()), holder.stored, wall_ms()).await?;
    let pass = key.seal(&text).ok_or_else(|| ServiceError::BadRequest("that is no key".to_owned()))?;
    if !changes.is_empty() {
        service.save(changes).await?;
    }
    Ok(Json(PassAnswer { pass: Some(pass), rules }))
}
