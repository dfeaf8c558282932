//! Whether a row of a data set ran in a reused container, and if not, why not.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where an attempt's container came from. Most variants say why the container of an earlier row was not reset and
/// reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContainerUse {
    /// The attempt ran in its parent's container, or in one that was reset after a sibling.
    Reused,
    /// No container with the files that the attempt needs was available.
    NoneWaiting,
    /// The step has `fresh: true`.
    Fresh,
    /// The step has services or devices, or runs its image's entrypoint.
    Unshared,
    /// The worker has no supervisors, or keeps no containers.
    Disabled,
    /// The worker cannot read the layers of its containers.
    NoLayers,
    /// An earlier row's files are committed, or are kept for a child step.
    FilesKept,
    /// An earlier row was cancelled or ended as `infra`.
    Interrupted,
    /// An earlier row changed a file that existed only in its container, so there was no original to restore.
    NoOriginal,
    /// An earlier row changed a file that has several hard links.
    HardLink,
    /// An earlier row made another change that cannot be undone exactly.
    Irreversible,
    /// Undoing a row's changes would have taken longer than creating a new container.
    TooMuch,
    /// After many rows, a reset had so much to compare that creating a new container was faster.
    Worn,
    /// An earlier row left a TCP connection that held its port.
    PortHeld,
    /// Cleaning or resetting a container failed.
    ResetFailed,
    /// The worker runs steps under a different container runtime.
    Runtime,
    /// A reason that was added in a later version.
    #[serde(other)]
    Unknown,
}

impl ContainerUse {
    /// A human-readable reason why the container was new. `None` if it was reused.
    pub fn why_new(self) -> Option<&'static str> {
        Some(match self {
            Self::Reused => return None,
            Self::NoneWaiting => "no container with the same files was waiting",
            Self::Fresh => "the step has `fresh: true`",
            Self::Unshared => "the step has `services`, `gpus` or `entrypoint: true`",
            Self::Disabled => "the worker has no supervisor, or `--parked 0`",
            Self::NoLayers => "the worker cannot read the Engine's layers (see `longshore doctor`)",
            Self::FilesKept => "a row's files were kept as a snapshot or for a child",
            Self::Interrupted => "an earlier row was cancelled or ended as `infra`",
            Self::NoOriginal => "an earlier row changed the parent's files in the parent's own container",
            Self::HardLink => "an earlier row changed a file that has hard links",
            Self::Irreversible => "an earlier row made a change that cannot be undone exactly",
            Self::TooMuch => "undoing an earlier row's changes would have taken longer",
            Self::Worn => "earlier steps had left too many files to compare",
            Self::PortHeld => "a TCP connection of an earlier row still held its port",
            Self::ResetFailed => "the container could not be cleaned or reset (see the worker's debug log)",
            Self::Runtime => "the worker has `--runtime`",
            Self::Unknown => "a reason that this version does not know",
        })
    }
}
