//! Errors of the API: their status, code, message and hint.

use axum::Json;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use longshore_protocol::{BlobHash, RunId};

use super::types::{ErrorBody, ErrorDetail};
use crate::blobs::BlobError;
use crate::logs::chunks::ChunkError;
use crate::store::StoreError;

/// How many missing blobs a message names: enough to see what is wrong.
const MISSING_NAMED: usize = 20;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// `bad_request` (400): the request cannot be read.
    #[error("{0}")]
    BadRequest(String),
    /// `unauthorized` (401).
    #[error("the request has no valid bearer token")]
    Unauthorized,
    /// `foreign_host` (403): no token is set, and the `Host` header names another machine.
    #[error("without a token, this coordinator only answers requests to an IP address or to `localhost`")]
    ForeignHost,
    /// `not_found` (404).
    #[error("there is no such {0}")]
    NotFound(&'static str),
    /// `run_exists` (409): the id belongs to another run.
    #[error("run {0} exists already, with another pipeline")]
    RunExists(RunId),
    /// `run_open` (409): the run is not settled.
    #[error("the run has not ended yet")]
    RunOpen,
    /// `nothing_to_retry` (409).
    #[error("there is nothing to retry: {0}")]
    NothingToRetry(&'static str),
    /// `no_secrets_key` (409).
    #[error("this coordinator keeps no secrets")]
    NoSecretsKey,
    /// `blobs_missing` (409): upload them and submit again.
    #[error("{} blobs of the pipeline are missing: {}", .0.len(), named(.0))]
    BlobsMissing(Vec<BlobHash>),
    /// `too_large` (413).
    #[error("{0}")]
    TooLarge(String),
    /// `disk_full` (507).
    #[error("{0}")]
    DiskFull(String),
    /// `invalid_pipeline` (422).
    #[error("the pipeline is invalid: {0}")]
    InvalidPipeline(String),
    /// `hash_mismatch` (422).
    #[error("{0}")]
    HashMismatch(String),
    /// `read_only` (405): the API of a past run's file.
    #[error("this is the file of a past run, which can only be read")]
    ReadOnly,
    /// `not_leading` (503): another coordinator leads, or this one has just stopped leading.
    #[error("this coordinator is not the leader at the moment")]
    NotLeading,
    /// `internal` (500). The coordinator logs it.
    #[error("{0}")]
    Internal(String),
}

fn named(hashes: &[BlobHash]) -> String {
    let names: Vec<&str> = hashes.iter().take(MISSING_NAMED).map(BlobHash::as_str).collect();
    let more = if hashes.len() > MISSING_NAMED { ", …" } else { "" };
    names.join(", ") + more
}

impl ApiError {
    fn status(&self) -> StatusCode {
        match self {
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::ForeignHost => StatusCode::FORBIDDEN,
            Self::NotFound(_) => StatusCode::NOT_FOUND,
            Self::ReadOnly => StatusCode::METHOD_NOT_ALLOWED,
            Self::RunExists(_)
            | Self::BlobsMissing(_)
            | Self::RunOpen
            | Self::NothingToRetry(_)
            | Self::NoSecretsKey => StatusCode::CONFLICT,
            Self::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::DiskFull(_) => StatusCode::INSUFFICIENT_STORAGE,
            Self::InvalidPipeline(_) | Self::HashMismatch(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::NotLeading => StatusCode::SERVICE_UNAVAILABLE,
            Self::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// For programs. Codes do not change.
    pub fn code(&self) -> &'static str {
        match self {
            Self::BadRequest(_) => "bad_request",
            Self::Unauthorized => "unauthorized",
            Self::ForeignHost => "foreign_host",
            Self::NotFound(_) => "not_found",
            Self::RunExists(_) => "run_exists",
            Self::RunOpen => "run_open",
            Self::NothingToRetry(_) => "nothing_to_retry",
            Self::NoSecretsKey => "no_secrets_key",
            Self::BlobsMissing(_) => "blobs_missing",
            Self::TooLarge(_) => "too_large",
            Self::DiskFull(_) => "disk_full",
            Self::InvalidPipeline(_) => "invalid_pipeline",
            Self::HashMismatch(_) => "hash_mismatch",
            Self::ReadOnly => "read_only",
            Self::NotLeading => "not_leading",
            Self::Internal(_) => "internal",
        }
    }

    fn hint(&self) -> Option<&'static str> {
        match self {
            Self::Unauthorized => Some("send the header `Authorization: Bearer TOKEN`"),
            Self::ForeignHost => Some("use http://127.0.0.1:PORT, or start the coordinator with a token"),
            Self::RunExists(_) => Some("choose a new id, or repeat the submit with the same pipeline"),
            Self::RunOpen => Some("wait until it ends or cancel it, then retry"),
            Self::NothingToRetry(_) => {
                Some("`longshore show` says how each step ended; without --only, all that did not pass are retried")
            }
            Self::NoSecretsKey => Some("start every coordinator with the same --secrets-key FILE"),
            Self::BlobsMissing(_) => Some("PUT each blob to /v1/blobs/HASH, then submit again with the same id"),
            Self::HashMismatch(_) => Some("the source changed during the upload: pack it again"),
            Self::ReadOnly => Some("send the request to a running coordinator"),
            Self::NotLeading => Some("try again in a moment; repeating a submit with the same id is safe"),
            _ => None,
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if let Self::Internal(message) = &self {
            tracing::error!(message, "a request failed");
        }
        let detail = ErrorDetail {
            code: self.code().to_owned(),
            message: self.to_string(),
            hint: self.hint().map(str::to_owned),
        };
        let mut response = (self.status(), Json(ErrorBody { error: detail })).into_response();
        if matches!(self, Self::Unauthorized) {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<StoreError> for ApiError {
    fn from(error: StoreError) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<ChunkError> for ApiError {
    fn from(error: ChunkError) -> Self {
        Self::Internal(error.to_string())
    }
}

impl From<BlobError> for ApiError {
    fn from(error: BlobError) -> Self {
        match error {
            BlobError::Mismatch { .. } => Self::HashMismatch(error.to_string()),
            BlobError::NoRoom => Self::DiskFull(error.to_string()),
            BlobError::Io(ref io) if io.kind() == std::io::ErrorKind::StorageFull => Self::DiskFull(error.to_string()),
            BlobError::TooLarge { .. } => Self::TooLarge(error.to_string()),
            BlobError::CutOff(_) => Self::BadRequest(error.to_string()),
            BlobError::Io(_) => Self::Internal(error.to_string()),
        }
    }
}

impl From<JsonRejection> for ApiError {
    fn from(rejection: JsonRejection) -> Self {
        if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
            return Self::TooLarge(rejection.body_text());
        }
        Self::BadRequest(rejection.body_text())
    }
}

impl From<PathRejection> for ApiError {
    fn from(rejection: PathRejection) -> Self {
        Self::BadRequest(rejection.body_text())
    }
}

impl From<QueryRejection> for ApiError {
    fn from(rejection: QueryRejection) -> Self {
        Self::BadRequest(rejection.body_text())
    }
}
