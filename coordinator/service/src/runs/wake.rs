//! Wakes a stream when its run may have changed.

use std::time::Duration;

use longshore_driver::feed::Feed;
use longshore_protocol::process::watch;
use longshore_protocol::{ExecutionId, RunId};
use longshore_storage::history::History;
use tokio_util::sync::CancellationToken;

/// How often to poll a store that another process writes, since that process cannot notify this one.
const POLL: Duration = Duration::from_secs(1);

/// A subscription to the changes of one run.
pub struct Wake {
    pub(super) saved: watch::Receiver<()>,
    /// Set if another process on this machine writes the run.
    pub(super) other: Option<OtherProcess>,
    pub(super) leading: watch::Receiver<bool>,
    pub(super) closing: CancellationToken,
}

pub(super) struct OtherProcess {
    pub(super) history: History,
    pub(super) run: RunId,
    pub(super) has_ended: bool,
}

impl Wake {
    /// From now on, ignores the changes that do not concern one execution's logs. Call this before reading those logs.
    pub fn narrow_to_log(&mut self, feed: &Feed, execution: ExecutionId) {
        self.saved = feed.subscribe_log(execution);
    }

    /// Waits until the run may have changed. Returns `false` when this process, or the process that executes the run,
    /// exits. The client then reconnects and resumes.
    pub async fn wait(&mut self) -> bool {
        if let Some(other) = &mut self.other
            && !other.history.is_attended(other.run)
        {
            // Let the caller read once more, to get the last changes that the other process wrote.
            return !std::mem::replace(&mut other.has_ended, true);
        }
        let writes = self.other.is_none() && *self.leading.borrow();
        tokio::select! {
            biased;
            () = self.closing.cancelled() => false,
            saved = self.saved.changed() => saved.is_ok(),
            _ = self.leading.changed() => true,
            () = tokio::time::sleep(POLL), if !writes => true,
        }
    }
}
