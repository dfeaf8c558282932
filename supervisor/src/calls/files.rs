//! Calls that work on a sandbox's files. They usually run with root's rights, but the files that they create belong to
//! the user named in the call.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A path, and the user for whom it is resolved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The user. `None` means the sandbox's default user.
    pub user: Option<String>,
    /// The path. It can be absolute, begin with `~`, or be relative to the sandbox's working directory.
    pub path: String,
}

/// The file operation to perform on the path in a [`Place`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileAction {
    /// Reads the path's metadata. The reply is an [`Entry`].
    Stat,
    /// Lists the entries under a directory, sorted by name. Each directory precedes its contents.
    List {
        /// How many levels to list. 1 lists only the directory's direct entries.
        depth: u32,
    },
    /// Creates a directory and its missing parents. The reply is the directory's entry.
    MakeDir,
    /// Moves a file or directory, and creates the missing parents of the new path. The reply is the new entry.
    Move {
        /// The new path, in the same form as [`Place::path`].
        to: String,
    },
    /// Removes the path recursively. The path need not exist.
    Remove,
    /// Reads a regular file.
    Read,
    /// Reads a path as a tar. A link is packed as a link.
    Pack {
        /// What the path is called in the tar.
        name: String,
    },
    /// Unpacks a tar into an existing directory, as `docker cp` does. The files get the owners that the tar names.
    Unpack {
        /// The size of the tar.
        bytes: u64,
    },
    /// Adds up the disk space of all files that have changed since the sandbox started, whatever the path. The reply is
    /// `Written`. New in 0.5.0.
    Measure,
    /// Scans, reads or changes the copy of a bind mount. Supervisors before 0.5.0 refuse this as
    /// [invalid](super::Cause::Invalid).
    #[cfg(target_os = "linux")]
    Mirror(crate::mirror::Request),
    /// Makes or replaces a regular file, and makes the directories above it.
    Write {
        /// The file's extended attributes whose names begin with this prefix are replaced.
        prefix: String,
        /// The new extended attributes, with their full names.
        attributes: BTreeMap<String, String>,
    },
    /// Continues a `Write` whose connection has broken. New in 0.5.0.
    WriteFrom {
        /// Where the data belongs. The file must have at least this size.
        offset: u64,
    },
}

/// The metadata of a file, directory or link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The absolute path.
    pub path: String,
    /// The file type. For a link, this is the type of its target.
    pub kind: EntryKind,
    /// The size in bytes.
    pub bytes: u64,
    /// The permission bits. For a link, these are the bits of its target.
    pub mode: u32,
    /// The owner's name, or the uid if it has no name.
    pub owner: String,
    /// The group's name, or the gid if it has no name.
    pub group: String,
    /// The modification time, in ms since the Unix epoch.
    pub modified_ms: i64,
    /// The link's target, if the entry is a link.
    pub target: Option<String>,
    /// The extended attributes in the `user.` namespace, with their full names.
    pub attributes: BTreeMap<String, String>,
}

/// The file type of an [`Entry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryKind {
    /// A regular file, a device, a pipe or a socket.
    File,
    /// A directory.
    Directory,
    /// A link that leads nowhere.
    BrokenLink,
}

/// A directory to watch for changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The directory.
    pub place: Place,
    /// Whether subdirectories are watched too.
    pub recursive: bool,
    /// Whether each change includes the file's [`Entry`].
    pub entries: bool,
}

/// Something has happened in a watched directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The changed path, relative to the watched directory.
    pub name: String,
    /// What happened to the file.
    pub kind: ChangeKind,
    /// The file's entry, if entries were requested and the file still exists.
    pub entry: Option<Entry>,
}

/// The kind of a [`Change`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// The file was created, or moved here.
    Created,
    /// The file's content has changed.
    Written,
    /// The file was removed.
    Removed,
    /// The file was moved away.
    Renamed,
    /// The file's owner, permissions or attributes have changed.
    Attributes,
}
