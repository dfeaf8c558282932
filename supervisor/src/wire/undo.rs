//! What a supervisor must undo, so that a container has the files of the parent step again
//! (`docs/internals/decisions/siblings.md`).

use serde::{Deserialize, Serialize};

/// The name of the file that holds the concatenated contents of all files in [`Undo::restored`]. It is in the directory
/// of the worker's socket. The contents are passed in a file because they would not fit into a frame, and would count
/// towards the container's memory limit if the supervisor buffered them.
pub const ORIGINALS_FILE: &str = "originals";

/// The file operations of [`Clean::undo`](super::Clean::undo), which are applied in the order of the fields. Paths are
/// relative to `/`, so the empty path means `/` itself. Paths are stored as bytes, because names need not be UTF-8. No
/// link is followed. Applying an undo is idempotent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    /// The paths that the step added, which are removed recursively.
    pub added: Vec<Vec<u8>>,
    /// The files and directories to restore. Each directory precedes its entries. Supervisors up to 0.2.0 ignore this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restored: Vec<(Vec<u8>, Original)>,
    /// Directories, and the modification times that they get.
    pub times: Vec<(Vec<u8>, FileTime)>,
}

impl Undo {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.restored.is_empty() && self.times.is_empty()
    }

    /// The total size of the file contents to restore, which is the size of [`ORIGINALS_FILE`].
    pub fn content_bytes(&self) -> u64 {
        self.restored.iter().map(|(_, original)| original.bytes).sum()
    }
}

/// The state to which a file or directory is restored, which is how the parent step left it. Restoring an existing
/// directory keeps its entries. Anything else is deleted and recreated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    /// The file's type and permissions, as in `st_mode`: a directory, a regular file, a symbolic link or a named pipe.
    pub mode: u32,
    /// The file's user and group.
    pub owner: (u32, u32),
    /// All of the file's extended attributes, in the order of their names.
    pub attributes: Vec<(Vec<u8>, Vec<u8>)>,
    /// The length of a regular file, and 0 for any other.
    pub bytes: u64,
    /// Where a link leads.
    pub target: Vec<u8>,
    /// The modification time. A directory instead gets its time from [`Undo::times`], after its entries are restored.
    pub modified: FileTime,
}

impl Original {
    /// The file's type.
    pub fn kind(&self) -> rustix::fs::FileType {
        rustix::fs::FileType::from_raw_mode(self.mode)
    }
}

/// A file timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileTime {
    /// Seconds since the Unix epoch.
    pub secs: i64,
    /// Nanoseconds within the second.
    pub nanos: i64,
}

impl FileTime {
    /// When a file's content was last modified. Programs can set this time.
    pub fn modified(about: &impl std::os::unix::fs::MetadataExt) -> Self {
        Self { secs: about.mtime(), nanos: about.mtime_nsec() }
    }

    /// When a file's content or metadata was last changed. Only the kernel sets this time.
    pub fn changed(about: &impl std::os::unix::fs::MetadataExt) -> Self {
        Self { secs: about.ctime(), nanos: about.ctime_nsec() }
    }
}
