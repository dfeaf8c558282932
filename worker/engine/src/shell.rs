//! The operations that a container Engine must provide for debug sessions (P31).

use std::pin::Pin;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use longshore_protocol::debug::{Terminal, TerminalSize};
use longshore_protocol::output::Stream;
use tokio::io::AsyncWrite;

use super::{CommandSpec, ContainerName, EngineError};

/// Keeps containers for later inspection, and runs interactive commands.
pub trait Shells {
    /// Like [`destroy`](super::Containers::destroy), but the container's files stay. Afterwards the container may only
    /// be committed or destroyed. After an error it may only be destroyed.
    fn retire(&self, container: &ContainerName) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Starts an interactive process alongside a container's running command. This is for containers without a
    /// supervisor, and requires `/bin/sh`. Only the `argv`, `env`, `workdir` and `user` of `command` are used. The
    /// process ends no later than the container's own command.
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

    /// The exit code of a shell whose output has ended. `128 + n` can mean that signal n killed the shell.
    fn shell_exit(&self, id: &str) -> impl Future<Output = Result<u8, EngineError>> + Send;
}

/// An interactive command that runs.
pub struct Shell {
    /// The Engine's id for the command.
    pub id: String,
    /// The command's standard input. Shutting down this writer sends end-of-file to a command that has no terminal.
    pub stdin: Pin<Box<dyn AsyncWrite + Send>>,
    /// The command's output. The stream ends when the command ends.
    pub output: BoxStream<'static, Result<(Stream, Bytes), EngineError>>,
}
