//! Runs the user's command in a container without a supervisor. The Engine runs it alongside the container's own
//! command.

use std::pin::Pin;

use futures_util::TryStreamExt as _;
use longshore_engine::{CommandSpec, ContainerName, Engine, Shell};
use longshore_protocol::debug::{DebugInput, DebugOutput, Terminal};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;

use super::user::{Failed, User};

/// Starts the container's `own` command, then runs the user's `argv` beside it. Returns the exit code of `argv`.
pub(super) async fn run<E: Engine>(
    engine: &E,
    container: &ContainerName,
    own: CommandSpec,
    argv: Vec<String>,
    terminal: Option<&Terminal>,
    user: &User,
    inputs: mpsc::Receiver<DebugInput>,
) -> Result<u8, Failed> {
    let unusable = |error| Failed(format!("a session needs /bin/sh, env and sleep in the image: {error}"));
    let _waiting = engine.start(container, &own).await.map_err(unusable)?;
    let Shell { id, stdin, mut output } = engine.open_shell(container, &CommandSpec { argv, ..own }, terminal).await?;
    user.send(DebugOutput::Ready).await;
    let shown = async {
        while let Some((stream, bytes)) = output.try_next().await? {
            user.print(stream, &bytes).await;
        }
        engine.shell_exit(&id).await
    };
    tokio::select! {
        code = user.waits_for(shown) => code,
        never = forward(engine, container, &id, stdin, inputs) => never,
    }
}

/// Forwards the user's input, and never returns. Writing input fails when the command has ended or closed its input,
/// which the user can tell from the output.
async fn forward<E: Engine, Never>(
    engine: &E,
    container: &ContainerName,
    shell: &str,
    mut stdin: Pin<Box<dyn AsyncWrite + Send>>,
    mut inputs: mpsc::Receiver<DebugInput>,
) -> Never {
    while let Some(input) = inputs.recv().await {
        match input {
            DebugInput::Stdin { data } => drop(stdin.write_all(&data.0).await),
            DebugInput::StdinEnd => drop(stdin.shutdown().await),
            DebugInput::Resize(size) => drop(engine.resize_shell(shell, size).await),
            DebugInput::Interrupt => drop(engine.interrupt_shell(container).await),
        }
    }
    std::future::pending().await
}
