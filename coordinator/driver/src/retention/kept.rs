//! What one run keeps on disks.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::view::RunSummary;
use longshore_protocol::{BlobHash, SnapshotId};
use longshore_wire::retention::KeptSnapshot;

/// A stored run. Its blobs and snapshots are among the [`References`](crate::retention::references::References).
#[derive(Clone, Debug, PartialEq)]
pub struct KeptRun {
    /// The run as it was when this was read.
    pub summary: RunSummary,
    /// The size of its journal entries, views and logs.
    pub bytes: u64,
    /// The keys of its cache directories.
    pub cache_keys: BTreeSet<String>,
    /// The references of the images that it builds.
    pub built_images: BTreeSet<String>,
    pub(super) reading: Reading,
}

/// What some entries of a run name.
#[derive(Debug, Default)]
pub struct Named {
    /// Sources, build contexts, rows and outputs.
    pub blobs: BTreeSet<BlobHash>,
    /// The snapshots that it made or reused, and did not remove.
    pub snapshots: BTreeMap<SnapshotId, KeptSnapshot>,
}

/// One reading of a run's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reading(pub(super) i64);

impl KeptRun {
    /// When something last happened to it, in milliseconds since the Unix epoch.
    pub fn changed_at_ms(&self) -> u64 {
        self.summary.settled_at_ms.or(self.summary.retried_at_ms).unwrap_or(self.summary.submitted_at_ms)
    }
}
