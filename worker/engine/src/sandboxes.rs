//! The operations that a container Engine must provide for sandboxes (P34).

use std::io;

use futures_util::stream::BoxStream;
use longshore_protocol::SnapshotId;
use longshore_protocol::link::Socket;
use longshore_supervisor::calls::{self, Kind};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::{Committed, ContainerName, EngineError};

/// A stream of connections from a sandbox's supervisor. Each connection can carry one
/// [call](longshore_supervisor::calls).
pub type Calls = BoxStream<'static, io::Result<Box<dyn Socket>>>;

/// Operations on containers whose command is a [sandbox](super::Provided::sandbox). They need a supervisor.
pub trait Sandboxes {
    /// Listens for connections from the supervisor, replacing any earlier listener. Connections from the container's
    /// other processes are rejected.
    fn calls(&self, container: &ContainerName) -> impl Future<Output = Result<Calls, EngineError>> + Send;

    /// Like [`commit`](super::Snapshots::commit), but the sandbox stays alive. The caller keeps the sandbox's processes
    /// paused during the commit.
    fn commit_held(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
    ) -> impl Future<Output = Result<Committed, EngineError>> + Send;
}

/// Reads the next frame of a call. If the future is dropped halfway, the connection becomes unusable.
pub async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(Kind, Vec<u8>)> {
    let mut header = [0; 5];
    from.read_exact(&mut header).await?;
    let (kind, length) = calls::header(header)?;
    let mut payload = vec![0; length];
    from.read_exact(&mut payload).await?;
    Ok((kind, payload))
}
