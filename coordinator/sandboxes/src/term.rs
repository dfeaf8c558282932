//! One term of this coordinator as the leader. Each reads all records anew, so no change of one may reach into the next.

use longshore_protocol::process::spawn;
use longshore_service::ServiceError;
use tokio_util::sync::CancellationToken;

use crate::SandboxError;

#[derive(Clone, Default)]
pub struct Term(CancellationToken);

impl Term {
    /// Goes on with a change although whoever has asked for it leaves. The term's end drops it, as a crash would.
    pub async fn finish<T: Send + 'static>(
        self,
        change: impl Future<Output = Result<T, SandboxError>> + Send + 'static,
    ) -> Result<T, SandboxError> {
        let done = spawn(self.within(change)).await.map_err(|panic| ServiceError::Internal(panic.to_string()))?;
        done.ok_or(ServiceError::NotLeading)?
    }

    /// Likewise, if nobody waits for it.
    pub(crate) fn in_background(self, work: impl Future<Output = ()> + Send + 'static) {
        spawn(self.within(work));
    }

    /// `None` if the term ends first.
    pub(crate) async fn within<T>(self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.0.cancelled() => None,
            done = Box::pin(work) => Some(done),
        }
    }

    pub(crate) fn end(&self) {
        self.0.cancel();
    }
}
