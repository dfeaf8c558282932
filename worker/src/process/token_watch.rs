//! Asks the coordinator whether it still takes the worker's token, so that no step has to find out.

use std::sync::Arc;

use longshore_engine::Engine;
use tokio::time::sleep;

use crate::state::context::Context;

/// Asks once in a lease until the worker has stopped; while the token is refused, with each heartbeat.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>) {
    let (store, config) = (&context.blobs.store, &context.config);
    let asking = async {
        loop {
            let pause = if *store.refused.borrow() { config.heartbeat } else { config.lease };
            sleep(pause).await;
            store.check_token().await;
        }
    };
    context.shutdown.stopped.run_until_cancelled(Box::pin(asking)).await;
}
