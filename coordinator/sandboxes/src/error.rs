//! Why something could not be done with a sandbox.

use longshore_documents::sandboxes::{Ending, OnTimeout, Record, State};
use longshore_service::ServiceError;
use longshore_storage::store::StoreError;
use longshore_supervisor::calls::{Cause, Failure};

#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    /// Also one of another tenant.
    #[error("sandbox {0} was not found")]
    Unknown(String),
    #[error("sandbox {0} was not found: {1}")]
    Ended(String, Ending),
    #[error("sandbox {0} was not found among those that run: it is paused; connect to it first")]
    Paused(String),
    /// It may still be alive.
    #[error("sandbox {0} cannot be reached, which is the fleet's fault: {1}")]
    Unreachable(String, String),
    /// A template, a snapshot or a build.
    #[error("{0}")]
    NotFound(String),
    #[error("template '{0}' not found on any host: its files were lost; make it again")]
    FilesLost(String),
    #[error("{0}")]
    Invalid(String),
    /// The tenant or the fleet has no room for another one now.
    #[error("the maximum number of concurrent sandboxes is reached: {0}")]
    NoRoom(String),
    #[error("the sandbox could not start, which is the fleet's fault: {0}")]
    NotStarted(String),
    #[error("the client has disconnected before its sandbox was ready")]
    Abandoned,
    /// The sandbox's own answer.
    #[error(transparent)]
    Inside(Failure),
    #[error(transparent)]
    Service(#[from] ServiceError),
}

impl From<StoreError> for SandboxError {
    fn from(error: StoreError) -> Self {
        Self::Service(error.into())
    }
}

impl SandboxError {
    /// Why a sandbox that does not run takes no call.
    pub(crate) fn unusable(record: &Record) -> Self {
        match &record.state {
            State::Ended(ending) => Self::Ended(record.id.clone(), ending.clone()),
            State::Running(_) if record.on_timeout == OnTimeout::End => {
                Self::Ended(record.id.clone(), Ending::TimedOut)
            }
            State::Running(_) | State::Stopped(_) | State::Stored(_) => Self::Paused(record.id.clone()),
        }
    }

    /// Whether a harness should try its task again, and not count it as failed.
    pub fn is_fleets_fault(&self) -> bool {
        matches!(self, Self::Ended(_, Ending::Lost(_)) | Self::Unreachable(..) | Self::NotStarted(_))
    }

    /// A supervisor is among its sandbox's processes, so nothing is taken for granted about its answers.
    pub fn unexpected() -> Self {
        Self::Inside(Cause::Other.because("the sandbox has given an answer that does not fit its call"))
    }
}
