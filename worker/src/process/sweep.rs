//! Removes leftover containers: those of the worker's previous process that were not adopted, and those that could not
//! be removed earlier.
//!
//! Only containers that have this worker's id in their name are removed (promise 7).

use longshore_engine::Engine;

use crate::metrics::CONTAINERS_SWEPT;
use crate::state::context::Context;
use crate::workspace::container;

/// Removes leftover containers. If that fails, the next sweep tries again.
pub(super) async fn sweep<E: Engine>(context: &Context<E>) {
    let found = match context.engine.containers().await {
        Ok(found) => found,
        Err(error) => {
            context.note_engine_error(&error);
            return tracing::warn!(%error, "cannot list leftover containers");
        }
    };
    for container in found {
        // Checking after the listing is safe, because a container is marked as in use before it is created.
        if container.owner() == context.id && !context.containers.has(&container) {
            tracing::info!(%container, "removing a leftover container");
            container::remove(context, &container).await;
            metrics::counter!(CONTAINERS_SWEPT).increment(1);
        }
    }
}
