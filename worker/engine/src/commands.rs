//! Runs commands in containers.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::{BootTime, CommandSpec, Connections, ContainerName, EngineError, Extract, Extracted, Running, StepFile};

/// Copies files into a container, runs a command in it, and reads the files that the command leaves behind. There are
/// two implementations for Docker: for containers with and without a supervisor.
pub trait Commands {
    /// Unpacks an uncompressed tar into a container, using constant memory. No command may be running in the container.
    /// `target` is absolute. Missing directories are created. They and the files belong to `user`, or to the image's
    /// user if that is `None`. The files stay below the target, except that existing symbolic links to directories are
    /// followed. After an error some files may have been written.
    fn inject(
        &self,
        container: &ContainerName,
        user: Option<&str>,
        target: &str,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Starts a command without losing any of its output. Without a supervisor, the command must be the one that the
    /// container was created with. The call may be retried after [`EngineError::Busy`].
    fn start(
        &self,
        container: &ContainerName,
        command: &CommandSpec,
    ) -> impl Future<Output = Result<Running, EngineError>> + Send;

    /// Needs a supervisor. Listens for the traffic of a command with a [proxy](crate::Provided::proxy), in place of any
    /// earlier listener. Any process of the container can connect. Drop the result before the next command.
    fn connections(&self, container: &ContainerName) -> impl Future<Output = Result<Connections, EngineError>> + Send;

    /// Needs a supervisor. P18: extends the [`CommandLease`] of the running command. `Ok` means that the supervisor
    /// will be told. A lease is never shortened, and not extended once TERM was sent.
    fn extend(
        &self,
        container: &ContainerName,
        dead_by: BootTime,
    ) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Stops a running command with TERM, followed by KILL after `grace`. When this returns, all of the command's
    /// processes have ended, and [`Running::exit`] follows. Also returns `Ok` if nothing was running or the container
    /// does not exist.
    fn stop(&self, container: &ContainerName, grace: Duration) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Packs the selected files of a container into `tar`, using constant memory. Call this after a command has ended
    /// and before the container is cleaned. Without a `workdir`, relative patterns start at the image's working
    /// directory. The tar is complete only if the result is [`Extracted::Packed`]. The call can be repeated, even by a
    /// restarted worker that has adopted the container. It also works before any command has started.
    fn extract(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> impl Future<Output = Result<Extracted, EngineError>> + Send;

    /// Reads one of a command's [`Provided::files`]. This is allowed whenever [`extract`](Self::extract) is. The result
    /// is empty if the command removed the file, and `None` if the file is larger than `bytes_max`.
    fn read_file(
        &self,
        container: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> impl Future<Output = Result<Option<Vec<u8>>, EngineError>> + Send;
}
