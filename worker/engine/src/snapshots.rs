//! Commits containers, and lists and removes the results.

use longshore_protocol::SnapshotId;

use crate::layers::SnapshotInfo;
use crate::{Committed, ContainerName, EngineError, SnapshotWatch};

/// The files of steps as images.
pub trait Snapshots {
    /// Commits a container in which no command runs. The snapshot has the CMD, ENTRYPOINT, User, `WorkingDir` and
    /// environment of the container's image, and is flattened before it has too many layers. This tries once; the caller
    /// retries by [`EngineError::class`]. After an error there is no new snapshot; an older one of this name may be
    /// there. Files that no image can hold ([`EngineError::ReservedNames`]), and a disk that is seen to have too little
    /// room ([`EngineError::DiskFull`]), are found before anything is written. The snapshot has its name only once
    /// its files are on the disk.
    fn commit(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
    ) -> impl Future<Output = Result<Committed, EngineError>> + Send;

    /// Whether a snapshot is here, even a damaged one.
    fn snapshot_exists(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// All snapshots that are here, of every worker, newest first.
    fn snapshots(&self) -> impl Future<Output = Result<Vec<SnapshotId>, EngineError>> + Send;

    /// Lists the snapshots and follows their changes, whoever makes them. A change during this call may be reported
    /// although [`SnapshotWatch::here`] already has it.
    fn watch_snapshots(&self) -> impl Future<Output = Result<SnapshotWatch, EngineError>> + Send;

    /// Notes on the Engine that a snapshot is used now. `Ok` also if it is not here. Docker's containerd store
    /// ignores it.
    fn touch_snapshot(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// All snapshots, least recently used first. Costs a call to the Engine for each.
    fn describe_snapshots(&self) -> impl Future<Output = Result<Vec<SnapshotInfo>, EngineError>> + Send;

    /// Removes a snapshot. `Ok` also if it is not here. If a container still uses it, its files go with that container.
    fn remove_snapshot(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<(), EngineError>> + Send;
}
