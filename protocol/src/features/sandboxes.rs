//! A step without a command of its own, in which a program starts commands for as long as it lives (P34).

use serde::{Deserialize, Serialize};

use crate::event::AttemptId;
use crate::hashes::ImageHash;
use crate::ids::EngineId;
use crate::snapshot::SnapshotId;

/// What makes a step a sandbox. Only the coordinator submits one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// The memory that it counts for on its host: its limit, or less if the operator overcommits.
    pub reserved_bytes: u64,
    /// What it starts from instead of its image, which is below them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<KeptFiles>,
}

/// A snapshot that has outlived the run which made it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptFiles {
    /// Its name.
    pub snapshot: SnapshotId,
    /// The attempt whose files it has.
    pub made_by: AttemptId,
    /// The Engine that had it first.
    pub engine: EngineId,
    /// The image below it, if that is known.
    pub image: Option<ImageHash>,
    /// The size of its layers above that image.
    pub bytes: u64,
}
