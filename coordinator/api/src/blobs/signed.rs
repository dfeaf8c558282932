//! Signs the addresses with which workers move large blobs to and from S3 themselves (P38). A worker needs the same
//! token and pass as for a download from the coordinator, or an upload to it (P33).

use std::sync::Arc;

use axum::extract::rejection::{JsonRejection, PathRejection};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use longshore_documents::accounts::WorkerPass;
use longshore_http::ApiError;
use longshore_http::auth::worker_pass;
use longshore_protocol::bucket::{BucketOffer, SignedAddress, UploadRequest, UploadState, UploadedParts};
use longshore_service::caller::Caller;
use longshore_service::{Service, ServiceError};
use longshore_storage::blobs::EndedUpload;
use uuid::Uuid;

use super::{Named, readable};
use crate::debug::relay::Sessions;

pub(crate) async fn offer(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Result<Json<BucketOffer>, ApiError> {
    service.require_pass(worker_pass(&headers)).await?;
    let offer = service.blobs.offer().await?.ok_or(ServiceError::NotFound("bucket for workers"))?;
    Ok(Json(BucketOffer { takes_uploads: offer.takes_uploads && !caller.is_tenant(), ..offer }))
}

pub(crate) async fn download_address(
    State(service): State<Arc<Service>>,
    State(sessions): State<Sessions>,
    headers: HeaderMap,
    hash: Named,
) -> Result<Json<SignedAddress>, ApiError> {
    let hash = readable(&service, &sessions, &headers, hash).await?;
    Ok(Json(service.blobs.download_address(&hash).await?.ok_or(ServiceError::NotFound("blob in the bucket"))?))
}

pub(crate) async fn begin(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    request: Result<Json<UploadRequest>, JsonRejection>,
) -> Result<Json<UploadState>, ApiError> {
    let pass = check_uploader(&service, &headers).await?;
    let Json(request) = request?;
    // A tenant must never get to store unchecked bytes under a name that other tenants may need.
    if caller.is_tenant() {
        return Ok(Json(UploadState::Declined));
    }
    if let Some(pass) = pass
        && !service.may_upload(&pass, request.made_by.as_deref()).await?
    {
        return Ok(Json(UploadState::Declined));
    }
    Ok(Json(match state_if_stored(&service, &request).await? {
        Some(state) => state,
        None => service.blobs.begin_upload(request).await?,
    }))
}

pub(crate) async fn part_address(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    path: Result<Path<(Uuid, u64)>, PathRejection>,
) -> Result<Json<SignedAddress>, ApiError> {
    check_uploader(&service, &headers).await?;
    let Path((upload, part)) = path?;
    Ok(Json(service.blobs.part_address(upload, part).await?.ok_or(ServiceError::NotFound("part of an upload"))?))
}

pub(crate) async fn complete(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    upload: Result<Path<Uuid>, PathRejection>,
    parts: Result<Json<UploadedParts>, JsonRejection>,
) -> Result<Json<UploadState>, ApiError> {
    check_uploader(&service, &headers).await?;
    let Path(upload) = upload?;
    let Json(UploadedParts { etags }) = parts?;
    let ended = service.blobs.complete_upload(upload, etags).await?;
    let EndedUpload { request, is_stored } = ended.ok_or(ServiceError::NotFound("upload"))?;
    if !is_stored {
        return Ok(Json(state_if_stored(&service, &request).await?.unwrap_or(UploadState::Declined)));
    }
    Ok(Json(UploadState::Stored))
}

pub(crate) async fn abort(
    State(service): State<Arc<Service>>,
    headers: HeaderMap,
    upload: Result<Path<Uuid>, PathRejection>,
) -> Result<StatusCode, ApiError> {
    check_uploader(&service, &headers).await?;
    service.blobs.abort_upload(upload?.0).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Returns the worker's pass if the coordinator requires one.
async fn check_uploader(service: &Service, headers: &HeaderMap) -> Result<Option<WorkerPass>, ServiceError> {
    service.live.as_ref().ok_or(ServiceError::ReadOnly)?;
    service.require_pass(worker_pass(headers)).await
}

/// How an upload ends if its blob exists already, or `None` if the blob does not exist. A tenant gets another tenant's
/// blob only by showing the content to the coordinator.
async fn state_if_stored(service: &Service, request: &UploadRequest) -> Result<Option<UploadState>, ServiceError> {
    let UploadRequest { blob, made_by, .. } = request;
    let Some(tenant) = made_by else { return Ok(service.blobs.renew(blob).await?.map(|_| UploadState::Stored)) };
    if service.renew_blob(tenant, blob).await?.is_some() {
        return Ok(Some(UploadState::Stored));
    }
    Ok(service.blobs.renew_intact(blob).await?.map(|_| UploadState::Declined))
}
