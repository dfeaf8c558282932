//! Why a runner could not do its work.

use longshore_repositories::forges::ForgeError;
use longshore_sandboxes::SandboxError;
use longshore_service::ServiceError;
use longshore_storage::store::StoreError;

pub(crate) type Result<T> = std::result::Result<T, RunnerError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RunnerError {
    #[error(transparent)]
    Forge(#[from] ForgeError),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
    #[error(transparent)]
    Service(#[from] ServiceError),
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A message for the operator.
    #[error("{0}")]
    Unusable(String),
}

impl RunnerError {
    /// Whether the same request is likely to succeed when the Git host, a worker or the store is back.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::Forge(error) => matches!(
                error,
                ForgeError::Unavailable(_) | ForgeError::Failed(_) | ForgeError::Limited(_) | ForgeError::Moved
            ),
            Self::Service(error) | Self::Sandbox(SandboxError::Service(error)) => error.is_temporary(),
            Self::Sandbox(error) => matches!(error, SandboxError::Unreachable(..)),
            Self::Store(_) => true,
            Self::Unusable(_) => false,
        }
    }
}
