//! Why a request to the cache service has failed. Clients print the message as a warning, and the job goes on.

use std::io;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use longshore_service::ServiceError;
use longshore_storage::blobs::BlobError;
use longshore_storage::store::StoreError;
use serde_json::json;

use crate::error::RunnerError;

#[derive(Debug, thiserror::Error)]
pub(super) enum CacheError {
    /// The request is wrong, or exceeds a limit.
    #[error("{0}")]
    Refused(String),
    #[error("there is no such cache entry")]
    NotFound,
    #[error(transparent)]
    Runner(#[from] RunnerError),
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Blob(#[from] BlobError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl CacheError {
    pub(super) fn refused(reason: impl std::fmt::Display) -> Self {
        Self::Refused(reason.to_string())
    }
}

impl IntoResponse for CacheError {
    fn into_response(self) -> Response {
        let (status, message) = match &self {
            Self::Refused(_) | Self::Blob(BlobError::TooLarge { .. } | BlobError::NoRoom) => {
                (StatusCode::BAD_REQUEST, self.to_string())
            }
            Self::NotFound => (StatusCode::NOT_FOUND, self.to_string()),
            // The job may be a stranger's, and these errors can name the coordinator's files and hosts.
            Self::Runner(_) | Self::Service(_) | Self::Store(_) | Self::Blob(_) | Self::Io(_) => {
                tracing::warn!(error = %self, "cannot serve a job's cache request");
                (StatusCode::SERVICE_UNAVAILABLE, "the cache is unavailable; see the coordinator's log".to_owned())
            }
        };
        // Version 1 of the protocol reads `message`, and version 2 reads `msg`.
        (status, Json(json!({ "message": message, "msg": message }))).into_response()
    }
}
