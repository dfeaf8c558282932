//! Wakes a stream when its run may have changed.

use std::time::Duration;

use longshore_protocol::process::watch;
use tokio_util::sync::CancellationToken;

/// How often a standby looks at the store: another process writes it, and wakes nobody here.
const POLL: Duration = Duration::from_secs(1);

/// Waits until something of a run was saved.
pub(super) struct Wake {
    pub(super) saved: watch::Receiver<()>,
    pub(super) leading: watch::Receiver<bool>,
    pub(super) closing: CancellationToken,
}

impl Wake {
    /// `false` when the process ends. The client connects again and continues where it was.
    pub(super) async fn wait(&mut self) -> bool {
        let leading = *self.leading.borrow();
        tokio::select! {
            biased;
            () = self.closing.cancelled() => false,
            saved = self.saved.changed() => saved.is_ok(),
            _ = self.leading.changed() => true,
            () = tokio::time::sleep(POLL), if !leading => true,
        }
    }
}
