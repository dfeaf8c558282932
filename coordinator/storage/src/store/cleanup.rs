//! The types of the index through which a fleet's cleanup finds what it deletes (P27).
//!
//! A run is *recorded* if the index has all blobs and snapshots that the run refers to. A run is recorded some seconds
//! after it is done, and any later change, such as a retry, makes it unrecorded again. A run is *deletable* if it is
//! recorded and not pinned. The references of a deleted run stay in the index until they are *released*.

use std::collections::BTreeSet;

use longshore_core::journal::Millis;
use longshore_core::view::RunSummary;
use longshore_protocol::{BlobHash, RunId, SnapshotId, WorkerId};
use longshore_wire::retention::KeptSnapshot;
use uuid::Uuid;

/// How many references one [`CleanupChange::Released`] removes. The limit keeps the writer's transaction short.
pub const RELEASED_AT_ONCE: u32 = 2000;

/// The run to which the index gives the former layers of a cache record that has changed. It counts as deleted, and
/// no client may submit a run with its id.
pub const FORMER_LAYERS: RunId = RunId(Uuid::nil());

/// A change to the index.
#[derive(Debug)]
pub enum CleanupChange {
    /// Adds references. A run keeps those that it had before, also after a retry.
    References(Vec<NewReference>),
    /// All references of these runs have been added, as of the given change numbers. Each comes with the run's
    /// [size](super::Store::sizes_of_runs).
    Recorded(Vec<(UnrecordedRun, u64)>),
    /// The sizes of [unmeasured](super::Store::unmeasured_blobs) blobs.
    Measured(Vec<(BlobHash, u64)>),
    /// Removes up to [`RELEASED_AT_ONCE`] references of these deleted runs, and forgets the runs that then have none.
    Released(Vec<RunId>),
    /// The queues of these workers are deleted. This does not count for a worker that was still alive after this time.
    QueuesDeleted(Vec<WorkerId>, Millis),
}

/// A blob or a snapshot that a run refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A blob.
    Blob(BlobHash),
    /// A snapshot, with its description in that run.
    Snapshot(SnapshotId, KeptSnapshot),
}

impl Target {
    /// The blob's hash, or the snapshot's name.
    pub fn name(&self) -> &str {
        match self {
            Self::Blob(hash) => hash.as_str(),
            Self::Snapshot(id, _) => id.as_str(),
        }
    }
}

/// A reference that is added to the index.
#[derive(Clone, Debug)]
pub struct NewReference {
    /// The run.
    pub run: RunId,
    /// The run's tenant or, for the run of a fork, its repository's tenant.
    pub tenant: String,
    /// When the run was submitted.
    pub submitted_at_ms: Millis,
    /// What the run refers to.
    pub target: Target,
}

/// A reference of a run that is deleted or expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The run.
    pub run: RunId,
    /// If the target is a layer of one of the run's cache records, the record's key. Otherwise empty.
    pub cache_key: String,
    /// What the run refers to.
    pub target: Target,
    /// Whether the index has no reference to the target that sorts later, and none of a run that stays. So this is true
    /// exactly once for each target that no recorded run needs any more.
    pub is_last: bool,
}

/// A run that is open, or that has changed since it was recorded.
#[derive(Clone, Debug)]
pub struct UnrecordedRun {
    /// The run.
    pub summary: RunSummary,
    /// The number of the summary's change.
    pub change: u64,
}

/// The place of a run in the order of deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Age {
    /// When the run last changed, in milliseconds since the Unix epoch.
    pub ended_at_ms: Millis,
    /// The run.
    pub run: RunId,
}

impl Age {
    /// The place before all runs.
    pub const OLDEST: Self = Self { ended_at_ms: 0, run: RunId(Uuid::nil()) };

    /// The place of a run.
    pub fn of(run: &RunSummary) -> Self {
        Self { ended_at_ms: run.settled_at_ms.or(run.retried_at_ms).unwrap_or(run.submitted_at_ms), run: run.run }
    }

    /// The place after all runs that have ended by this time.
    pub fn up_to(ended_at_ms: Millis) -> Self {
        Self { ended_at_ms, run: RunId(Uuid::max()) }
    }
}

/// Says which deletable runs have expired. By default, none has.
#[derive(Clone, Debug, Default)]
pub struct Expiry {
    /// The runs up to this place have expired.
    pub up_to: Option<Age>,
    /// The runs of sandboxes have expired if they ended by this time.
    pub sandboxes_up_to_ms: Option<Millis>,
    /// The runs to which `sandboxes_up_to_ms` does not apply.
    pub spared: BTreeSet<RunId>,
}

/// Which of the expired runs to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expired {
    /// The runs that have expired by the rule for sandboxes.
    Sandboxes,
    /// The other runs.
    Others,
    /// The other runs, each with the size of the blobs of which it is the newest one to refer to. Runs that are not
    /// deletable and expired sandboxes do not count as referring to a blob.
    OthersWithBlobs,
}

/// A run that has expired.
#[derive(Clone, Debug, PartialEq)]
pub struct ExpiredRun {
    /// The run.
    pub summary: RunSummary,
    /// The run's size.
    pub bytes: u64,
}
