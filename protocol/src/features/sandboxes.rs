//! A sandbox is a step without a command of its own. A program starts commands in it for as long as the sandbox lives
//! (P34).

use serde::{Deserialize, Serialize};

use crate::event::AttemptId;
use crate::hashes::ImageHash;
use crate::ids::EngineId;
use crate::snapshot::SnapshotId;

/// The settings that make a step a sandbox. Only the coordinator submits such steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// The memory that is reserved for the sandbox on its host: its limit, or less if the operator overcommits.
    pub reserved_bytes: u64,
    /// The snapshot that the sandbox starts from instead of its image. The snapshot is layered on top of that image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<KeptFiles>,
}

/// A snapshot that has outlived the run which made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptFiles {
    /// The snapshot's name.
    pub snapshot: SnapshotId,
    /// The attempt whose files the snapshot has.
    pub made_by: AttemptId,
    /// The Docker Engine that had the snapshot first.
    pub engine: EngineId,
    /// The snapshot's base image, if known.
    pub image: Option<ImageHash>,
    /// The size of the snapshot's layers above its base image.
    pub bytes: u64,
}
