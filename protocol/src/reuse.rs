//! Whether a row of a data set ran in a reused container, and if not, why not.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where an attempt's container came from. Most variants say why the container of an earlier row was not reset and
/// reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContainerUse {
    /// The attempt reused its parent step's container, or a container that a sibling had used and that was then reset.
    Reused,
    /// No container with the files that the attempt needs was available.
    NoneWaiting,
    /// The step has `fresh: true`.
    Fresh,
    /// The step cannot share a container, because it has services or devices, or runs its image's entrypoint.
    Unshared,
    /// Reuse is off on this worker, because it runs containers without a supervisor or does not keep containers after a
    /// step.
    Disabled,
    /// The worker cannot give a container a new root, which it needs in order to reset the container.
    NoLayers,
    /// The step's files may be committed as a snapshot, or kept for a child step.
    FilesKept,
    /// The container was not reused, because an earlier row in it was cancelled or had an infrastructure failure.
    Interrupted,
    /// Before 0.5.0: an earlier row changed a file that existed only in its container, so there was no original to restore.
    NoOriginal,
    /// Before 0.5.0: an earlier row changed a file that has several hard links.
    HardLink,
    /// Before 0.5.0: an earlier row made a change that cannot be undone exactly, and that no other variant covers.
    Irreversible,
    /// Before 0.5.0: undoing a row's changes would have taken longer than creating a new container.
    TooMuch,
    /// Before 0.5.0: after many rows, the container had accumulated so many files to check that creating a new container
    /// was faster than resetting it.
    Worn,
    /// An earlier row left behind a TCP connection that was still occupying a port.
    PortHeld,
    /// Cleaning or resetting a container failed.
    ResetFailed,
    /// The worker uses a non-default container runtime, such as gVisor, under which containers are never reset.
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
            Self::NoLayers => "the worker cannot reset containers (see `longshore doctor`)",
            Self::FilesKept => "the step's files are kept as a snapshot or for a child",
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
