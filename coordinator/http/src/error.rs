//! Turns errors into HTTP responses.

use axum::Json;
use axum::extract::rejection::{BytesRejection, FormRejection, JsonRejection, PathRejection, QueryRejection};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use longshore_documents::accounts::GUESSES_MS;
use longshore_service::ServiceError;
use longshore_service::results::ResultsError;
use longshore_storage::blobs::BlobError;
use longshore_storage::logs::chunks::ChunkError;
use longshore_storage::store::StoreError;
use longshore_wire::problem::{ErrorBody, ErrorDetail, Problem};

/// The `Retry-After` for a tenant that is over its quota. We cannot predict when a run will end. Retrying at this
/// interval is cheap, and does not leave the fleet idle for long.
const RETRY_AFTER_SECS: u16 = 5;

/// Why an HTTP request failed: the service refused it, or the HTTP layer itself rejected it.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    /// The service layer refused the operation.
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// A plain HTTP request arrived at a TLS port.
    #[error("this coordinator speaks TLS")]
    NeedsTls,
    /// The coordinator runs without tokens, and the request's `Host` header is neither `localhost` nor an IP address.
    #[error("without a token, this coordinator only answers requests to an IP address or to `localhost`")]
    ForeignHost,
    /// A web page of another origin sent the request.
    #[error("the request comes from a web page other than this coordinator's web UI")]
    ForeignOrigin,
    /// The route does not have the request's method.
    #[error("this path has no such method")]
    MethodNotAllowed,
}

impl ApiError {
    /// The HTTP status of the response.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Service(error) => status_of(error),
            Self::NeedsTls => StatusCode::BAD_REQUEST,
            Self::ForeignHost | Self::ForeignOrigin => StatusCode::FORBIDDEN,
            Self::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        }
    }

    /// The stable error code that programs compare.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Service(error) => error.code(),
            Self::NeedsTls => "needs_tls",
            Self::ForeignHost => "foreign_host",
            Self::ForeignOrigin => "foreign_origin",
            Self::MethodNotAllowed => "method_not_allowed",
        }
    }

    /// What the user can do about the error.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            Self::Service(error) => error.hint(),
            Self::NeedsTls => Some("use https:// in its address"),
            Self::ForeignHost => Some("use http://127.0.0.1:PORT, or start the coordinator with a token"),
            Self::ForeignOrigin => Some("use the coordinator's own web UI; a proxy in front of it must forward `Host`"),
            Self::MethodNotAllowed => None,
        }
    }

    /// The response for this error, with `status` in both the status line and the problem document.
    pub(crate) fn respond_with(self, status: StatusCode) -> Response {
        if let Self::Service(ServiceError::Internal(message)) = &self {
            tracing::error!(message, "a request failed");
        }
        let detail = ErrorDetail {
            code: self.code().to_owned(),
            message: self.to_string(),
            hint: self.hint().map(str::to_owned),
            breaches: if let Self::Service(ServiceError::Breaches(_, breaches)) = &self {
                breaches.clone()
            } else {
                Vec::new()
            },
        };
        let problem = Problem {
            kind: "about:blank".to_owned(),
            title: status.canonical_reason().unwrap_or_default().to_owned(),
            status: status.as_u16(),
            detail: detail.message.clone(),
            body: ErrorBody { error: detail },
        };
        let mut response = (status, [(CONTENT_TYPE, Problem::MEDIA_TYPE)], Json(problem)).into_response();
        match self {
            Self::Service(ServiceError::TooManyGuesses) => {
                response.headers_mut().insert(RETRY_AFTER, (GUESSES_MS / 1000).into())
            }
            Self::Service(ServiceError::Unauthorized | ServiceError::Expired) => {
                response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))
            }
            Self::Service(ServiceError::OverLimit(_)) => {
                response.headers_mut().insert(RETRY_AFTER, RETRY_AFTER_SECS.into())
            }
            _ => None,
        };
        response
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = self.status();
        self.respond_with(status)
    }
}

impl From<JsonRejection> for ApiError {
    fn from(rejection: JsonRejection) -> Self {
        if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
            return ServiceError::TooLarge(rejection.body_text()).into();
        }
        ServiceError::BadRequest(rejection.body_text()).into()
    }
}

impl From<BytesRejection> for ApiError {
    fn from(rejection: BytesRejection) -> Self {
        JsonRejection::from(rejection).into()
    }
}

impl From<PathRejection> for ApiError {
    fn from(rejection: PathRejection) -> Self {
        ServiceError::BadRequest(rejection.body_text()).into()
    }
}

impl From<QueryRejection> for ApiError {
    fn from(rejection: QueryRejection) -> Self {
        ServiceError::BadRequest(rejection.body_text()).into()
    }
}

impl From<FormRejection> for ApiError {
    fn from(rejection: FormRejection) -> Self {
        ServiceError::BadRequest(rejection.body_text()).into()
    }
}

impl From<StoreError> for ApiError {
    fn from(error: StoreError) -> Self {
        Self::Service(error.into())
    }
}

impl From<BlobError> for ApiError {
    fn from(error: BlobError) -> Self {
        Self::Service(error.into())
    }
}

impl From<ChunkError> for ApiError {
    fn from(error: ChunkError) -> Self {
        Self::Service(error.into())
    }
}

impl From<ResultsError> for ApiError {
    fn from(error: ResultsError) -> Self {
        Self::Service(error.into())
    }
}

fn status_of(error: &ServiceError) -> StatusCode {
    match error {
        ServiceError::BadRequest(_) => StatusCode::BAD_REQUEST,
        ServiceError::Unauthorized | ServiceError::Expired | ServiceError::WrongSignature => StatusCode::UNAUTHORIZED,
        ServiceError::Forbidden(_) | ServiceError::NoPass | ServiceError::Breaches(..) => StatusCode::FORBIDDEN,
        ServiceError::OverLimit(_) | ServiceError::Busy(_) | ServiceError::TooManyGuesses => {
            StatusCode::TOO_MANY_REQUESTS
        }
        ServiceError::NotFound(_) => StatusCode::NOT_FOUND,
        ServiceError::ReadOnly => StatusCode::METHOD_NOT_ALLOWED,
        ServiceError::RunExists(_)
        | ServiceError::BlobsMissing(_)
        | ServiceError::RunOpen
        | ServiceError::OtherProcess(_)
        | ServiceError::KeyReused(_)
        | ServiceError::NoTokens
        | ServiceError::CannotDrain
        | ServiceError::NoWorker(_)
        | ServiceError::NothingToRetry(_)
        | ServiceError::NothingToApprove
        | ServiceError::NoPoolForForks
        | ServiceError::Superseded { .. }
        | ServiceError::NoSecretsKey => StatusCode::CONFLICT,
        ServiceError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
        ServiceError::DiskFull(_) => StatusCode::INSUFFICIENT_STORAGE,
        ServiceError::InvalidPipeline(_)
        | ServiceError::InvalidFile(_)
        | ServiceError::InvalidArchive(_)
        | ServiceError::HashMismatch(_)
        | ServiceError::UnusableRepository(_)
        | ServiceError::InvalidPolicy(_) => StatusCode::UNPROCESSABLE_ENTITY,
        ServiceError::NotLeading | ServiceError::NotNeeded => StatusCode::SERVICE_UNAVAILABLE,
        ServiceError::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
