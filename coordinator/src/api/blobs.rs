//! Blobs: check, download, upload.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, HttpBody as _};
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt as _;
use longshore_protocol::BlobHash;
use longshore_protocol::process::spawn;
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::timeout;

use super::error::ApiError;
use super::state::ApiState;
use super::types::NewArchive;
use crate::blobs::BlobKind;

/// How long a refused layer is still read. Closing the connection at once would lose the answer, which says why.
const LINGER: Duration = Duration::from_secs(2);

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Options {
    /// The client got other bytes than the name says. If the stored ones are damaged, they are removed first.
    #[serde(default)]
    verify: bool,
    /// The upload is part of a snapshot, which the fleet can do without.
    #[serde(default)]
    layer: bool,
}

pub(super) async fn get(
    State(state): State<Arc<ApiState>>,
    hash: Result<Path<BlobHash>, PathRejection>,
    options: Result<Query<Options>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Path(hash) = hash?;
    if options?.verify {
        state.blobs.verify(&hash).await?;
    }
    let (pieces, bytes) = state.blobs.read(&hash).await?.ok_or(ApiError::NotFound("blob"))?;
    Ok(answer(bytes, Body::from_stream(pieces)))
}

/// Whoever asks this skips an upload, so the blob is renewed (P27).
pub(super) async fn head(
    State(state): State<Arc<ApiState>>,
    hash: Result<Path<BlobHash>, PathRejection>,
) -> Result<Response, ApiError> {
    let Path(hash) = hash?;
    Ok(answer(state.blobs.renew(&hash).await?.ok_or(ApiError::NotFound("blob"))?, Body::empty()))
}

fn answer(bytes: u64, body: Body) -> Response {
    ([(CONTENT_TYPE, "application/octet-stream".to_owned()), (CONTENT_LENGTH, bytes.to_string())], body).into_response()
}

/// 201 once the blob is stored, 200 if it was there before, 422 if its content has another hash.
pub(super) async fn put(
    State(state): State<Arc<ApiState>>,
    hash: Result<Path<BlobHash>, PathRejection>,
    options: Result<Query<Options>, QueryRejection>,
    body: Body,
) -> Result<StatusCode, ApiError> {
    let Path(hash) = hash?;
    if state.live.is_none() {
        return Err(ApiError::ReadOnly);
    }
    let kind = if options?.layer { BlobKind::Layer } else { BlobKind::Source };
    if kind == BlobKind::Layer {
        state.blobs.check_room_for_layer(body.size_hint().lower()).await?;
    }
    let new = state.blobs.put(&hash, kind, body.into_data_stream()).await?;
    Ok(if new { StatusCode::CREATED } else { StatusCode::OK })
}

/// 201 once the layer is stored, under the hash of what arrived. `Location` has that name.
pub(super) async fn post_layer(State(state): State<Arc<ApiState>>, body: Body) -> Result<Response, ApiError> {
    if state.live.is_none() {
        return Err(ApiError::ReadOnly);
    }
    let mut bytes = body.into_data_stream();
    match state.blobs.add(BlobKind::Layer, &mut bytes).await {
        Ok(hash) => Ok((StatusCode::CREATED, [(LOCATION, format!("/v1/blobs/{hash}"))]).into_response()),
        Err(error) => {
            spawn(timeout(LINGER, async move { while let Some(Ok(_)) = bytes.next().await {} }));
            Err(error.into())
        }
    }
}

/// 201 once it is stored. What is in it shows when a pipeline file names it.
pub(super) async fn post_archive(
    State(state): State<Arc<ApiState>>,
    body: Body,
) -> Result<(StatusCode, Json<NewArchive>), ApiError> {
    state.live.as_ref().ok_or(ApiError::ReadOnly)?;
    let archive = state.blobs.add(BlobKind::Source, body.into_data_stream()).await?;
    Ok((StatusCode::CREATED, Json(NewArchive { archive })))
}
