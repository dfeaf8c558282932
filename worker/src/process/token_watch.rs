//! Asks the coordinator whether it still takes the worker's token, so that no step has to find out; and for the
//! worker's pass and its pool's rules (P33).

use std::sync::Arc;

use longshore_engine::Engine;
use tokio::time::sleep;

use crate::state::context::Context;

/// Asks once in a lease until the worker has stopped; while the token is refused or there is no pass, with each heartbeat.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>) {
    let store = &context.blobs.store;
    let config = &context.config;
    let asking = async {
        loop {
            let is_urgent = *store.refused.borrow() || store.pass.as_ref().is_some_and(|pass| !pass.was_answered());
            let pause = if is_urgent { config.heartbeat } else { config.lease };
            sleep(pause).await;
            context.check_token().await;
        }
    };
    context.shutdown.stopped.run_until_cancelled(Box::pin(asking)).await;
}
