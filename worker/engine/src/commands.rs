//! Runs commands in containers.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixListener;

use crate::{BootTime, CommandSpec, ContainerName, EngineError, Extract, Extracted, Running, StepFile};

/// Gives a container files, runs a command in it, and reads what that has left. Docker has two implementations, with
/// and without a supervisor.
pub trait Commands {
    /// Unpacks a tar (uncompressed) in a container in which no command runs, in constant memory. `target` is absolute.
    /// Missing directories are made; they and the files belong to `user` (`None`: the image's). The files stay below the
    /// target, except that links of the container to directories are followed. After an error some files may be there.
    fn inject(
        &self,
        container: &ContainerName,
        user: Option<&str>,
        target: &str,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Starts a command, and loses none of its output. Without a supervisor it is the one that the container was
    /// created with. After [`EngineError::Busy`] it may be started again.
    fn start(
        &self,
        container: &ContainerName,
        command: &CommandSpec,
    ) -> impl Future<Output = Result<Running, EngineError>> + Send;

    /// Supervised: listens for the connections of a command to its [proxy](crate::Provided::proxy), in place of an earlier
    /// listener. Any process of the container can connect. While nobody listens, their connections end at once.
    fn connections(&self, container: &ContainerName) -> impl Future<Output = Result<UnixListener, EngineError>> + Send;

    /// Supervised, P18: extends the [`CommandLease`] of the running command. `Ok` means that the supervisor will be told.
    /// A lease is never shortened, and not extended once TERM was sent.
    fn extend(
        &self,
        container: &ContainerName,
        dead_by: BootTime,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Ends a running command: TERM, then KILL after `grace`. When this returns nothing of it runs any more, and
    /// [`Running::exit`] follows. `Ok` also if nothing ran, or the container does not exist.
    fn stop(&self, container: &ContainerName, grace: Duration) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Writes files of a container to `tar`, in constant memory, after a command has ended and before the container is
    /// cleaned. Without a `workdir`, relative patterns begin in the image's. Only with [`Extracted::Packed`] is the tar
    /// whole. It may be called again, also after adoption, and before a command has started.
    fn extract(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> impl Future<Output = Result<Extracted, EngineError>> + Send;

    /// Reads one of a command's [`Provided::files`], when [`extract`](Self::extract) may be called. It is empty if the
    /// command has removed it. `None`: it has more than `bytes_max` bytes.
    fn read_file(
        &self,
        container: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Option<Vec<u8>>, EngineError>> + Send;
}
