//! One term of this coordinator as the leader. Each reads all records anew, so no change of one may reach into the next.

use longshore_protocol::process::spawn;
use tokio_util::sync::CancellationToken;

use super::SandboxError;
use crate::api::ApiError;

#[derive(Clone, Default)]
pub(crate) struct Term(CancellationToken);

impl Term {
    /// Goes on with a change although whoever has asked for it leaves. The term's end drops it, as a crash would.
    pub(crate) async fn finish<T: Send + 'static>(
        self,
        change: impl Future<Output = Result<T, SandboxError>> + Send + 'static,
    ) -> Result<T, SandboxError> {
        let done = spawn(self.within(change)).await.map_err(|panic| ApiError::Internal(panic.to_string()))?;
        done.ok_or(ApiError::NotLeading)?
    }

    /// Likewise, if nobody waits for it.
    pub(super) fn in_background(self, work: impl Future<Output = ()> + Send + 'static) {
        spawn(self.within(work));
    }

    /// `None` if the term ends first.
    pub(super) async fn within<T>(self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.0.cancelled() => None,
            done = Box::pin(work) => Some(done),
        }
    }

    pub(super) fn end(&self) {
        self.0.cancel();
    }
}
