//! Starts containers in advance for sandboxes, and gives each to one sandbox (`docs/internals/decisions/sandboxes.md`).
//! Nothing has run in such a spare, so it has no traces. It serves every template that rests on its image.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use longshore_engine::{ContainerName, ContainerSpec, Engine};
use longshore_protocol::job::Job;
use longshore_protocol::process::ordered_id;
use longshore_protocol::{Attempt, ExecutionId, Fence, SnapshotId};
use tokio::time::sleep;

use super::{Workspace, container, evict};
use crate::policy::{self, Kind};
use crate::state::context::Context;
use crate::state::fork::{Fork, Scope};
use crate::state::handle::AttemptHandle;
use crate::state::pool::Spare;

/// How long after a sandbox's start its replacement is created. A creation would take processor time from the sandbox's
/// first command, and from the other sandboxes of a fork.
const REFILL_AFTER: Duration = Duration::from_millis(300);

impl Workspace {
    /// Takes a spare in place of the container `spec`, if the step is a sandbox that may. Also orders spares for later
    /// sandboxes. `fork` names the step's files.
    pub(crate) async fn take_unused<E: Engine>(
        &mut self,
        context: &Arc<Context<E>>,
        attempt: &AttemptHandle,
        job: &Job,
        spec: &ContainerSpec,
        fork: &Fork,
    ) -> io::Result<bool> {
        let Some(most) = policy::spares_for(job) else { return Ok(false) };
        let mut wanted = fork.clone();
        let fixed_limits = context.config.runtime.is_some().then_some(spec.resources);
        (wanted.kin.scope, wanted.kin.image) = (Scope::Unused { fixed_limits }, None);
        // After an error, the creation of the sandbox's own container says what is wrong.
        let stock = match context.engine.base_for_switch(&spec.image).await {
            Ok(Some(base)) => Fork { parent: None, snapshot: SnapshotId(base), ..wanted.clone() },
            Ok(None) | Err(_) => wanted.clone(),
        };
        // A spare that is still being created would hardly be ready before a new container.
        let spare = context.pool.take_spare(&stock).now_or_never().flatten();
        // An image that is used once wastes one container, and the stock of one that is in use grows to its limit.
        for _ in 0..if spare.is_some() { 2 } else { 1 } {
            context.cleanups.start_now(refill(Arc::clone(context), spec.clone(), stock.clone(), most));
        }
        let Some(spare) = spare else { return Ok(false) };
        Ok(self.move_into(context, attempt, job, spare, &wanted).await?.is_some())
    }
}

/// Adds a container like `spec` to a stock, unless that has `most`.
async fn refill<E: Engine>(context: Arc<Context<E>>, spec: ContainerSpec, stock: Fork, most: usize) {
    context.shutdown.stopping.run_until_cancelled(sleep(REFILL_AFTER)).await;
    let image = &stock.snapshot;
    let is_removed = stock.parent.is_some() && !context.snapshots.has(image);
    if is_removed || !context.limit(Kind::Unused).admits_any() {
        return;
    }
    let fence = Fence { execution: ExecutionId(ordered_id()), attempt: Attempt(1), owner: context.id.clone() };
    let spec = ContainerSpec { name: ContainerName::of(&fence), image: image.to_string(), ..spec };
    let spare = Spare { first: stock.clone(), fork: stock, is_sealed: false, container: spec.name.clone() };
    let Some(locked) = context.pool.add_spare_below(spare, most) else { return };
    if let Err(error) = Box::pin(container::create(&context, &spec)).await {
        tracing::debug!(image = spec.image, %error, "cannot start a container in advance");
        return evict::remove(&context, locked).await;
    }
    drop(locked);
    evict::evict_surplus(&context, Kind::Unused).await;
}
