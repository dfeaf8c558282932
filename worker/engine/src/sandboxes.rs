//! What sandboxes need of an Engine (P34).

use std::io;

use futures_util::stream::BoxStream;
use longshore_protocol::SnapshotId;
use tokio::net::UnixStream;

use super::{Committed, ContainerName, EngineError};

/// Connections of one supervisor, each ready for one [call](longshore_supervisor::calls).
pub type Calls = BoxStream<'static, io::Result<UnixStream>>;

/// Supervised: containers whose command is a [sandbox](super::Provided::sandbox).
pub trait Sandboxes {
    /// Listens for the supervisor, in place of an earlier listener. No other process of the container gets through.
    fn calls(&self, container: &ContainerName) -> impl Future<Output = Result<Calls, EngineError>> + Send;

    /// As [`commit`](super::Snapshots::commit), while the sandbox goes on. The caller holds its processes meanwhile.
    fn commit_held(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
    ) -> impl Future<Output = Result<Committed, EngineError>> + Send;
}
