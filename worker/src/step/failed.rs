//! Keeps the container of a failed step for a while, stopped, so that a debug session finds its files (P31). That costs no
//! commit unless somebody asks.

use std::sync::Arc;

use futures_util::future::join_all;
use longshore_engine::Engine;
use tokio::time::{Instant, sleep};

use super::remove;
use super::task::{End, Task};
use crate::state::context::Context;
use crate::state::failed::FailedContainer;

/// Whether to keep it. Not with secrets: the command may have copied them into files that nobody asked to keep.
pub(super) fn is_wanted<E: Engine>(context: &Context<E>, task: &Task, end: &End) -> bool {
    let has_only_copy = end.outcome.is_users_failure() && !end.may_still_run && end.snapshot.is_none();
    // Where most siblings fail, they must not lose the reuse of containers.
    let can_do_without = task.spare.is_none() || !context.failed.is_flooded();
    let is_allowed = !context.config.failed_for.is_zero() && task.job.spec.extras.secrets.is_empty();
    is_allowed && has_only_copy && can_do_without && !*context.host_disk.pressure.borrow()
}

/// Stops the container after its step, without making the step wait.
pub(super) async fn keep_later<E: Engine>(context: &Arc<Context<E>>, task: Task) {
    let (mut kept, surplus) = context.failed.add(task.attempt.key, task.container.clone());
    let (keeping, container) = (Arc::clone(context), task.container);
    let cleanup = async move {
        if let Err(error) = keeping.engine.retire(&container).await {
            tracing::warn!(%container, %error, "cannot keep the container of a failed step");
            *kept = None;
            remove::remove(&keeping, &container).await;
        }
        drop(kept);
        discard(&keeping, surplus).await;
    };
    context.cleanups.start(cleanup).await;
}

/// Removes each one after its time. All go when the disk needs room, or an image has lost a layer: the Engine takes no new
/// copy of that while a container has it.
pub(crate) async fn expire<E: Engine>(context: Arc<Context<E>>) {
    let (mut pressure, mut image_lost) =
        (context.host_disk.pressure.subscribe(), context.host_disk.image_lost.subscribe());
    loop {
        let until = tokio::select! {
            biased;
            () = context.shutdown.stopping.cancelled() => return,
            _ = image_lost.changed() => Instant::now(),
            until = async {
                let since = context.failed.oldest().await;
                tokio::select! {
                    biased;
                    _ = pressure.wait_for(|pressure| *pressure) => Instant::now(),
                    () = sleep(context.config.failed_for.saturating_sub(since.elapsed())) => since,
                }
            } => until,
        };
        let (removing, expired) = (Arc::clone(&context), context.failed.take_until(until));
        context.cleanups.run(async move { discard(&removing, expired).await }).await;
    }
}

/// For a worker that stops.
pub(crate) async fn discard_all<E: Engine>(context: &Context<E>) {
    discard(context, context.failed.take_until(Instant::now())).await;
}

async fn discard<E: Engine>(context: &Context<E>, containers: impl IntoIterator<Item = FailedContainer>) {
    let one = async |container: FailedContainer| {
        if let Some(name) = container.lock_owned().await.take() {
            remove::remove(context, &name).await;
        }
    };
    join_all(containers.into_iter().map(one)).await;
}
