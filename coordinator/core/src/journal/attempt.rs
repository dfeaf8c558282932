//! What journal entries say about an attempt: where it starts, how it ends, and what follows.

use longshore_protocol::event::AttemptResult;
use longshore_protocol::job::Base;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, ExecutionId, SnapshotId, WorkerId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which workers could have had a step's cached files when it was dispatched: explains a cache miss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheLook {
    /// Live workers of the step's pool.
    pub asked: u32,
    /// The first of them by id, so that people recognise the fleet.
    pub named: Vec<WorkerId>,
    /// Those that had not reported their snapshots yet.
    #[serde(default)]
    pub silent: u32,
    /// Those that had the files, first ones only.
    pub has: Vec<WorkerId>,
}

/// The files that an attempt starts from: a job's [`Base`] without what only its worker needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum JournaledBase {
    /// An image.
    Image {
        /// As the user wrote it.
        reference: String,
    },
    /// Its parent's files.
    Parent {
        /// The parent, or its rebuild.
        execution: ExecutionId,
        /// The attempt that wrote them.
        attempt: Attempt,
        /// Their snapshot, if they were committed.
        snapshot: Option<SnapshotId>,
    },
    /// Its parent's files, in journals from before containers were parked. Read, never written.
    Snapshot {
        /// The parent's snapshot.
        id: SnapshotId,
    },
}

impl From<&Base> for JournaledBase {
    fn from(base: &Base) -> Self {
        match base.clone() {
            Base::Image { reference, pinned: _ } => Self::Image { reference },
            Base::Parent { execution, attempt, snapshot, image: _ } => Self::Parent { execution, attempt, snapshot },
        }
    }
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "nearly every end is `Finished`, so a box would save nothing")]
pub enum End {
    /// Its owner reported this; or the coordinator itself, of an attempt that no worker could run.
    Finished(AttemptResult),
    /// Its owner was lost, or lost the attempt.
    Lost {
        /// For people.
        reason: String,
    },
    /// Its job reached no worker (P6), or the step that it followed gave no result (P26): charged to nobody.
    Gone {
        /// For people.
        reason: String,
    },
    /// No worker claimed it within its `queue_timeout`.
    Expired {
        /// For people, with a hint.
        reason: String,
    },
    /// It was cancelled before a worker claimed it, or while it followed another step.
    Withdrawn,
}

/// Why a step gets another attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RetryCause {
    /// The fleet failed: charged to the fleet's retries.
    Infra,
    /// The job reached no worker: charged to nobody (P6).
    Gone,
    /// The step failed: charged to the user's `retry` rule.
    User,
    /// Its parent's files were not where it was sent: charged to nobody (P20).
    Lineage,
    /// Its worker shut down: charged to nobody.
    HandedBack,
    /// It is exclusive, and no `go` came in time, so it never began: charged to nobody (P18).
    GoVoid,
    /// A registry refused a pull with status 429: charged to nobody (P24).
    RateLimited,
}

/// What is missing at a log's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum LogGap {
    /// Nothing.
    None,
    /// This many bytes of each stream, by the length that `finished` reported.
    Bytes {
        /// Of each stream.
        missing: Offsets,
    },
    /// Unknown: the worker was lost before it reported `finished`.
    EndUnknown,
}
