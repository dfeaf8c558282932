//! Heartbeats report a worker's current state (P7). Ticks are messages that the coordinator sends to itself, to measure
//! how long a worker has been silent (P8).
//!
//! Both travel through the heartbeat queue. They have no event number and are not resent or journalled.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::capabilities::Capabilities;
use crate::capacity::Capacity;
use crate::event::AttemptRecord;
use crate::ids::{AttemptId, DatasetName, EngineId, Epoch, Incarnation, PoolName, WorkerId};
use crate::inventory::Inventory;
use crate::pull::{ImageKey, PullPolicy};
use crate::secret::PublicKey;
use crate::snapshot::SnapshotId;

/// A message in the heartbeat queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "nearly all of them are heartbeats, and few are in memory at once")]
pub enum HeartbeatMessage {
    /// A worker sends a heartbeat six times per lease period.
    Heartbeat(Heartbeat),
    /// The leading coordinator sends a tick to itself through the heartbeat queue once a second. It measures how long a
    /// worker has been silent by counting the ticks that arrive. So a delay in the queue does not make workers look
    /// dead (P8).
    Tick {
        /// The sender's epoch, which identifies its period as leader. Ticks of an earlier leader do not count.
        epoch: Epoch,
        /// The tick's sequence number, which counts from 1 in each epoch.
        number: u64,
    },
}

/// The current state of one worker. The coordinator renews the worker's lease, and answers with a
/// [`ControlMessage`](crate::control::ControlMessage) if the desired state differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Heartbeat {
    /// The sender.
    pub worker: WorkerId,
    /// Identifies this start of the worker process.
    pub incarnation: Incarnation,
    /// The Docker Engine that the worker uses.
    pub engine: EngineId,
    /// The pool whose queue the worker consumes.
    pub pool: PoolName,
    /// How many steps the worker runs at once.
    pub slots: u32,
    /// How many of the slots are free.
    pub slots_free: u32,
    /// Every attempt of which the worker has a record.
    pub attempts: Vec<AttemptRecord>,
    /// The newest committed snapshots on the worker's Docker Engine, at most [`SNAPSHOTS_MAX`], newest first. Empty
    /// if [`inventory`](Self::inventory) has the changes instead.
    pub snapshots: Vec<SnapshotId>,
    /// Attempts whose containers are kept after their commands, so that a child step can continue in each.
    #[serde(default)]
    pub parked: Vec<AttemptId>,
    /// How many containers the worker has started in advance for sandboxes, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spares: Option<std::num::NonZeroUsize>,
    /// When the heartbeat was sent, by a monotonic clock of the worker. The coordinator returns it in
    /// [`Control::Heard`](crate::control::Control::Heard) (P18).
    #[serde(default)]
    pub stamp_ms: u64,
    /// Attempts that have filled their share of the worker's output buffer. Their commands block on their pipes until
    /// the coordinator has stored more (P15).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub full: Vec<AttemptId>,
    /// The number of the last event sent before this heartbeat. If an attempt is missing from the heartbeat, the
    /// coordinator first waits for all events up to this number, and only then concludes that the worker does not have
    /// the attempt.
    pub last_event: u64,
    /// Free bytes on the Docker Engine's disk, if the worker can see it.
    pub disk_free_bytes: Option<u64>,
    /// The disk is nearly full, so the worker takes no jobs and fetches nothing (P27).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// An operator has drained the worker, so it takes no jobs (P30).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// The coordinator's API refuses the worker's token, so it takes no jobs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub token_refused: bool,
    /// This is the last heartbeat of a process that was told to stop, and has ended all its steps (P8).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub left: bool,
    /// The least recently used snapshots, least recent first, at most [`EVICTABLE_MAX`]. They are listed from when disk
    /// usage passes the high watermark until it falls below the low watermark. The coordinator responds with
    /// [`Control::Evict`](crate::control::Control::Evict) (P27).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evictable: Vec<SnapshotId>,
    /// Whether the worker understands `push`, `fetch`, `resolve` and `evict`. Workers of 0.1.0 do not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transfers: bool,
    /// The worker's public key. It repeats [`Hello::key`](crate::event::Hello::key), because the `hello` may be lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PublicKey>,
    /// The worker's capabilities, repeated in case its `hello` was lost.
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub capabilities: Capabilities,
    /// The worker's capacity, repeated in case its `hello` was lost.
    #[serde(default, skip_serializing_if = "Capacity::is_unknown")]
    pub capacity: Capacity,
    /// The worker's default pull policy. It repeats [`Hello::pull`](crate::event::Hello::pull), because the `hello` may
    /// be lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull: Option<PullPolicy>,
    /// The worker's shared data sets, repeated in case its `hello` was lost.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub datasets: BTreeSet<DatasetName>,
    /// Attempts that are waiting for other attempts to free memory, CPUs or GPUs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs_room: Vec<AttemptId>,
    /// Attempts whose secrets the worker lacks. The coordinator sends or resends the secrets (P29).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needs_secrets: Vec<AttemptId>,
    /// The images that the worker has pulled, built or found on its Engine. At most [`IMAGES_MAX`]. Empty if
    /// [`inventory`](Self::inventory) has the changes instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub images: Vec<ImageKey>,
    /// The version of `snapshots` and `images`, or their changes. Workers before 0.5.0 always send the whole lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<Inventory>,
}

/// The maximum number of images that a heartbeat lists. Each entry has 11 bytes.
pub const IMAGES_MAX: usize = 4_000;

/// The maximum number of snapshots that a heartbeat lists. Each entry has about 100 bytes, so this keeps a heartbeat
/// below 256 KiB.
pub const SNAPSHOTS_MAX: usize = 2_000;

/// The maximum number of snapshots that a heartbeat offers for eviction. It is more than a Docker Engine can remove
/// between two heartbeats.
pub const EVICTABLE_MAX: usize = 256;
