//! What the fleet keeps, and what a cleanup deletes.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::view::{RunSummary, SnapshotView};
use longshore_protocol::{EngineId, RunId, SnapshotId, StepName, WorkerId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to `GET /v1/snapshots`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotList {
    /// The snapshots, sorted by name.
    pub snapshots: Vec<ListedSnapshot>,
}

/// A snapshot in a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListedSnapshot {
    /// The snapshot's name and location.
    #[serde(flatten)]
    pub view: SnapshotView,
    /// The caller's newest run that created or reused the snapshot.
    pub kept_by: Option<KeptSnapshot>,
}

/// The run and step whose files a snapshot holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeptSnapshot {
    /// The run.
    pub run: RunId,
    /// The step; `None` for a copy of the run's image.
    pub step: Option<StepName>,
    /// The Docker Engine that committed the snapshot.
    pub engine: EngineId,
    /// The Docker Engines that fetched the snapshot for the run. These copies might not have appeared in a worker's
    /// heartbeat yet.
    pub copies: BTreeSet<EngineId>,
    /// The size of the snapshot's own layer, if that was reported.
    pub bytes: Option<u64>,
}

/// What a cleanup deletes: the response to `POST /v1/gc`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Garbage {
    /// Runs, with their journal entries, logs and cache records. A fleet lists only the first 10,000 that it deletes.
    pub runs: Vec<RunSummary>,
    /// How many more runs are deleted than `runs` lists.
    #[serde(default)]
    pub more_runs: u64,
    /// The snapshots that are deleted because no remaining run refers to them. Only the first 10,000 are listed.
    pub snapshots: BTreeMap<SnapshotId, KeptSnapshot>,
    /// How many more snapshots are deleted than `snapshots` lists.
    #[serde(default)]
    pub more_snapshots: u64,
    /// How many blobs are deleted.
    pub blobs: u64,
    /// The size of runs and blobs together.
    pub bytes: u64,
    /// Workers whose queues are deleted.
    pub workers: Vec<WorkerId>,
    /// The pinned runs, which are kept regardless of their age.
    pub pinned: Vec<RunSummary>,
}
