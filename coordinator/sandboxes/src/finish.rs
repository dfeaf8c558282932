//! Ensures that a change to a sandbox or template runs to completion even if the client disconnects.

use longshore_driver::leadership::Term;
use longshore_service::ServiceError;

use crate::error::SandboxError;

/// Runs changes to sandboxes and templates as background tasks, which can live as long as this coordinator remains the
/// leader (its [`Term`]).
pub trait Finish {
    /// Completes `change` even if the caller stops waiting. If this node stops being the leader, the change is dropped,
    /// as in a crash.
    fn finish<T: Send + 'static>(
        self,
        change: impl Future<Output = Result<T, SandboxError>> + Send + 'static,
    ) -> impl Future<Output = Result<T, SandboxError>> + Send;
}

impl Finish for Term {
    async fn finish<T: Send + 'static>(
        self,
        change: impl Future<Output = Result<T, SandboxError>> + Send + 'static,
    ) -> Result<T, SandboxError> {
        let done = self.spawn(change).await.map_err(|panic| ServiceError::Internal(panic.to_string()))?;
        done.ok_or(ServiceError::NotLeading)?
    }
}
