//! Checks that the coordinator still accepts the worker's token, so that a rejected token is noticed before a step
//! fails. Also fetches the worker's pass (its proof of identity) and its pool's rules (P33), and probes a bucket that
//! could not be used (P38).

use std::sync::Arc;

use longshore_engine::Engine;
use tokio::time::sleep;

use crate::state::context::Context;

/// Checks once per lease period until the worker has stopped. While the token is rejected or the worker has no pass, it
/// checks at every heartbeat.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>) {
    let store = &context.blobs.store;
    let config = &context.config;
    let asking = async {
        loop {
            let is_urgent = *store.refused.borrow() || store.pass.as_ref().is_some_and(|pass| !pass.was_answered());
            let pause = if is_urgent { config.heartbeat } else { config.lease };
            sleep(pause).await;
            context.check_token().await;
            store.probe_bucket().await;
        }
    };
    context.shutdown.stopped.run_until_cancelled(Box::pin(asking)).await;
}
