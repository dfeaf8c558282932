//! A step's output files: a [`Pattern`] selects them, and a [`Packer`] writes them as a tar.
//!
//! The supervisor walks the container's files itself. Without a supervisor, the worker reads them from the Engine. Both
//! get the same files.

mod packer;
mod pattern;

use serde::{Deserialize, Serialize};

pub use packer::{FileInfo, PackError, Packer};
pub use pattern::Pattern;

/// What to pack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extract {
    /// The directory that relative patterns start from. `None` means `/`.
    pub workdir: Option<String>,
    /// The files to pack. Each string is parsed as a [`Pattern`].
    pub patterns: Vec<String>,
    /// The maximum size of the tar.
    pub bytes_max: u64,
    /// Whether entries have their owners and modification times. Older supervisors write 0 for both.
    #[serde(default)]
    pub with_metadata: bool,
}

/// What was packed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Extracted {
    /// The tar is complete.
    Packed {
        /// How many files and links the tar contains.
        files: u64,
        /// The patterns that matched nothing.
        missing: Vec<String>,
    },
    /// Adding the named file would exceed the size limit. The incomplete tar must be discarded.
    TooLarge(String),
    /// A file cannot be read, and the tar is of no use. The string is a human-readable reason.
    Unreadable(String),
}
