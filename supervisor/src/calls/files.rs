//! The files of a sandbox. Calls have root's rights; what they make belongs to their user.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A path as one user sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// `None`: the sandbox's.
    pub user: Option<String>,
    /// Absolute, below `~`, or relative to the sandbox's working directory.
    pub path: String,
}

/// What is done at a [`Place`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileAction {
    /// Answered with its entry.
    Stat,
    /// The entries below a directory, each directory before its own, by name.
    List {
        /// 1: only its own.
        depth: u32,
    },
    /// Makes the directories above it too. Answered with its entry.
    MakeDir,
    /// Makes the directories above the new path. Answered with the new entry.
    Move {
        /// As [`Place::path`].
        to: String,
    },
    /// With all below it. It need not exist.
    Remove,
    /// Of a regular file.
    Read,
    /// Makes or replaces a regular file, and makes the directories above it.
    Write {
        /// The file's extended attributes whose names begin like this are replaced.
        prefix: String,
        /// The new ones, with their whole names.
        attributes: BTreeMap<String, String>,
    },
}

/// What is at a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Absolute.
    pub path: String,
    /// Of a link, that of its target.
    pub kind: EntryKind,
    /// Its length.
    pub bytes: u64,
    /// The bits of its permissions; of a link, those of its target.
    pub mode: u32,
    /// A name, or else a number.
    pub owner: String,
    /// Likewise.
    pub group: String,
    /// In ms since the Unix epoch.
    pub modified_ms: i64,
    /// Where it leads, if it is a link.
    pub target: Option<String>,
    /// Its extended attributes below `user.`, with their whole names.
    pub attributes: BTreeMap<String, String>,
}

/// [`Entry::kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryKind {
    /// Also a device, a pipe or a socket.
    File,
    /// A directory.
    Directory,
    /// A link that leads nowhere.
    BrokenLink,
}

/// A directory whose changes are wanted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The directory.
    pub place: Place,
    /// Whether those below it count too.
    pub recursive: bool,
    /// Whether changes have their entries.
    pub entries: bool,
}

/// Something has happened in a watched directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// Relative to that directory.
    pub name: String,
    /// What.
    pub kind: ChangeKind,
    /// If it was asked for, and still exists.
    pub entry: Option<Entry>,
}

/// [`Change::kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    /// It was made, or moved here.
    Created,
    /// Its content has changed.
    Written,
    /// It was removed.
    Removed,
    /// It was moved away.
    Renamed,
    /// Its owner, permissions or attributes have changed.
    Attributes,
}
