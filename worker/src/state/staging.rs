//! Coordinates the creation of staged snapshots (P36), which are images or cached snapshots with sources already
//! unpacked into them. Only one attempt at a time creates a given snapshot, and failures are remembered.

use std::collections::VecDeque;

use longshore_engine::locks::{Locked, Locks};
use longshore_protocol::SnapshotId;
use parking_lot::Mutex;

/// How many failures to create a staged snapshot (one with sources already unpacked) are remembered. A worker's open
/// runs need fewer staged snapshots than this, and forgetting a failure only costs one more try.
const FAILURES_MAX: usize = 256;

#[derive(Default)]
pub(crate) struct Staging {
    making: Locks<SnapshotId>,
    /// The snapshots that could not be made, newest first.
    failed: Mutex<VecDeque<SnapshotId>>,
}

impl Staging {
    pub(crate) async fn lock(&self, id: &SnapshotId) -> Locked<'_, SnapshotId> {
        self.making.lock(vec![id.clone()]).await
    }

    pub(crate) fn note_failure(&self, id: SnapshotId) {
        let mut failed = self.failed.lock();
        failed.push_front(id);
        failed.truncate(FAILURES_MAX);
    }

    pub(crate) fn has_failed(&self, id: &SnapshotId) -> bool {
        self.failed.lock().contains(id)
    }
}
