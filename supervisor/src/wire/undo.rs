//! What a supervisor must undo, so that a container has its parent's files again (`docs/internals/decisions/siblings.md`).

use serde::{Deserialize, Serialize};

/// [`Clean::undo`](super::Clean::undo). Paths are relative to the root, and bytes because names need not be UTF-8. No
/// link is followed. Doing it twice is harmless.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    /// What to remove, with everything below it.
    pub added: Vec<Vec<u8>>,
    /// Directories, and the modification times that they get afterwards. The root's path is empty.
    pub times: Vec<(Vec<u8>, FileTime)>,
}

impl Undo {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.times.is_empty()
    }
}

/// A time of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileTime {
    /// Since the Unix epoch.
    pub secs: i64,
    /// Within that second.
    pub nanos: i64,
}

impl FileTime {
    /// When a file's content was last modified. Programs can set this time.
    pub fn modified(about: &impl std::os::unix::fs::MetadataExt) -> Self {
        Self { secs: about.mtime(), nanos: about.mtime_nsec() }
    }

    /// When anything of a file was last changed. Only the kernel sets this time.
    pub fn changed(about: &impl std::os::unix::fs::MetadataExt) -> Self {
        Self { secs: about.ctime(), nanos: about.ctime_nsec() }
    }
}
