//! P10: after a restart, takes over the containers that the worker's previous process had parked (kept for child
//! steps).

use std::sync::Arc;

use longshore_engine::{Adopted, Engine, EngineError};
use longshore_protocol::output::Offsets;

use super::{container, evict, release};
use crate::disk::records::{Entry, ParkedContainer};
use crate::metrics::ADOPTED;
use crate::policy::Cause;
use crate::state::context::Context;
use crate::state::pool::Waiting;

/// After a restart, takes over a container that was kept for a child step, if the container is still usable. Any
/// cleaning or removal happens after the worker's `hello` event, and the child step waits until it is done.
pub(crate) async fn adopt_parked<E: Engine>(context: &Arc<Context<E>>, parked: &ParkedContainer, has_rebooted: bool) {
    let container = &parked.container;
    context.containers.add(container);
    let own = context.fence(&parked.claim).to_string();
    let answer = context.retrying("adopt", || context.engine.adopt(container, Offsets::default())).await;
    let park = || context.pool.add(Waiting::Parked(Box::new(parked.clone())));
    let what = match answer {
        // P19: no child continues in a container whose snapshot was begun. That may already have stopped it.
        Ok(_) | Err(EngineError::Gone { .. }) if parked.committed.is_some() || parked.committing && !has_rebooted => {
            let evicting = Arc::clone(context);
            let mut lock = park();
            let because = Some("a commit of it was running when the worker was restarted".to_owned());
            context.cleanups.start_now(async move {
                let _ = evict::evict_parked(&evicting, &mut lock, Cause::Evicted, because).await;
            });
            "parked"
        }
        Ok(Adopted::Idle) => {
            drop(park());
            "parked"
        }
        // Clean the container now, because the worker crashed before cleaning it.
        Ok(Adopted::Command { attempt, .. }) if attempt == own => {
            let cleaning = Arc::clone(context);
            let lock = park();
            context.cleanups.start_now(async move { release::make_ready(&cleaning, lock).await });
            "parked"
        }
        answer => {
            tracing::info!(%container, ?answer, "lost a parked container in the restart");
            context.pool.append(Entry::Unparked { claim: parked.claim.clone() }).await;
            container::remove(context, container).await;
            "parked_lost"
        }
    };
    metrics::counter!(ADOPTED, "what" => what).increment(1);
}
