//! The types that describe an Engine's images, including the snapshots that are committed from containers.

use longshore_protocol::{ImageHash, SnapshotId};
use tokio::sync::mpsc;

/// The capacity of the channel that tells the worker about created and removed snapshots. The worker only records each
/// change, so the channel just has to absorb a burst, such as the removal of a whole chain of snapshots.
pub const SNAPSHOT_CHANGES_MAX: usize = 128;

/// An image's own id, `sha256:…`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ImageId(pub String);

/// An image that the Engine has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    /// The image's id on this Engine.
    pub id: ImageId,
    /// A hash of the image's content, which is the same on every Engine.
    pub hash: ImageHash,
}

/// The command that an image runs by default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entrypoint {
    /// The image's ENTRYPOINT.
    pub program: Vec<String>,
    /// The image's CMD.
    pub default_arguments: Vec<String>,
}

impl Entrypoint {
    /// The command that `docker run IMAGE ARGUMENTS` would start, or an empty list if there is none.
    pub fn argv(&self, arguments: &[String]) -> Vec<String> {
        [&self.program[..], if arguments.is_empty() { &self.default_arguments } else { arguments }].concat()
    }
}

/// A snapshot that was committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// How much larger the snapshot is than its parent, if known. The size is normally uncompressed. The exception is a
    /// container without a supervisor on Docker's containerd image store.
    pub bytes: Option<u64>,
    /// A note for the step's log that explains why the snapshot is larger than expected.
    pub note: Option<String>,
    /// How the snapshot was made.
    pub way: SnapshotWay,
}

/// The kind of image that a snapshot must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotForm {
    /// The snapshot may have layers of the worker's own, which only today's workers on this Engine can use.
    Fastest,
    /// Like `Fastest`, but no step can tell the files from those of an ordinary image, not even by their inodes.
    Copies,
    /// Anybody can run, save and push the image, and its files are copies.
    Ordinary,
}

/// How a snapshot was made, and why: the values of the label `way`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum SnapshotWay {
    /// The container's upper directory became the layer. The label is that of 0.4.0, which did so by an exchange.
    #[strum(serialize = "exchange")]
    OwnLayer,
    /// The files were copied, because an ordinary or a flat image was needed, or the container had to keep them.
    Ordinary,
    /// The operator has chosen `--snapshots commit`.
    CommitConfigured,
    /// Containers cannot get roots of the worker's own on this Engine.
    CommitUnsupported,
    /// A container has just failed to get such a root, although others have got one.
    CommitAfterFailure,
}

/// The snapshots of an Engine, and their changes.
#[derive(Debug)]
pub struct SnapshotWatch {
    /// The snapshots that existed when the watch began, newest first.
    pub here: Vec<SnapshotId>,
    /// All changes since the watch began. The channel closes if changes may have been missed, and the caller must then
    /// start a new watch.
    pub changes: mpsc::Receiver<SnapshotChange>,
}

/// A change of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotChange {
    /// The snapshot was committed or loaded, or another image took its name.
    Made(SnapshotId),
    /// The snapshot no longer exists.
    Removed(SnapshotId),
}
