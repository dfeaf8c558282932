//! Runs the user's command in the debug session's container. With a supervisor, the command runs as a process of a
//! [sandbox](super::sandbox). Otherwise it runs through Docker's [`exec`](super::exec).

use std::time::Duration;

use longshore_engine::{CommandSpec, Engine, Entrypoint};
use longshore_protocol::debug::{DebugInput, DebugOrder, PastStep};
use tokio::sync::mpsc;

use super::scratch::Scratch;
use super::user::{Failed, User};
use super::{exec, sandbox};
use crate::step::features::inputs::inject_all;

/// The time limit of a session, so that a forgotten session ends after a working day.
const SESSION_MAX: Duration = Duration::from_hours(8);

const DEFAULT_SHELL: &str = "command -v bash > /dev/null && exec bash; exec /bin/sh";

/// Adds the sources and inputs of the `missing` steps, then runs the user's command. Returns the command's exit code.
pub(super) async fn run<E: Engine>(
    scratch: &mut Scratch<'_, E>,
    order: &DebugOrder,
    missing: &[&PastStep],
    user: &User,
    inputs: mpsc::Receiver<DebugInput>,
) -> Result<u8, Failed> {
    let context = scratch.context;
    let step = &order.lineage.step;
    let request = &order.request;
    // Without a supervisor, this `sleep` keeps the container alive while the user's shell runs. `env -i` clears the
    // environment of `sleep`, so that the user cannot read proxy passwords from it.
    let wait = format!("PATH=$PATH:/usr/bin:/bin; exec env -i sleep {}", SESSION_MAX.as_secs());
    let mut own =
        CommandSpec { argv: script(&wait), limit: SESSION_MAX, ..scratch.command(step, &Entrypoint::default()).await };
    own.provided.sandbox = context.supervised().await;
    let container = scratch.container_for(step, &own).await?;
    for step in missing {
        user.waits_for(inject_all(context, &container, &step.spec, None)).await?;
    }
    if let Some(left_out) = left_out(step) {
        user.note(format!("a session does not get the step's {left_out}")).await;
    }
    let argv = if request.command.is_empty() { script(DEFAULT_SHELL) } else { request.command.clone() };
    let terminal = request.terminal.as_ref();
    if own.provided.sandbox {
        Box::pin(sandbox::run(&context.engine, &container, own, argv, terminal, user, inputs)).await
    } else {
        Box::pin(exec::run(&context.engine, &container, own, argv, terminal, user, inputs)).await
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
