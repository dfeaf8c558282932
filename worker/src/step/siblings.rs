//! Lets the children of one parent use one container after each other (`docs/internals/decisions/siblings.md`).
//!
//! [`set_baseline`] notes the parent's files before the first child. When a child ends, its container is [`offer`]ed and
//! [reset](reset_later). The next child [`take`]s it.

use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::SnapshotId;
use longshore_protocol::job::{Job, Keep};
use tokio::time::timeout;

use super::remove;
use super::task::{End, Task};
use crate::clock::now_ms;
use crate::disk::records::{AttemptKey, ParkedContainer};
use crate::engine::{Cleaned, ContainerName, Engine, EngineError};
use crate::state::context::Context;
use crate::state::parked::spare::{Fork, Spare, SpareId};

/// How long a step waits for a container that is being reset: about what a new one takes.
const RESET_WAIT: Duration = Duration::from_millis(150);

/// How long a spare container waits. A queued sibling comes within milliseconds, and a later one loses little.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// What siblings must have in common to use one container: parent, snapshot, tenant, network and shape.
pub(super) fn fork_of(job: &Job, parent: AttemptKey, snapshot: SnapshotId) -> Fork {
    Fork {
        parent,
        snapshot,
        tenant: job.tenant.clone(),
        network: job.spec.network,
        shape: job.spec.extras.shape.clone(),
    }
}

/// Gives the step a spare container of its fork. `false` if there is none.
pub(super) async fn take<E: Engine>(context: &Context<E>, task: &mut Task, fork: &Fork) -> std::io::Result<bool> {
    if !task.job.spec.extras.shares_containers() || task.job.spec.extras.entrypoint {
        return Ok(false);
    }
    let Ok(Some(spare)) = timeout(RESET_WAIT, context.parked.spares.take(fork)).await else { return Ok(false) };
    if let Err(error) = fit(context, &spare.container, &task.job).await {
        tracing::info!(container = %spare.container, %error, "cannot use a spare container");
        remove::remove(context, &spare.container).await;
        return Ok(false);
    }
    // P19: recorded like a parked container, so a restart adopts it in the same way.
    let taken = ParkedContainer {
        // Not the parent's: the entry ends the record of that claim's parked container.
        claim: task.attempt.claim.clone(),
        container: spare.container.clone(),
        tenant: fork.tenant.clone(),
        network: fork.network,
        shape: fork.shape.clone(),
        chain: spare.chain,
        committed: Some(fork.snapshot.clone()),
        committing: false,
        since_ms: now_ms(),
    };
    // First, so that the attempt's end removes the container after an error.
    task.take(&taken);
    context.attempts.take_container(&task.attempt.claim, &taken).await?;
    task.spare = gives_back(context, task).then_some(spare);
    Ok(true)
}

async fn fit<E: Engine>(context: &Context<E>, container: &ContainerName, job: &Job) -> Result<(), EngineError> {
    // A restart of the Engine ends all spare containers. Each would cost the step one of its attempts.
    context.engine.ping(container).await?;
    context.engine.set_limits(container, &job.spec.resources).await
}

/// Call while the step's container has exactly the parent's files: before the sources are injected.
pub(super) async fn set_baseline<E: Engine>(context: &Context<E>, task: &mut Task, fork: Fork) {
    if !gives_back(context, task) {
        return;
    }
    match context.engine.set_baseline(&task.container).await {
        Ok(true) => task.spare = Some(Spare { fork, container: task.container.clone(), chain: task.chain }),
        Ok(false) => {}
        Err(error) => tracing::info!(container = %task.container, %error, "cannot note a container's files"),
    }
}

/// Whether the step may leave its container to a sibling. It is then never committed, so no commit can be in doubt.
fn gives_back<E: Engine>(context: &Context<E>, task: &Task) -> bool {
    let Job { keep, keep_failed, spec, .. } = &task.job;
    let is_free = *keep == Keep::Nothing && !keep_failed && spec.extras.shares_containers();
    task.supervised && is_free && spares_max(context) > 0
}

/// No more siblings start at once than there are slots.
fn spares_max<E: Engine>(context: &Context<E>) -> usize {
    context.config.parked_max().min(context.config.slots as usize)
}

/// Announces the container of a step that has ended, if it may be reset. Then [`reset_later`] must follow.
pub(super) fn offer<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) -> Option<SpareId> {
    let in_order = !end.may_still_run && (end.outcome.is_passed() || end.outcome.is_users_failure());
    let spare = task.spare.take().filter(|_| in_order && !context.shutdown.stopping.is_cancelled())?;
    context.parked.spares.offer(spare, spares_max(context))
}

/// Resets an offered container, and removes it unless a sibling takes it in time. P16: call when the step's result is on
/// disk, because the supervisor forgets it.
pub(super) fn reset_later<E: Engine>(context: &Arc<Context<E>>, id: SpareId, container: ContainerName) {
    let keeping = Arc::clone(context);
    // The table limits the number of these tasks.
    context.cleanups.start_now(async move { keep(&keeping, id, &container).await });
}

async fn keep<E: Engine>(context: &Context<E>, id: SpareId, container: &ContainerName) {
    let spares = &context.parked.spares;
    match context.engine.reset(container).await {
        Ok(Cleaned::Ready) => {
            let _ = context.shutdown.stopping.run_until_cancelled(timeout(IDLE_MAX, spares.keep_ready(id))).await;
        }
        Ok(Cleaned::Unfit { because }) => tracing::debug!(%container, because, "no sibling can use a container"),
        Err(error) => tracing::info!(%container, %error, "cannot reset a container"),
    }
    if spares.withdraw(id) {
        remove::remove(context, container).await;
        spares.forget(id);
    }
}
