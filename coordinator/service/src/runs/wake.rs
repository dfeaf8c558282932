//! Wakes a stream when its run may have changed.

use std::time::Duration;

use longshore_protocol::RunId;
use longshore_protocol::process::watch;
use longshore_storage::history::History;
use tokio_util::sync::CancellationToken;

/// How often a store is looked at that another process writes: that wakes nobody here.
const POLL: Duration = Duration::from_secs(1);

/// Waits until something of a run was saved.
pub struct Wake {
    pub saved: watch::Receiver<()>,
    /// For a run that another process of the machine writes.
    pub other: Option<OtherProcess>,
    pub leading: watch::Receiver<bool>,
    pub closing: CancellationToken,
}

pub struct OtherProcess {
    pub history: History,
    pub run: RunId,
    pub(super) has_ended: bool,
}

impl Wake {
    /// `false` when this process ends, or the one that writes the run. The client connects again and continues where it was.
    pub async fn wait(&mut self) -> bool {
        if let Some(other) = &mut self.other
            && !other.history.is_attended(other.run)
        {
            // One more look, at what it wrote last.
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
