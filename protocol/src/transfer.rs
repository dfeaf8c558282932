//! Transfers: how a snapshot gets from one host to another (P23).
//!
//! ```text
//! holder                 coordinator                 idle host
//!   │ ◀───── push ───────────│                           │
//!   │ ────── pushed ────────▶│ ───────── fetch ────────▶ │
//!   │                        │ ◀──────── fetched ─────── │
//!   │                        │ ───────── jobs ─────────▶ │
//! ```
//!
//! A transfer belongs to no attempt and takes no slot, so its failure fails no step. The coordinator repeats an order
//! until it is answered. A worker ignores an order that it is still working on.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::BlobHash;
use crate::snapshot::SnapshotId;

/// Asks a worker to store a snapshot of its Engine where other hosts can fetch it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Push {
    /// Which one. For [`SnapshotId::of_image`], `base` stands in if it has that content.
    pub snapshot: SnapshotId,
    /// The image that its files started from, as the user wrote it.
    pub base: String,
    /// Whether the layers of `base` are needed too. Most hosts have them, or pull them.
    pub whole: bool,
}

/// Asks a worker to load a pushed snapshot into its Engine. It fetches only the layers that the Engine lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fetch {
    /// The name that it gets.
    pub snapshot: SnapshotId,
    /// The image that its files started from. The worker pulls it if layers are missing that were not pushed.
    pub base: String,
    /// If that image was built: the images that it was built from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub built_from: Vec<String>,
    /// Where it was pushed.
    pub from: Location,
}

/// Where a pushed snapshot is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Location {
    /// In the coordinator's blob store.
    Blobs {
        /// Its OCI manifest.
        manifest: BlobHash,
        /// The blobs that the manifest names: configuration and layers.
        parts: Vec<BlobHash>,
    },
    /// In an OCI registry.
    Registry {
        /// `host/repository@sha256:…`
        reference: String,
    },
}

impl Location {
    /// What it needs of the coordinator's blob store.
    pub fn blobs(&self) -> Vec<BlobHash> {
        match self {
            Self::Blobs { manifest, parts } => parts.iter().chain([manifest]).cloned().collect(),
            Self::Registry { .. } => Vec::new(),
        }
    }
}

/// A worker's answer to a [`Push`] or a [`Fetch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Transfer {
    /// Which snapshot.
    pub snapshot: SnapshotId,
    /// How it ended.
    pub end: TransferEnd,
    /// The size of the layers that were moved, before compression.
    pub bytes: u64,
    /// How long it took.
    pub took_ms: u64,
    /// For people: the errors after which the worker tried again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retried: Vec<String>,
}

/// How a transfer ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum TransferEnd {
    /// Other hosts can fetch the snapshot.
    Pushed {
        /// From here.
        to: Location,
    },
    /// The sender's Engine has the snapshot.
    Fetched,
    /// The worker gave up.
    Failed {
        /// What the coordinator can do about it.
        fault: TransferFault,
        /// For people.
        reason: String,
    },
}

/// Why a transfer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferFault {
    /// Push: the Engine does not have the snapshot, or its layers are damaged.
    NotHere,
    /// Push: anything else, such as a full disk or a registry that refuses.
    CannotPush,
    /// Fetch: the Engine lacks layers that were not pushed, and no registry gave them.
    BaseMissing,
    /// Fetch: a blob is missing or damaged.
    BlobLost,
    /// Fetch: anything else.
    CannotFetch,
}
