//! What debug sessions need of an Engine (P31).

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use longshore_protocol::debug::{Terminal, TerminalSize};
use longshore_protocol::output::Stream;
use tokio::io::AsyncWrite;

use super::{CommandSpec, ContainerName, EngineError};

/// Containers that are kept for a later look, and interactive commands.
pub trait Shells {
    /// As [`destroy`](super::Containers::destroy), but the container's files stay. Afterwards it may only be committed or
    /// destroyed; after an error only destroyed.
    fn retire(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Starts one more process beside the running command of a container that has `/bin/sh` and no supervisor. Only the `argv`, `env`,
    /// `workdir` and `user` of `command` count. It ends with that container's command at the latest.
    fn open_shell(
        &self,
        container: &ContainerName,
        command: &CommandSpec,
        terminal: Option<&Terminal>,
    ) -> impl Future<Output = Result<Shell, EngineError>> + Send;

    /// Changes the size of a shell's terminal.
    fn resize_shell(&self, id: &str, size: TerminalSize) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Sends SIGINT to the process group of the container's shell.
    fn interrupt_shell(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// The exit code of a shell whose output has ended; `128 + n` may be signal n.
    fn shell_exit(&self, id: &str) -> impl Future<Output = Result<u8, EngineError>> + Send;
}

/// An interactive command that runs.
pub struct Shell {
    /// The Engine's name for it.
    pub id: String,
    /// Shutting it down ends the input of a command without a terminal.
    pub stdin: Pin<Box<dyn AsyncWrite + Send>>,
    /// It ends with the command.
    pub output: BoxStream<'static, Result<(Stream, Bytes), EngineError>>,
}
