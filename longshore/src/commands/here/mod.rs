//! The commands, and the parts of commands, that need a worker on this machine, or that serve Docker's API.

mod docker;
mod images;
mod retry;
mod run;
mod up;
mod worker;

use longshore_driver::retention::Inventory;
use longshore_protocol::debug::{DebugInput, DebugOrder, DebugOutput};
use longshore_storage::reserve::Reserve;
use tokio::sync::mpsc;

pub(super) use self::docker::run as docker;
pub(super) use self::images::run as images;
pub(super) use self::retry::run as retry;
pub(super) use self::run::{run, run_pipeline};
pub(super) use self::up::run as up;
pub(super) use self::worker::run as worker;
use crate::cli::GcArgs;
pub(super) use crate::embedded::retention::snapshots;
use crate::embedded::retention::{Cleanup, Scope};
use crate::embedded::{self, cleanup, find_engine};
use crate::failure::Failure;
use crate::render::screen;
use crate::state_dir::{Collected, StateDir};

/// Serves a debug session for a run of this machine.
pub(super) async fn debug(
    state: &StateDir,
    docker: Option<&str>,
    order: DebugOrder,
    inputs: mpsc::Receiver<DebugInput>,
    outputs: mpsc::Sender<DebugOutput>,
) -> Result<(), Failure> {
    embedded::debug(state, find_engine(docker).await?, order, inputs, outputs).await
}

/// Deletes the old runs of this machine.
pub(super) async fn gc(state: &StateDir, args: &GcArgs) -> Result<Collected, Failure> {
    let docker = args.of.docker.as_deref();
    Reserve::of(&state.history().up_dir()).release_for_start();
    // Clean up interrupted runs first, because a run that still has containers is not deleted.
    let interrupted = cleanup::interrupted(state, docker, args.dry_run).await.unwrap_or_else(|failure| {
        let (reason, _) = failure.into_text_and_hint();
        screen::note(&format!("longshore: the containers of interrupted runs stay: {reason}"));
        Vec::new()
    });
    let cleanup = Cleanup { state, keep: args.keep, docker, scope: Scope::All };
    Ok(Collected { interrupted, ..cleanup.collect(&mut Inventory::default(), args.dry_run).await? })
}
