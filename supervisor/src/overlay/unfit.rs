//! The reasons why a container's files cannot be reset to those of the parent step for reuse.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// Why a container cannot be reset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{because}")]
pub struct Unfit {
    /// The category, for statistics.
    pub obstacle: Obstacle,
    /// The human-readable reason.
    pub because: String,
}

/// The categories of reasons why a container cannot be reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// A step changed a file or directory that existed only in the upper directory, so there is no original to restore
    /// it from.
    NoOriginal,
    /// A file with several hard links was changed. A restored copy would have only one link.
    HardLink,
    /// A change of another kind that cannot be undone exactly.
    Irreversible,
    /// Undoing the changes would take longer than creating a container.
    TooMuch,
    /// Earlier steps have left so much in the upper directory that creating a new container is cheaper than further
    /// resets.
    Worn,
    /// The layers could not be read.
    Unreadable,
}

impl Obstacle {
    pub(super) fn because(self, because: &str) -> Unfit {
        Unfit { obstacle: self, because: because.to_owned() }
    }

    /// Builds an error about one file. `path` is relative to the container's root.
    pub(super) fn at(self, path: &Path, what: &str) -> Unfit {
        self.because(&format!("/{} {what}", path.display()))
    }
}

impl From<io::Error> for Unfit {
    fn from(error: io::Error) -> Self {
        Obstacle::Unreadable.because(&error.to_string())
    }
}
