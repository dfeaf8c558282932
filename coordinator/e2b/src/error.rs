//! Errors in the form that E2B's clients expect. The SDKs choose an exception by the status, the code, and certain
//! words in the message.

use axum::Json;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use longshore_http::ApiError;
use longshore_sandboxes::SandboxError;
use longshore_service::ServiceError;
use longshore_supervisor::calls::Cause;
use serde_json::{Value, json};

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Refusal {
    status: StatusCode,
    message: String,
    /// Whether the sandbox is unknown, paused or ended. A request for such a sandbox's processes, files or ports gets
    /// the status 502, as if a proxy could not reach the sandbox.
    is_absent: bool,
    /// Whether the sandbox has ended by its own doing. E2B's protocol has no code for that.
    is_own_end: bool,
    /// Whether a pull or a build goes on, after which the request would succeed.
    is_preparing: bool,
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), is_absent: false, is_own_end: false, is_preparing: false }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn unauthorized(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, message)
    }

    /// The error for an unsupported route. It is 501, because clients read 404 as a sandbox that is gone.
    pub(crate) fn not_served(method: &Method, path: &str) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, format!("Longshore does not serve {method} {path}"))
    }

    /// Changes the status to 502 if the sandbox is unknown, paused or ended. Use this for requests to a sandbox's
    /// processes, files or ports.
    pub(crate) fn inside(self) -> Self {
        if self.is_absent { Self { status: StatusCode::BAD_GATEWAY, ..self } } else { self }
    }

    pub(crate) fn json(&self) -> Value {
        self.body(self.status.as_u16().into())
    }

    fn body(&self, code: Value) -> Value {
        let mut body = json!({ "message": self.message });
        body["code"] = code;
        if self.is_own_end {
            body["sandboxFailed"] = true.into();
        }
        body
    }

    /// The error in the JSON format of a Connect RPC.
    pub(crate) fn rpc(&self) -> Value {
        let code = match self.status.as_u16() {
            _ if self.is_absent => "unavailable",
            400 | 413 => "invalid_argument",
            401 => "unauthenticated",
            403 => "permission_denied",
            404 => "not_found",
            409 => "already_exists",
            429 | 507 => "resource_exhausted",
            501 => "unimplemented",
            504 => "deadline_exceeded",
            // Use `internal`, not `unavailable`, because clients report `unavailable` as a timeout of the sandbox.
            _ => "internal",
        };
        self.body(code.into())
    }

    pub(crate) fn into_rpc_response(self) -> Response {
        let this = self.inside();
        (this.status, Json(this.rpc())).into_response()
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        // Tell the SDK not to retry a 429, because the request has already used most of its timeout. A retry would time
        // out and hide the 429, which tells an evaluation harness to wait for free capacity.
        // A pause that uses up the default timeout has the same effect, but an SDK with a longer timeout tries again.
        let advice = if self.is_preparing { ("retry-after", "10") } else { ("should-retry", "false") };
        (self.status, (self.status == StatusCode::TOO_MANY_REQUESTS).then_some([advice]), Json(self.json()))
            .into_response()
    }
}

impl From<SandboxError> for Refusal {
    fn from(error: SandboxError) -> Self {
        let is_absent = !error.is_fleets_fault()
            && matches!(error, SandboxError::Unknown(_) | SandboxError::Ended(..) | SandboxError::Paused(_));
        let status = match error {
            SandboxError::Service(error) => return error.into(),
            SandboxError::Unreachable(..) | SandboxError::NotStarted(_) => StatusCode::INTERNAL_SERVER_ERROR,
            SandboxError::Ended(..) if !is_absent => StatusCode::GONE,
            SandboxError::Unknown(_)
            | SandboxError::Ended(..)
            | SandboxError::Paused(_)
            | SandboxError::FilesLost(_)
            | SandboxError::NotFound(_) => StatusCode::NOT_FOUND,
            SandboxError::Invalid(_) => StatusCode::BAD_REQUEST,
            SandboxError::Abandoned => StatusCode::REQUEST_TIMEOUT,
            SandboxError::NoRoom(_) | SandboxError::Preparing(_) => StatusCode::TOO_MANY_REQUESTS,
            SandboxError::Inside(ref failure) => match failure.cause {
                Cause::Invalid => StatusCode::BAD_REQUEST,
                Cause::NotFound => StatusCode::NOT_FOUND,
                Cause::Exists => StatusCode::CONFLICT,
                Cause::UnknownUser => StatusCode::UNAUTHORIZED,
                Cause::Denied => StatusCode::FORBIDDEN,
                Cause::NoSpace => StatusCode::INSUFFICIENT_STORAGE,
                Cause::TooMany => StatusCode::TOO_MANY_REQUESTS,
                Cause::Refused => StatusCode::BAD_GATEWAY,
                Cause::Paused | Cause::Gone | Cause::Ended | Cause::Other => StatusCode::INTERNAL_SERVER_ERROR,
            },
        };
        Self {
            status,
            message: error.to_string(),
            is_absent,
            is_own_end: error.is_own_end(),
            is_preparing: matches!(error, SandboxError::Preparing(_)),
        }
    }
}

impl From<ServiceError> for Refusal {
    fn from(error: ServiceError) -> Self {
        ApiError::from(error).into()
    }
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Service(ServiceError::Unauthorized) => {
                Self::unauthorized("the API key is unknown; `longshore sandbox env` creates one from a token")
            }
            ApiError::Service(ServiceError::InvalidPipeline(reason)) => Self::invalid(reason),
            error => {
                if let ApiError::Service(ServiceError::Internal(message)) = &error {
                    tracing::error!(message, "a request about a sandbox failed");
                }
                Self::new(error.status(), error.to_string())
            }
        }
    }
}

impl From<PathRejection> for Refusal {
    fn from(error: PathRejection) -> Self {
        Self::invalid(error.body_text())
    }
}

impl From<QueryRejection> for Refusal {
    fn from(error: QueryRejection) -> Self {
        Self::invalid(error.body_text())
    }
}
