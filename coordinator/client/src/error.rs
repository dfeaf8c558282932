//! Why a request failed, and what to do about it.

use longshore_wire::problem::ErrorBody;
use reqwest::StatusCode;

use crate::transport::{Response, TransportError};

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes its fields")]
pub enum ClientError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The coordinator refused the request, with this message.
    #[error("{message}")]
    Refused { status: StatusCode, message: String, hint: Option<String> },
    /// The policy does not allow the pipeline.
    #[error("{message}")]
    Breaches { message: String, breaches: Vec<longshore_pipeline::StepBreach> },
    /// The step name cannot be used in a URL, because the path would match a different route.
    #[error("{name:?} is not a step name or pattern")]
    StepName { name: String },
    /// The coordinator's version is too old to have this API route.
    #[error("the coordinator is too old: it does not know {what}")]
    TooOld { what: &'static str },
    /// The coordinator answers, but cannot take runs now.
    #[error("the coordinator is not ready: it has no {missing}")]
    NotReady { missing: String },
    /// A debug session's output stream broke off before its final message.
    #[error("the connection of the session is lost ({reason}): its worker or the coordinator went away")]
    SessionLost { reason: String },
    /// A command in a sandbox could not be started, or could not be followed to its end.
    #[error("{reason}")]
    InSandbox { reason: String, is_users: bool },
    /// The response broke off, or does not come from a coordinator.
    #[error("cannot read the coordinator's response: {reason}")]
    BadResponse { reason: String },
}

impl ClientError {
    /// Turns a 404 into [`TooOld`](Self::TooOld). Use it only where a 404 can mean nothing but an unknown route.
    #[must_use]
    pub fn or_too_old(self, what: &'static str) -> Self {
        if matches!(self, Self::Refused { status: StatusCode::NOT_FOUND, .. }) { Self::TooOld { what } } else { self }
    }

    /// Whether the same request may succeed in a moment.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Transport(error) => matches!(error, TransportError::Unreachable { .. }),
            Self::Refused { status, .. } => status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS,
            Self::StepName { .. }
            | Self::Breaches { .. }
            | Self::TooOld { .. }
            | Self::SessionLost { .. }
            | Self::InSandbox { .. } => false,
            Self::NotReady { .. } | Self::BadResponse { .. } => true,
        }
    }

    /// Whether the error is the fault of the request rather than of the fleet.
    pub fn is_users_fault(&self) -> bool {
        match self {
            Self::Transport(error) => !matches!(error, TransportError::Unreachable { .. }),
            Self::Refused { status, .. } => status.is_client_error() && *status != StatusCode::TOO_MANY_REQUESTS,
            Self::InSandbox { is_users, .. } => *is_users,
            Self::StepName { .. } | Self::Breaches { .. } => true,
            Self::NotReady { .. } | Self::BadResponse { .. } | Self::TooOld { .. } | Self::SessionLost { .. } => false,
        }
    }

    /// Advice on how the user can fix the error.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::Transport(TransportError::Unreachable { reason, .. }) if reason.contains("UnknownIssuer") => {
                Some("name the file with its CA certificate in SSL_CERT_FILE".to_owned())
            }
            Self::Transport(TransportError::Unreachable { .. }) => {
                Some("start one with `longshore coordinator`, or give another address with --coordinator".to_owned())
            }
            Self::Refused { status: StatusCode::UNAUTHORIZED, hint, .. } => Some(
                hint.clone()
                    .unwrap_or_else(|| "give its token with `longshore login`, --token or LONGSHORE_TOKEN".to_owned()),
            ),
            Self::Refused { hint, .. } => hint.clone(),
            Self::TooOld { .. } => Some("upgrade the coordinators, then the workers".to_owned()),
            Self::NotReady { .. } => Some("its stderr says what it waits for".to_owned()),
            Self::Transport(_)
            | Self::StepName { .. }
            | Self::Breaches { .. }
            | Self::BadResponse { .. }
            | Self::SessionLost { .. }
            | Self::InSandbox { .. } => None,
        }
    }
}

/// Turns every response but a success into an error with the coordinator's message.
pub(crate) async fn expect_success(response: Response) -> Result<Response, ClientError> {
    let status = response.status;
    if status.is_success() {
        return Ok(response);
    }
    let body = response.bytes().await.unwrap_or_default();
    Err(match serde_json::from_slice::<ErrorBody>(&body) {
        Ok(ErrorBody { error }) if !error.breaches.is_empty() => {
            ClientError::Breaches { message: error.message, breaches: error.breaches }
        }
        Ok(ErrorBody { error }) => ClientError::Refused { status, message: error.message, hint: error.hint },
        Err(_) if status == StatusCode::PAYLOAD_TOO_LARGE => ClientError::Refused {
            status,
            message: "a proxy in front of the coordinator rejects uploads of this size".to_owned(),
            hint: Some("raise its limit; in nginx: `client_max_body_size 0;`".to_owned()),
        },
        Err(_) => {
            // Try the error format of the sandbox routes next. A body in neither format comes from a proxy, or is the
            // empty response to a HEAD request.
            let said = serde_json::from_slice(&body).map(|SandboxErrorBody { message }| message);
            let message = said.unwrap_or_else(|_| format!("the coordinator answers {status}"));
            ClientError::Refused { status, message, hint: None }
        }
    })
}

/// The error body that the sandbox routes return instead of an [`ErrorBody`].
#[derive(serde::Deserialize)]
struct SandboxErrorBody {
    message: String,
}
