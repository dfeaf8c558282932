//! P10: takes over the containers that the worker's last incarnation had parked.

use std::sync::Arc;

use longshore_engine::{Adopted, Engine};
use longshore_protocol::output::Offsets;

use super::{container, evict};
use crate::disk::records::{Entry, ParkedContainer};
use crate::metrics::ADOPTED;
use crate::state::context::Context;

/// Adopts a parked container if a child can still continue in it. Cleaning or removing it happens after `hello`; a
/// child waits for that.
pub(crate) async fn adopt_parked<E: Engine>(context: &Arc<Context<E>>, parked: &ParkedContainer) {
    let container = &parked.container;
    context.containers.add(container);
    let own = context.fence(&parked.claim).to_string();
    let answer = context.retrying("adopt", || context.engine.adopt(container, Offsets::default())).await;
    let what = match answer {
        Ok(Adopted::Idle | Adopted::Command { .. }) if parked.committing => {
            let (evicting, lock) = (Arc::clone(context), context.parked.park(parked.clone()));
            context.cleanups.start_now(async move { evict::evict_in_doubt(&evicting, lock).await });
            "parked"
        }
        Ok(Adopted::Idle) => {
            drop(context.parked.park(parked.clone()));
            "parked"
        }
        // The crash came before the container was cleaned.
        Ok(Adopted::Command { attempt, .. }) if attempt == own => {
            let (cleaning, lock) = (Arc::clone(context), context.parked.park(parked.clone()));
            context.cleanups.start_now(async move { evict::clean_or_evict(&cleaning, lock).await });
            "parked"
        }
        answer => {
            tracing::info!(%container, ?answer, "lost a parked container in the restart");
            context.parked.append(Entry::Unparked { claim: parked.claim.clone() }).await;
            container::remove(context, container).await;
            "parked_lost"
        }
    };
    metrics::counter!(ADOPTED, "what" => what).increment(1);
}
