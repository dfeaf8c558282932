//! Errors in Docker's form: a status and a message.

use std::fmt::Display;
use std::io;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bollard::models::ErrorResponse;
use longshore_client::ClientError;
use longshore_supervisor::calls::{Cause, Failure};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why a request has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The request is refused with this status.
    #[error("{1}")]
    Refused(StatusCode, String),
    /// The sandbox has answered with a failure.
    #[error(transparent)]
    Inside(Failure),
    /// The connection to the coordinator or the worker broke. Another try may succeed.
    #[error("the fleet cannot be reached: {0}")]
    Interrupted(String),
    /// The fleet, or this process, is at fault.
    #[error("{0}")]
    Fleet(String),
}

impl Error {
    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::Refused(StatusCode::BAD_REQUEST, message.to_string())
    }

    pub(crate) fn conflict(message: String) -> Self {
        Self::Refused(StatusCode::CONFLICT, message)
    }

    pub(crate) fn not_found(message: String) -> Self {
        Self::Refused(StatusCode::NOT_FOUND, message)
    }

    pub(crate) fn interrupted(reason: impl Display) -> Self {
        Self::Interrupted(reason.to_string())
    }

    pub(crate) fn unexpected() -> Self {
        Self::Fleet("the sandbox's response does not match the request".to_owned())
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        if let Self::Inside(failure) = self { Some(failure.cause) } else { None }
    }
}

/// The coordinator's 404 for a sandbox that has ended must not pass for a container that the client has removed.
impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Refused {
                status: status @ (StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN),
                message,
                ..
            } => Self::Refused(status, message),
            ClientError::Refused { status: StatusCode::INTERNAL_SERVER_ERROR, message, .. } => Self::Fleet(message),
            error if error.is_transient() => Self::interrupted(error),
            error => Self::Fleet(error.to_string()),
        }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Fleet(format!("`longshore docker`: {error}"))
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let status = if let Self::Refused(status, _) = self { status } else { StatusCode::INTERNAL_SERVER_ERROR };
        (status, Json(ErrorResponse { message: self.to_string() })).into_response()
    }
}
