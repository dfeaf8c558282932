//! Why something could not be done with a sandbox.

use longshore_documents::sandboxes::{Ending, OnTimeout, Record, SandboxState};
use longshore_service::ServiceError;
use longshore_storage::store::StoreError;
use longshore_supervisor::calls::{Cause, Failure};

/// Why an operation on a sandbox or a template failed.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// No sandbox has this id, or the sandbox belongs to another tenant.
    #[error("sandbox {0} was not found")]
    Unknown(String),
    /// The sandbox with this id has ended.
    #[error("sandbox {0} was not found: {1}")]
    Ended(String, Ending),
    /// The sandbox with this id is paused and must be resumed first.
    #[error("sandbox {0} was not found among those that run: it is paused; connect to it first")]
    Paused(String),
    /// The sandbox with this id cannot be reached for the given reason. It may still be alive.
    #[error("sandbox {0} cannot be reached, which is the fleet's fault: {1}")]
    Unreachable(String, String),
    /// A template, a snapshot or a build does not exist.
    #[error("{0}")]
    NotFound(String),
    /// No host has this template's files any longer.
    #[error("template '{0}' not found on any host: its files were lost; make it again")]
    FilesLost(String),
    /// The request is invalid for the given reason.
    #[error("{0}")]
    Invalid(String),
    /// The tenant or the fleet has no room for another sandbox now.
    #[error("the maximum number of concurrent sandboxes is reached: {0}")]
    NoRoom(String),
    /// The client cannot wait for a pull or a build, which goes on. Harbor tries again only after these words.
    #[error("{0}; try again, as at the maximum number of concurrent sandboxes")]
    Preparing(String),
    /// An infrastructure failure kept the sandbox from starting.
    #[error("the sandbox could not start, which is the fleet's fault: {0}")]
    NotStarted(String),
    /// The client disconnected before its sandbox was ready.
    #[error("the client has disconnected before its sandbox was ready")]
    Abandoned,
    /// The sandbox's supervisor reported an error, such as a missing file.
    #[error(transparent)]
    Inside(Failure),
    /// The service layer failed or refused the request.
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl From<StoreError> for SandboxError {
    fn from(error: StoreError) -> Self {
        Self::Service(error.into())
    }
}

impl SandboxError {
    /// The error for a call to a sandbox that is paused or has ended.
    pub(crate) fn unusable(record: &Record) -> Self {
        match &record.state {
            SandboxState::Ended { ending, .. } => Self::Ended(record.id.clone(), ending.clone()),
            SandboxState::Running { .. } if record.on_timeout == OnTimeout::End => {
                Self::Ended(record.id.clone(), Ending::TimedOut)
            }
            SandboxState::Running { .. } | SandboxState::Stopped { .. } | SandboxState::Stored { .. } => {
                Self::Paused(record.id.clone())
            }
        }
    }

    /// Whether the infrastructure is at fault, so that an evaluation harness should retry its task and not count it as
    /// failed.
    pub fn is_fleets_fault(&self) -> bool {
        matches!(self, Self::Ended(_, Ending::Lost(_)) | Self::Unreachable(..) | Self::NotStarted(_))
    }

    /// Whether the sandbox has ended by its own doing, so that a harness should count its task as failed.
    pub fn is_own_end(&self) -> bool {
        matches!(self, Self::Ended(_, Ending::Failed(_)))
    }

    /// The error for a reply that does not fit its call. A supervisor runs beside untrusted code, so its replies are
    /// not trusted.
    pub fn unexpected() -> Self {
        Self::Inside(Cause::Other.because("the sandbox's response does not match the request"))
    }
}

#[cfg(test)]
mod tests;
