//! Images, and the snapshots among them.

use longshore_protocol::{ImageHash, SnapshotId};
use tokio::sync::mpsc;

/// How many changes of snapshots may wait for the worker, which only notes them: as many as a chain has that is removed
/// at once.
pub const SNAPSHOT_CHANGES_MAX: usize = 128;

/// An image's own id, `sha256:…`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ImageId(pub String);

/// An image that is here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// Its id on this Engine.
    pub id: ImageId,
    /// A hash of what it holds, which is the same on every Engine.
    pub hash: ImageHash,
}

/// What an image runs by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entrypoint {
    /// Its ENTRYPOINT.
    pub program: Vec<String>,
    /// Its CMD.
    pub default_arguments: Vec<String>,
}

impl Entrypoint {
    /// What `docker run IMAGE ARGUMENTS` would start. It is empty if there is nothing.
    pub fn argv(&self, arguments: &[String]) -> Vec<String> {
        [&self.program[..], if arguments.is_empty() { &self.default_arguments } else { arguments }].concat()
    }
}

/// A snapshot that was committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// How much larger it is than its parent, if that is known. Compressed only on the containerd store without a
    /// supervisor.
    pub bytes: Option<u64>,
    /// For the step's log: what made it larger than it looked.
    pub note: Option<String>,
}

/// The snapshots of an Engine, and their changes.
#[derive(Debug)]
pub struct SnapshotWatch {
    /// The snapshots that were here at the start, newest first.
    pub here: Vec<SnapshotId>,
    /// All changes since then. It closes when some may have been missed: then a new watch is needed.
    pub changes: mpsc::Receiver<SnapshotChange>,
}

/// A change of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotChange {
    /// It was committed or loaded, or another image took its name.
    Made(SnapshotId),
    /// It is not here any more.
    Removed(SnapshotId),
}
