//! The operations that a container Engine must provide for sandboxes (P34).

use std::io;
use std::net::Ipv4Addr;

use futures_util::stream::BoxStream;
use longshore_protocol::SnapshotId;
use longshore_protocol::link::Socket;
use longshore_supervisor::calls::{self, Kind, Program};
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

    /// What the image of a container runs.
    fn program(&self, container: &ContainerName) -> impl Future<Output = Result<Program, EngineError>> + Send;

    /// Gives a container of a sandbox one of its [addresses](longshore_protocol::features::Member::addresses).
    fn attach(
        &self,
        sandbox: &ContainerName,
        container: &ContainerName,
        address: Ipv4Addr,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Creates a volume with the files of a tar, before any container mounts it. Destroying `sandbox` removes it.
    fn fill_volume(
        &self,
        sandbox: &ContainerName,
        volume: usize,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Copies what an image has at `path` into a volume, if the volume is missing or empty.
    fn seed_volume(
        &self,
        sandbox: &ContainerName,
        volume: usize,
        image: &str,
        path: &str,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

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
