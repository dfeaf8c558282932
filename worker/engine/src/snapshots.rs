//! Commits containers as snapshots, and lists and removes snapshots.

use std::path::Path;

use longshore_protocol::SnapshotId;

use crate::layers::SnapshotInfo;
use crate::{Committed, ContainerName, EngineError, SnapshotForm, SnapshotWatch};

/// Stores the files of steps as images.
pub trait Snapshots {
    /// Commits a container in which no command runs. The snapshot has the CMD, ENTRYPOINT, User, `WorkingDir` and
    /// environment of the container's image, and is flattened before it has too many layers. This tries once; the
    /// caller retries according to [`EngineError::class`]. After an error there is no new snapshot, but an older
    /// snapshot with this name may still exist.
    ///
    /// Two problems are detected before anything is written: file names that an image cannot contain
    /// ([`EngineError::ReservedNames`]), and a clear lack of disk space ([`EngineError::DiskFull`]). The snapshot gets
    /// its name only once its files are on the disk. A [resettable](crate::Created::resettable) container is
    /// [sealed](Self::seal) instead.
    fn commit(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
    ) -> impl Future<Output = Result<Committed, EngineError>> + Send;

    /// Announces that a container will probably be [sealed](Self::seal), so that the Engine can write its files to the
    /// disk while the command runs.
    fn expect_snapshot(&self, container: &ContainerName);

    /// Like [`commit`](Self::commit), but cleans the container first, and may take its files instead of copying them.
    /// Afterwards the container can only be destroyed, [reset](crate::Reuse::reset), or sealed again under the same name,
    /// also after a restart of the worker. After an error, [`clean`](crate::Reuse::clean) shows whether it is still usable.
    /// `scratch` is a directory for temporary files.
    fn seal(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
        form: SnapshotForm,
        scratch: &Path,
    ) -> impl Future<Output = Result<Committed, EngineError>> + Send;

    /// Replaces a snapshot that only Longshore can use with an ordinary copy, unless it has this form already. Does
    /// nothing for a missing one.
    fn ensure_form(
        &self,
        snapshot: &SnapshotId,
        form: SnapshotForm,
        scratch: &Path,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Whether the Engine has a snapshot, even a damaged one.
    fn snapshot_exists(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// Lists the snapshots of all workers on this Engine, newest first.
    fn snapshots(&self) -> impl Future<Output = Result<Vec<SnapshotId>, EngineError>> + Send;

    /// Lists the snapshots and follows their changes, whoever makes them. A change that happens during this call may
    /// appear twice: in the initial list [`SnapshotWatch::here`], and as a change.
    fn watch_snapshots(&self) -> impl Future<Output = Result<SnapshotWatch, EngineError>> + Send;

    /// Records on the Engine that a snapshot was just used. Also returns `Ok` if the snapshot does not exist. This has
    /// no effect on Docker's containerd store.
    fn touch_snapshot(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// All snapshots, least recently used first. Costs a call to the Engine for each.
    fn describe_snapshots(&self) -> impl Future<Output = Result<Vec<SnapshotInfo>, EngineError>> + Send;

    /// Removes a snapshot. Also returns `Ok` if the snapshot does not exist. If a container is still using the
    /// snapshot, its files are deleted when that container is removed.
    fn remove_snapshot(&self, snapshot: &SnapshotId) -> impl Future<Output = Result<(), EngineError>> + Send;
}
