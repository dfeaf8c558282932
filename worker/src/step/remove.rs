//! Removes containers that nobody needs any more.

use std::sync::Arc;

use longshore_engine::{ContainerName, Engine, EngineError};
use tokio::time::Instant;

use crate::metrics::PHASE_SECONDS;
use crate::state::context::Context;

/// Removes a container. `false` if that failed: then the sweep tries again later.
pub(crate) async fn remove<E: Engine>(context: &Context<E>, container: &ContainerName) -> bool {
    context.containers.remove(container);
    let began = Instant::now();
    match context.retrying("remove_container", || context.engine.destroy(container)).await {
        Ok(()) | Err(EngineError::Gone { .. }) => {
            metrics::histogram!(PHASE_SECONDS, "phase" => "remove").record(began.elapsed());
            true
        }
        Err(error) => {
            tracing::warn!(%container, %error, "cannot remove a container yet");
            false
        }
    }
}

/// Removes a container after its step, without making the step wait.
pub(super) async fn remove_later<E: Engine>(context: &Arc<Context<E>>, container: ContainerName) {
    let removing = Arc::clone(context);
    let cleanup = async move {
        remove(&removing, &container).await;
    };
    context.cleanups.start(cleanup).await;
}
