//! Wakes a stream when its run may have changed.

use std::time::Duration;

use longshore_protocol::process::watch;
use tokio_util::sync::CancellationToken;

/// How often a store is looked at that another process writes: that wakes nobody here.
const POLL: Duration = Duration::from_secs(1);

/// Waits until something of a run was saved.
pub(super) struct Wake {
    pub(super) saved: watch::Receiver<()>,
    /// Whether the run is in this coordinator's store.
    pub(super) is_own: bool,
    pub(super) leading: watch::Receiver<bool>,
    pub(super) closing: CancellationToken,
}

impl Wake {
    /// `false` when the process ends. The client connects again and continues where it was.
    pub(super) async fn wait(&mut self) -> bool {
        let writes = self.is_own && *self.leading.borrow();
        tokio::select! {
            biased;
            () = self.closing.cancelled() => false,
            saved = self.saved.changed() => saved.is_ok(),
            _ = self.leading.changed() => true,
            () = tokio::time::sleep(POLL), if !writes => true,
        }
    }
}
