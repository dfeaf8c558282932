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
//! A transfer belongs to no attempt and takes no slot, so its failure fails no step. The coordinator resends a `push`
//! or `fetch` until the worker responds. A worker ignores a repeat of a request that it is still working on.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::hashes::BlobHash;
use crate::snapshot::SnapshotId;

/// Asks a worker to store a snapshot of its Docker Engine where other hosts can fetch it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Push {
    /// The snapshot to push. If this names a base image ([`SnapshotId::of_image`]), the worker pushes its local image
    /// `base` instead, provided that the content is the same.
    pub snapshot: SnapshotId,
    /// The image that the snapshot's files started from, as the user wrote it.
    pub base: String,
    /// Whether the layers of `base` must be pushed too. Most hosts have them, or pull them.
    pub whole: bool,
    /// Whether exchanged layers may stay exchanged layers, which move faster than ordinary ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_exchange: bool,
}

/// Asks a worker to load a pushed snapshot into its Docker Engine. It fetches only the layers that the Engine lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fetch {
    /// The name that the snapshot gets.
    pub snapshot: SnapshotId,
    /// The image that the snapshot's files started from. The worker pulls this image if it lacks layers that were not
    /// pushed.
    pub base: String,
    /// If `base` is an image that Longshore built, these are the base images of that build.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub built_from: Vec<String>,
    /// Where the snapshot was pushed.
    pub from: Location,
}

/// Where a pushed snapshot is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Location {
    /// The snapshot is in the coordinator's blob store.
    Blobs {
        /// The snapshot's OCI manifest.
        manifest: BlobHash,
        /// The blobs that the manifest names: configuration and layers.
        parts: Vec<BlobHash>,
        /// Whether only a worker that exchanges layers can fetch these.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        exchanged: bool,
    },
    /// The snapshot is in an OCI registry.
    Registry {
        /// The image reference, as `host/repository@sha256:…`.
        reference: String,
    },
}

impl Location {
    /// Whether only a worker that exchanges layers can fetch the snapshot from here.
    pub fn is_exchanged(&self) -> bool {
        matches!(self, Self::Blobs { exchanged: true, .. })
    }

    /// The blobs that the pushed snapshot needs in the coordinator's blob store.
    pub fn blobs(&self) -> Vec<BlobHash> {
        match self {
            Self::Blobs { manifest, parts, .. } => parts.iter().chain([manifest]).cloned().collect(),
            Self::Registry { .. } => Vec::new(),
        }
    }
}

/// A worker's response to a [`Push`] or a [`Fetch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Transfer {
    /// The snapshot that was pushed or fetched.
    pub snapshot: SnapshotId,
    /// How the transfer ended.
    pub end: TransferEnd,
    /// The size of the layers that were moved, before compression.
    pub bytes: u64,
    /// How long the transfer took.
    pub took_ms: u64,
    /// Human-readable messages for the errors after which the worker retried.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retried: Vec<String>,
}

/// How a transfer ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum TransferEnd {
    /// Other hosts can fetch the snapshot.
    Pushed {
        /// Where other hosts can fetch the snapshot.
        to: Location,
    },
    /// The sender's Docker Engine has the snapshot.
    Fetched,
    /// The worker gave up.
    Failed {
        /// The kind of failure, which tells the coordinator what it can do next.
        fault: TransferFault,
        /// A human-readable reason for the failure.
        reason: String,
    },
}

/// Why a transfer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferFault {
    /// A push failed because the Docker Engine does not have the snapshot, or its layers are damaged.
    NotHere,
    /// A push failed for any other reason, such as a full disk or a registry that refused it.
    CannotPush,
    /// A fetch failed because the Docker Engine lacks layers that were not pushed, and no registry provided them.
    BaseMissing,
    /// A fetch failed because a blob is missing or damaged.
    BlobLost,
    /// A fetch failed for any other reason.
    CannotFetch,
}
