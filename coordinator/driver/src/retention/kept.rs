//! Describes the stored data that one run refers to. A cleanup must not delete this data while the run exists.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::view::RunSummary;
use longshore_protocol::{BlobHash, SnapshotId};
use longshore_storage::store::cleanup::Age;
use longshore_wire::retention::KeptSnapshot;

/// A stored run, as the cleanup sees it. The blobs and snapshots that it refers to are recorded separately, in
/// [`References`](crate::retention::references::References).
#[derive(Clone, Debug, PartialEq)]
pub struct KeptRun {
    /// The run's summary at the time of reading.
    pub summary: RunSummary,
    /// The size of the run's journal entries, views and logs.
    pub bytes: u64,
    /// The keys of the run's cache directories.
    pub cache_keys: BTreeSet<String>,
    /// The references of the images that the run builds.
    pub built_images: BTreeSet<String>,
    pub(super) reading: Reading,
}

/// The blobs and snapshots that some journal entries of a run refer to.
#[derive(Debug, Default)]
pub struct Named {
    /// The hashes of the blobs that hold sources, build contexts, data rows and outputs.
    pub blobs: BTreeSet<BlobHash>,
    /// The snapshots that the run made or reused, and did not remove.
    pub snapshots: BTreeMap<SnapshotId, KeptSnapshot>,
}

/// Identifies one read of a run's journal. A run that is read again gets a new number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reading(pub(super) i64);

impl KeptRun {
    /// When the run last changed, in milliseconds since the Unix epoch.
    pub(super) fn changed_at_ms(&self) -> u64 {
        Age::of(&self.summary).ended_at_ms
    }
}
