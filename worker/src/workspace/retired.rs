//! Keeps the container of a failed step for a while, stopped, so that a debug session finds its files (P31). That costs no
//! commit unless somebody asks.

use std::sync::Arc;

use futures_util::future::join_all;
use longshore_engine::{ContainerName, Engine};
use tokio::time::{Instant, sleep};

use super::container;
use crate::disk::records::AttemptKey;
use crate::state::context::Context;
use crate::state::retired::RetiredContainer;

/// Stops the container after its step, without making the step wait.
pub(super) async fn retire_later<E: Engine>(context: &Arc<Context<E>>, attempt: AttemptKey, container: ContainerName) {
    let (mut kept, surplus) = context.retired.add(attempt, container.clone());
    let keeping = Arc::clone(context);
    let cleanup = async move {
        if let Err(error) = keeping.engine.retire(&container).await {
            tracing::warn!(%container, %error, "cannot keep the container of a failed step");
            *kept = None;
            container::remove(&keeping, &container).await;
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
                let since = context.retired.oldest().await;
                tokio::select! {
                    biased;
                    _ = pressure.wait_for(|pressure| *pressure) => Instant::now(),
                    () = sleep(context.config.failed_for.saturating_sub(since.elapsed())) => since,
                }
            } => until,
        };
        let (removing, expired) = (Arc::clone(&context), context.retired.take_until(until));
        context.cleanups.run(async move { discard(&removing, expired).await }).await;
    }
}

/// For a worker that stops.
pub(crate) async fn discard_all<E: Engine>(context: &Context<E>) {
    discard(context, context.retired.take_until(Instant::now())).await;
}

async fn discard<E: Engine>(context: &Context<E>, containers: impl IntoIterator<Item = RetiredContainer>) {
    let one = async |container: RetiredContainer| {
        if let Some(name) = container.lock_owned().await.take() {
            container::remove(context, &name).await;
        }
    };
    join_all(containers.into_iter().map(one)).await;
}
