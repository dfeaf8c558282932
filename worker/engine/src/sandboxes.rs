//! What sandboxes need of an Engine (P34).

use std::io;

use futures_util::stream::BoxStream;
use longshore_protocol::SnapshotId;
use longshore_protocol::link::Socket;
use longshore_supervisor::calls::{self, Kind};
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::{Committed, ContainerName, EngineError};

/// Connections of one supervisor, each ready for one [call](longshore_supervisor::calls).
pub type Calls = BoxStream<'static, io::Result<Box<dyn Socket>>>;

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

/// The next frame of a call. If this is dropped half-way, the connection is of no more use.
pub async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(Kind, Vec<u8>)> {
    let mut header = [0; 5];
    from.read_exact(&mut header).await?;
    let (kind, length) = calls::header(header)?;
    let mut payload = vec![0; length];
    from.read_exact(&mut payload).await?;
    Ok((kind, payload))
}
