//! Debug sessions (P31), which open a shell on the files of a past step. Nothing about a session is recorded, reported
//! or kept.
//!
//! [`restore`] assembles the files in a [`scratch`] container, and [`shell`] runs the command of the [`user`] there: in
//! a [`sandbox`], or by [`exec`]. On a fleet, [`relay`] connects that user through the coordinator.

mod exec;
pub(crate) mod relay;
mod restore;
mod sandbox;
mod scratch;
mod shell;
mod user;

use longshore_engine::Engine;
use longshore_protocol::ExecutionId;
use longshore_protocol::debug::{DebugInput, DebugOrder, DebugOutput, Lineage};
use longshore_protocol::process::random;
use tokio::sync::mpsc;
use uuid::Uuid;

use self::scratch::Scratch;
pub(crate) use self::scratch::sweep;
use self::user::{Failed, User};
use crate::config::DEBUG_SESSIONS_MAX;
use crate::state::context::Context;
use crate::step::features::support;

/// Creates a random execution id for a debug session or one of its snapshots. No step has this id.
pub(crate) fn new_id() -> ExecutionId {
    ExecutionId(Uuid::from_u64_pair(random(), random()))
}

/// Serves a session until its command ends, `outputs` is closed, or the worker stops. Must not be dropped half-way: it
/// removes its containers at the end.
pub(crate) async fn run<E: Engine>(
    context: &Context<E>,
    session: ExecutionId,
    mut order: DebugOrder,
    inputs: mpsc::Receiver<DebugInput>,
    outputs: mpsc::Sender<DebugOutput>,
) {
    let Lineage { ancestors, step, .. } = &mut order.lineage;
    for step in ancestors.iter_mut().chain([step]) {
        context.config.limits.fill(&mut step.spec);
    }
    let user = User { outputs, stopping: context.shutdown.stopping.clone() };
    let mut scratch = Scratch::new(context, session, &order.lineage);
    let served = async {
        let busy = |_| Failed(format!("worker {} has {DEBUG_SESSIONS_MAX} sessions already", context.id));
        let _permit = context.debug_sessions.try_acquire().map_err(busy)?;
        Box::pin(check_allowed(context, &order.lineage)).await?;
        let missing = Box::pin(restore::restore(&mut scratch, &order, &user)).await?;
        Box::pin(shell::run(&mut scratch, &order, &missing, &user, inputs)).await
    };
    let last = match served.await {
        Ok(code) => DebugOutput::Exit { code },
        Err(Failed(reason)) => DebugOutput::Failed { reason },
    };
    scratch.clear().await;
    user.send(last).await;
}

/// Checks that the steps being debugged would still be allowed to run on this worker. A debug session must not have
/// more rights than those steps.
async fn check_allowed<E: Engine>(context: &Context<E>, lineage: &Lineage) -> Result<(), Failed> {
    let mut image = Some(lineage.image.as_str());
    for step in lineage.ancestors.iter().chain([&lineage.step]) {
        if let Some(reason) = support::refusal(context, &lineage.tenant, &step.spec, image.take()).await {
            return Err(Failed(reason));
        }
    }
    Ok(())
}
