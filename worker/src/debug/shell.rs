//! Runs the user's command in the session's container, and carries its input and output.

use std::pin::Pin;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use longshore_engine::{CommandSpec, ContainerName, Engine, Entrypoint, Shell};
use longshore_protocol::debug::{DebugInput, DebugOrder, DebugOutput, PastStep};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;

use super::scratch::Scratch;
use super::user::{Failed, User};
use crate::step::features::inputs::inject_all;

/// A forgotten session ends after a working day.
const SESSION_MAX: Duration = Duration::from_hours(8);

const DEFAULT_SHELL: &str = "command -v bash > /dev/null && exec bash; exec /bin/sh";

/// Adds the sources and inputs of the `missing` steps first. Returns the exit code.
pub(super) async fn run<E: Engine>(
    scratch: &mut Scratch<'_, E>,
    order: &DebugOrder,
    missing: &[&PastStep],
    user: &User,
    inputs: mpsc::Receiver<DebugInput>,
) -> Result<u8, Failed> {
    let (context, step, request) = (scratch.context, &order.lineage.step, &order.request);
    // The container lives as long as its own command. The shell runs beside that, and must not find the passwords of
    // proxies in its environment.
    let wait = format!("PATH=$PATH:/usr/bin:/bin; exec env -i sleep {}", SESSION_MAX.as_secs());
    let waiting =
        CommandSpec { argv: script(&wait), limit: SESSION_MAX, ..scratch.command(step, &Entrypoint::default()).await };
    let container = scratch.container_for(step, &waiting).await?;
    for step in missing {
        user.waits_for(inject_all(context, &container, &step.spec)).await?;
    }
    if let Some(left_out) = left_out(step) {
        user.note(format!("a session does not get the step's {left_out}")).await;
    }
    let unusable = |error| Failed(format!("a session needs /bin/sh, env and sleep in the image: {error}"));
    let _waiting = context.engine.start(&container, &waiting).await.map_err(unusable)?;

    let argv = if request.command.is_empty() { script(DEFAULT_SHELL) } else { request.command.clone() };
    let command = CommandSpec { argv, ..waiting };
    let Shell { id, stdin, mut output } =
        context.engine.open_shell(&container, &command, request.terminal.as_ref()).await?;
    user.send(DebugOutput::Ready).await;
    let shown = async {
        while let Some((stream, bytes)) = output.try_next().await? {
            user.print(stream, &bytes).await;
        }
        context.engine.shell_exit(&id).await
    };
    tokio::select! {
        code = user.waits_for(shown) => code,
        never = forward(&context.engine, &container, &id, stdin, inputs) => never,
    }
}

fn script(text: &str) -> Vec<String> {
    ["/bin/sh", "-c", text].map(str::to_owned).to_vec()
}

fn left_out(step: &PastStep) -> Option<String> {
    let features = &step.spec.features;
    let all = [
        ("secrets", features.secrets.len()),
        ("services", features.services.len()),
        ("caches", features.shape.caches.len()),
        ("GPUs", features.shape.gpus as usize),
    ];
    let used: Vec<&str> = all.into_iter().filter(|(_, count)| *count > 0).map(|(what, _)| what).collect();
    (!used.is_empty()).then(|| used.join(" and "))
}

/// Never returns. An input fails when the command has ended or has closed its input, and the output shows that.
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
