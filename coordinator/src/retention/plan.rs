//! Decides what is deleted. Pure: lists in, lists out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use longshore_core::view::RunSummary;
use longshore_protocol::{BlobHash, RunId, SnapshotId, WorkerId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::kept::{KeptRun, KeptSnapshot};
use crate::blobs::Listed;

/// Longer than any upload takes until its run is submitted, and than most repairs of a host.
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// How long things are kept. The default deletes no run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// A run, after it has settled.
    pub keep_ms: Option<u64>,
    /// The newest runs that fit into so many bytes, with their logs and blobs. Protected runs do not count.
    pub keep_bytes: Option<u64>,
    /// Whether their snapshots count too. For local runs, where no disk marks remove snapshots.
    pub count_snapshots: bool,
    /// A blob that nothing refers to, after its last upload.
    pub uploads_ms: u64,
    /// The queues of a worker, after its lease has ended.
    pub queues_ms: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Self { keep_ms: None, keep_bytes: None, count_snapshots: false, uploads_ms: DAY_MS, queues_ms: DAY_MS }
    }
}

/// What a cleanup deletes: the answer to `POST /v1/gc`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Garbage {
    /// Runs, with their journal entries, logs and cache records.
    pub runs: Vec<RunSummary>,
    /// Snapshots that only those runs kept.
    pub snapshots: BTreeMap<SnapshotId, KeptSnapshot>,
    /// How many blobs. Their names are not shown: whoever knows one can read it.
    pub blobs: u64,
    /// The size of runs and blobs together.
    pub bytes: u64,
    /// Workers whose queues go.
    pub workers: Vec<WorkerId>,
    /// Runs that stay whatever their age.
    pub pinned: Vec<RunSummary>,
}

impl Retention {
    /// The runs that are too old or do not fit, oldest first. The newest one fits whatever its size.
    pub fn expired(
        &self,
        runs: &[KeptRun],
        is_protected: impl Fn(&RunSummary) -> bool,
        blobs: &BTreeMap<BlobHash, Listed>,
        now_ms: u64,
    ) -> Vec<RunId> {
        let mut runs: Vec<&KeptRun> = runs.iter().filter(|run| !is_protected(&run.summary)).collect();
        runs.sort_by_key(|run| Reverse((run.changed_at_ms(), run.summary.run)));
        let (mut bytes, mut expired) = (0, Vec::new());
        let (mut counted_blobs, mut counted_snapshots) = (BTreeSet::new(), BTreeSet::new());
        for (newer, run) in runs.into_iter().enumerate() {
            let own = run.blobs.iter().filter(|blob| counted_blobs.insert(*blob)).filter_map(|blob| blobs.get(blob));
            bytes += run.bytes + own.map(|blob| blob.bytes).sum::<u64>();
            if self.count_snapshots {
                // The ephemeral snapshots of a killed run were removed without an entry in its journal.
                let exists = |id: &SnapshotId| run.summary.outcome.is_some() || id.is_cached();
                let own = run.snapshots.iter().filter(|(id, _)| exists(id) && counted_snapshots.insert(*id));
                bytes += own.filter_map(|(_, snapshot)| snapshot.bytes).sum::<u64>();
            }
            let is_old = self.keep_ms.is_some_and(|keep| run.changed_at_ms().saturating_add(keep) <= now_ms);
            if is_old || (newer > 0 && self.keep_bytes.is_some_and(|keep| bytes > keep)) {
                expired.push(run.summary.run);
            }
        }
        expired.reverse();
        expired
    }

    /// Blobs that were uploaded after this moment stay.
    pub fn uploaded_before(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.uploads_ms)
    }
}

impl Garbage {
    /// What goes with the `deleted` ones of these runs, and the names of the blobs among it.
    pub fn of(
        runs: &[KeptRun],
        deleted: &BTreeSet<RunId>,
        mut blobs: BTreeMap<BlobHash, Listed>,
        uploaded_before: u64,
    ) -> (Self, Vec<BlobHash>) {
        let (gone, staying): (Vec<_>, Vec<_>) = runs.iter().partition(|run| deleted.contains(&run.summary.run));
        let mut snapshots: BTreeMap<_, _> = gone.iter().flat_map(|run| run.snapshots.clone()).collect();
        for snapshot in staying.iter().flat_map(|run| run.snapshots.keys()) {
            snapshots.remove(snapshot);
        }
        for blob in staying.iter().flat_map(|run| &run.blobs) {
            blobs.remove(blob);
        }
        blobs.retain(|_, blob| blob.uploaded_at_ms <= uploaded_before);
        let bytes = gone.iter().map(|run| run.bytes).chain(blobs.values().map(|blob| blob.bytes)).sum();
        let runs = gone.iter().map(|run| run.summary.clone()).collect();
        (Self { runs, snapshots, blobs: blobs.len() as u64, bytes, ..Self::default() }, blobs.into_keys().collect())
    }
}
