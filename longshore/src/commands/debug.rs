//! `longshore debug RUN STEP`: opens a shell in a container with a step's files, and exits with the shell's exit code.

use longshore_protocol::debug::{BATCH_MAX, DebugOrder, DebugRequest};
use tokio::sync::mpsc;

use super::attend::attend;
use super::here;
use super::row_name::{find_row, require_one};
use super::step_name::find_step;
use crate::cli::DebugArgs;
use crate::failure::Failure;
use crate::runs::{self, Runs};
use crate::terminal;

pub(super) async fn run(args: DebugArgs) -> Result<u8, Failure> {
    let (runs, run) = runs::find(&args.remote, &args.run).await?;
    let client = runs.client(run)?;
    let view = client.run(run).await?;
    let row = find_row(&client, &view, Some(&args.step), &args.row).await?;
    let step = row.as_ref().map_or_else(|| find_step(&args.step, &view), Ok)?;
    require_one(step, "files")?;
    let request = DebugRequest { command: args.command, terminal: terminal::find(), no_rebuild: args.no_rebuild };
    let (inputs, to_send) = mpsc::channel(BATCH_MAX);
    let (received, outputs) = mpsc::channel(BATCH_MAX);
    let attending = attend(request.terminal.is_some(), inputs, outputs);
    let session = async {
        match &runs {
            Runs::OnFleet(client) => Ok(client.debug(run, &step.step, &request, to_send, received).await?),
            Runs::OnThisMachine(state) => {
                drop(state.up().lock_for(run).await?);
                let lineage = longshore_coordinator::past_lineage(&state.history().store_file(run), run, step).await;
                let lineage =
                    lineage.map_err(|reason| Failure::infra(format!("run {run} cannot be read: {reason}")))?;
                let order = DebugOrder { request: request.clone(), lineage };
                here::debug(state, args.docker.as_deref(), order, to_send, received).await
            }
        }
    };
    let (code, session) = tokio::join!(attending, session);
    session.and(code)
}
