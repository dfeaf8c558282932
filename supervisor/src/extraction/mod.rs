//! The files that a step hands out: a [`Pattern`] says which, and a [`Packer`] writes them as a tar.
//!
//! The supervisor walks the container's files itself. Without one, the worker reads them from the Engine. Both get the
//! same files.

mod packer;
mod pattern;

use serde::{Deserialize, Serialize};

pub use packer::{FileInfo, PackError, Packer};
pub use pattern::Pattern;

/// What to pack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extract {
    /// Where relative patterns begin. `None`: in `/`.
    pub workdir: Option<String>,
    /// Each is a [`Pattern`].
    pub patterns: Vec<String>,
    /// The largest tar.
    pub bytes_max: u64,
    /// Whether entries have their owners and modification times. Older supervisors write 0 for both.
    #[serde(default)]
    pub with_metadata: bool,
}

/// What was packed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Extracted {
    /// The tar is whole.
    Packed {
        /// How many files and links it has.
        files: u64,
        /// The patterns that matched nothing.
        missing: Vec<String>,
    },
    /// The tar would be too large with this file, and is of no use.
    TooLarge(String),
    /// A file cannot be read, and the tar is of no use. For people.
    Unreadable(String),
}
