//! Creates and removes containers. Also tracks which containers are in use, so that the periodic cleanup does not
//! remove them.

use std::sync::Arc;

use longshore_engine::{ContainerName, ContainerSpec, Created, Engine, EngineError};
use tokio::time::Instant;

use crate::metrics::PHASE_SECONDS;
use crate::state::context::Context;

/// Marks a container as in use and creates it, with retries. This future must not be dropped halfway, or the Engine
/// could create the container after the worker has tried to remove it.
pub(crate) async fn create<E: Engine>(context: &Context<E>, spec: &ContainerSpec) -> Result<Created, EngineError> {
    context.containers.add(&spec.name);
    create_anew(context, spec).await
}

/// Like [`create`], for a container that is removed together with another.
pub(crate) async fn create_anew<E: Engine>(context: &Context<E>, spec: &ContainerSpec) -> Result<Created, EngineError> {
    let call = || async {
        let _permit = context.call_limits.start.acquire().await;
        match context.engine.create(spec).await {
            // Replace the existing container. The container was created by an earlier try that got no response, or
            // before a restart of the worker. No other attempt refers to this container, so nothing in the container
            // needs to be kept.
            Err(EngineError::Exists { .. }) => {
                context.engine.destroy(&spec.name).await?;
                context.engine.create(spec).await
            }
            answer => answer,
        }
    };
    context.retrying("create", call).await
}

/// Removes a container. Returns `false` if that failed, in which case the periodic cleanup tries again later.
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
