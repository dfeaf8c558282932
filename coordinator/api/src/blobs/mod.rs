//! Checks, downloads and uploads blobs. A tenant may use the blobs that it has uploaded or that its steps have
//! produced. With S3, workers move large blobs by [`signed`] addresses instead.

pub(crate) mod signed;

use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use longshore_http::auth::worker_pass;
use longshore_http::{ApiError, body_limit};
use longshore_protocol::BlobHash;
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_storage::blobs::BlobKind;
use longshore_wire::runs::NewArchive;
use longshore_wire::tokens::Scope;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::debug::relay::Sessions;

const ANY_BYTES: &str = "application/octet-stream";

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Options {
    /// Set this after a download did not match its hash. The stored blob is verified first, and deleted if it is
    /// damaged.
    #[serde(default)]
    verify: bool,
    /// For workers: the blob is a snapshot layer. Layers are expendable, and belong to no tenant.
    #[serde(default)]
    layer: bool,
    /// For workers: the tenant whose step produced the blob.
    made_by: Option<String>,
}

type Named = Result<Path<BlobHash>, PathRejection>;

pub(crate) async fn get(
    State(service): State<Arc<Service>>,
    State(sessions): State<Sessions>,
    headers: HeaderMap,
    hash: Named,
    options: Result<Query<Options>, QueryRejection>,
) -> Result<Response, ApiError> {
    let hash = readable(&service, &sessions, &headers, hash).await?;
    if options?.verify {
        service.blobs.verify(&hash).await?;
    }
    download(&service, &hash, ANY_BYTES).await
}

/// The requested blob, if the worker may read it (P33).
async fn readable(
    service: &Service,
    sessions: &Sessions,
    headers: &HeaderMap,
    hash: Named,
) -> Result<BlobHash, ApiError> {
    // Authenticate the worker before validating the hash. A worker tests its credentials by requesting an invalid hash,
    // so an authentication error must take precedence.
    let pass = service.require_pass(worker_pass(headers)).await?;
    let Path(hash) = hash?;
    if let Some(pass) = pass {
        service.check_need(&pass, &hash, || sessions.need(&pass.worker, &hash)).await?;
    }
    Ok(hash)
}

/// Streams a blob. The calling handler must have checked access to it.
pub(crate) async fn download(service: &Service, blob: &BlobHash, media_type: &str) -> Result<Response, ApiError> {
    let (pieces, bytes) = service.blobs.read_for_download(blob).await?.ok_or(ServiceError::NotFound("blob"))?;
    Ok(answer(media_type, bytes, Body::from_stream(pieces)))
}

/// Checks whether a blob exists. If it does, its deletion is postponed, because the client will rely on the stored copy
/// and skip the upload (P27).
pub(crate) async fn head(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    hash: Named,
    options: Result<Query<Options>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Path(hash) = hash?;
    let bytes = if options?.layer && is_worker(&service, &caller, &headers).await? {
        service.blobs.renew(&hash).await?
    } else {
        service.renew_blob(&caller.grant.tenant, &hash).await?
    };
    Ok(answer(ANY_BYTES, bytes.ok_or(ServiceError::NotFound("blob"))?, Body::empty()))
}

fn answer(media_type: &str, bytes: u64, body: Body) -> Response {
    ([(CONTENT_TYPE, media_type.to_owned()), (CONTENT_LENGTH, bytes.to_string())], body).into_response()
}

/// Uploads a blob. Responds with 201 once the blob is stored, 200 if the tenant already had it, and 422 if the content
/// does not match the hash.
pub(crate) async fn put(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    hash: Named,
    options: Result<Query<Options>, QueryRejection>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(hash) = hash?;
    let Query(Options { layer, made_by, .. }) = options?;
    service.live.as_ref().ok_or(ServiceError::ReadOnly)?;
    let is_of_worker = (layer || made_by.is_some()) && is_worker(&service, &caller, &headers).await?;
    if layer && is_of_worker {
        service.blobs.check_room_for_layer(body.size_hint().lower()).await?;
        let is_new = service.blobs.put(&hash, BlobKind::Layer, body.into_data_stream()).await?;
        return Ok(if is_new { StatusCode::CREATED } else { StatusCode::OK });
    }
    let tenant = made_by.as_ref().filter(|_| is_of_worker).unwrap_or(&caller.grant.tenant);
    if service.renew_blob(tenant, &hash).await?.is_some() {
        return Ok(StatusCode::OK);
    }
    let limit = if is_of_worker { None } else { service.limit_of(&caller).await };
    service.receive(limit, Some(&hash), BlobKind::Source, body_limit::incoming(body)).await?;
    Ok(service.give_blob(tenant, &hash).await.map(|()| StatusCode::CREATED)?)
}

/// Stores a snapshot layer under the hash of its content. Responds with 201, and with the hash in `Location`.
pub(crate) async fn post_layer(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    service.live.as_ref().ok_or(ServiceError::ReadOnly)?;
    let pass = service.require_pass(worker_pass(&headers)).await?;
    let hash = service.receive(None, None, BlobKind::Layer, body_limit::incoming(body)).await?;
    if pass.is_none() {
        // Grant the caller's tenant access to the layer. Older workers verify their upload with a plain HEAD request,
        // which finds only the tenant's blobs.
        service.give_blob(&caller.grant.tenant, &hash).await?;
    }
    Ok((StatusCode::CREATED, [(LOCATION, format!("/v1/blobs/{hash}"))]).into_response())
}

/// Stores a project archive and responds with 201. The content is checked only when a pipeline file uses the archive.
pub(crate) async fn post_archive(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> Result<(StatusCode, Json<NewArchive>), ApiError> {
    service.live.as_ref().ok_or(ServiceError::ReadOnly)?;
    let archive =
        service.receive(service.limit_of(&caller).await, None, BlobKind::Source, body_limit::incoming(body)).await?;
    service.give_blob(&caller.grant.tenant, &archive).await?;
    Ok((StatusCode::CREATED, Json(NewArchive { archive })))
}

async fn is_worker(service: &Service, caller: &Caller, headers: &HeaderMap) -> Result<bool, ApiError> {
    Ok(caller.grant.allows(Scope::Worker) && service.require_pass(worker_pass(headers)).await.map(|_| true)?)
}
