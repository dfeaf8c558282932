//! Receives a tar of a container's files from its supervisor, over a separate connection.

use std::io;
use std::time::Duration;

use longshore_engine::{ContainerName, EngineError};
use longshore_supervisor::extraction::{Extract, Extracted};
use longshore_supervisor::wire::EXTRACT_SOCKET;
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use super::errors::broken;
use super::link::Request;
use super::supervisors::Supervisors;

/// A supervisor normally connects at once. This timeout allows for a host that is swapping.
const CONNECT: Duration = Duration::from_secs(30);

/// The size of the read buffer, which matches the supervisor's chunks.
const READ_BYTES: usize = 512 * 1024;

/// The size limit for the JSON result that follows the tar. The result lists patterns from the request, which fitted
/// into one frame.
const ANSWER_BYTES_MAX: u64 = 2 * longshore_supervisor::wire::FRAME_BYTES_MAX as u64;

impl Supervisors {
    /// Whether this process talks to a supervisor in this container.
    pub(crate) fn supervises(&self, container: &ContainerName) -> bool {
        self.containers().contains_key(container.as_str())
    }

    /// Writes the tar of a container's files.
    pub(super) async fn receive_files(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> Result<Extracted, EngineError> {
        let supervised = self.require(container).await?;
        let _turn = supervised.extracting.lock().await;
        let listener = self.begun()?.listen(container.as_str(), |files, name| files.bind(name, EXTRACT_SOCKET)).await?;
        let workdir = request.workdir.clone().filter(|dir| !dir.is_empty()).or(supervised.image.workdir.clone());
        supervised.link.call(|answer| Request::Extract(Extract { workdir, ..request.clone() }, answer)).await?;

        let lost = |error: io::Error| {
            broken(container.as_str(), &format!("the transfer of its files was interrupted: {error}"))
        };
        let mut door = self.begun()?.door(container.as_str(), supervised.pid, listener);
        let accepted = timeout(CONNECT, door.supervisor()).await;
        let mut stream = accepted.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(lost)?;
        let mut buffer = Vec::with_capacity(READ_BYTES);
        while let length @ 1.. = stream.read_u32_le().await.map_err(lost)? {
            let mut chunk = (&mut stream).take(length.into());
            while chunk.limit() > 0 {
                buffer.clear();
                if chunk.read_buf(&mut buffer).await.map_err(lost)? == 0 {
                    return Err(lost(io::ErrorKind::UnexpectedEof.into()));
                }
                tar.write_all(&buffer).await.map_err(|error| EngineError::output(&error))?;
            }
        }
        buffer.clear();
        stream.take(ANSWER_BYTES_MAX).read_to_end(&mut buffer).await.map_err(lost)?;
        serde_json::from_slice(&buffer).map_err(|error| lost(error.into()))
    }
}
