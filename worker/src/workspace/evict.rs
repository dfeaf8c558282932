//! Evicts idle containers from the pool. A container that was kept (parked) for a child step is committed first, so
//! that the child can start from the snapshot.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{OptionFuture, join_all};
use longshore_engine::{Engine, SnapshotForm};
use longshore_protocol::SnapshotId;
use longshore_protocol::event::AttemptId;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{commit, container};
use crate::disk::records::{AttemptKey, Entry, ParkedContainer};
use crate::policy::{Cause, Kind};
use crate::state::context::Context;
use crate::state::pool::{Locked, Row, Waiting};

/// Evicts the oldest containers of a kind until their number is within the limit.
pub(crate) async fn evict_surplus<E: Engine>(context: &Context<E>, kind: Kind) {
    while let Some(row) = context.pool.choose_surplus(kind, context.limit(kind)) {
        evict(context, row).await;
    }
}

/// Evicts containers that have waited for too long, or that nobody needs, until the worker has stopped.
pub(crate) async fn evict_expired<E: Engine>(context: Arc<Context<E>>) {
    let mut pressure = context.host_disk.pressure.subscribe();
    let mut draining = context.draining.subscribe();
    let mut image_lost = context.host_disk.image_lost.subscribe();
    loop {
        // Subscribe and read the stop flag before checking the pool, so that no change after the check is missed.
        let changed = context.pool.changed();
        let was_stopping = context.shutdown.stopping.is_cancelled();
        while let Some(row) = context.pool.choose_expired(|kind| context.limit(kind)) {
            let shared = Arc::clone(&context);
            // Evict in a separate task, so that a slow commit does not delay other evictions. No container is chosen
            // twice.
            context.cleanups.start_now(async move { evict(&shared, row).await });
        }
        let next = OptionFuture::from(context.pool.next_expiry(|kind| context.limit(kind)).map(sleep_until));
        tokio::select! {
            biased;
            () = context.shutdown.stopped.cancelled() => return,
            () = context.shutdown.stopping.cancelled(), if !was_stopping => {}
            // The Engine cannot store a new copy of a lost layer while a container still uses that layer.
            _ = image_lost.changed() => drop(context.pool.give_up(|it| matches!(it.kind(), Kind::Retired | Kind::Unused))),
            _ = pressure.changed() => {}
            _ = draining.changed() => {}
            () = changed => {}
            Some(()) = next => {}
        }
    }
}

/// Empties the pool when the worker stops. Containers that were kept for child steps are committed until `time` runs
/// out, starting with those that hold the most work. Lost files are later rebuilt by running their steps again (P20).
pub(crate) async fn evict_all<E: Engine>(context: &Context<E>, time: Duration) {
    let deadline = Instant::now() + time;
    // Handle the containers that were kept for child steps first. A debug session might hold the lock of a failed
    // step's container for longer than the worker can wait.
    let (parked, others): (Vec<_>, Vec<_>) = context.pool.all().into_iter().partition(|row| row.kind() == Kind::Parked);
    let mut all = Vec::new();
    for row in parked {
        all.push(row.lock().await);
    }
    all.sort_by_key(|locked| match &*locked.container {
        Waiting::Parked(parked) => Reverse(parked.chain.ran_ms),
        Waiting::Spare(_) | Waiting::Retired(..) | Waiting::Gone { .. } => Reverse(0),
    });
    let evictions = all.into_iter().map(|locked| async move {
        if let Waiting::Parked(parked) = &*locked.container
            && !time.is_zero()
            && timeout_at(deadline, commit_parked(context, parked, Cause::Leaving)).await.is_err()
        {
            tracing::info!(container = %parked.container, "a parked container is not committed: no time left");
        }
        remove(context, locked).await;
    });
    join_all(evictions).await;
    join_all(others.into_iter().map(|row| evict(context, row))).await;
}

/// Removes an attempt's own snapshot and all idle containers that hold its files. Called when those files are no longer
/// needed.
pub(crate) async fn discard_files<E: Engine>(context: &Context<E>, claim: &AttemptId) {
    if let Some(row) = context.pool.parked(AttemptKey::of(claim)) {
        remove(context, row.lock().await).await;
    }
    context.pool.discard_spares(|fork| fork.parent == Some(AttemptKey::of(claim))).await;
    let own = SnapshotId::ephemeral(&context.fence(claim));
    if context.snapshots.has(&own) {
        commit::remove_snapshot(context, &own).await;
    }
}

async fn evict<E: Engine>(context: &Context<E>, row: Arc<Row>) {
    let mut locked = row.lock().await;
    if locked.row.kind() == Kind::Parked {
        let _ = evict_parked(context, &mut locked, Cause::Evicted, None).await;
    } else {
        remove(context, locked).await;
    }
}

/// Removes a container that was kept for a child step, after committing it if necessary. Returns the snapshot with the
/// container's files, or the reason why there is no snapshot.
pub(super) async fn evict_parked<E: Engine>(
    context: &Context<E>,
    locked: &mut Locked,
    cause: Cause,
    because: Option<String>,
) -> Result<SnapshotId, Option<String>> {
    let parked = match locked.take() {
        Waiting::Parked(parked) => parked,
        other => {
            *locked.container = other;
            return Err(because);
        }
    };
    let committed = commit_parked(context, &parked, cause).await;
    unpark(context, &locked.row, &parked).await;
    let because = match (&committed, because) {
        (Err(why), Some(because)) if because != *why => Some(format!("{because}; {why}")),
        (Err(why), None) => Some(why.clone()),
        (_, because) => because,
    };
    *locked.container = Waiting::Gone { because: because.clone() };
    committed.map_err(|_| because)
}

/// Commits a container that was kept for a child step, under the name that child steps look for. The caller removes
/// the container. After an error its files are lost, and the parent is rebuilt (P20).
async fn commit_parked<E: Engine>(
    context: &Context<E>,
    parked: &ParkedContainer,
    cause: Cause,
) -> Result<SnapshotId, String> {
    if let Some(id) = &parked.committed {
        return Ok(id.clone());
    }
    let id = SnapshotId::ephemeral(&context.fence(&parked.claim));
    let committed = match context.pool.begin_commit(parked.claim.clone()).await {
        Ok(()) => {
            let form = if parked.may_exchange { SnapshotForm::Fastest } else { SnapshotForm::Ordinary };
            let committed = commit::commit(context, &parked.container, &id, cause, form).await;
            committed.map(|_| id).map_err(|error| error.to_string())
        }
        Err(error) => Err(format!("the worker's disk: {error}")),
    };
    committed
        .inspect_err(|error| tracing::warn!(container = %parked.container, error, "cannot commit a parked container"))
}

/// Removes a container without a commit.
pub(super) async fn remove<E: Engine>(context: &Context<E>, mut locked: Locked) {
    let container = match locked.take() {
        Waiting::Parked(parked) => return unpark(context, &locked.row, &parked).await,
        Waiting::Spare(spare) => spare.container,
        Waiting::Retired(_, container) => container,
        gone @ Waiting::Gone { .. } => {
            *locked.container = gone;
            return;
        }
    };
    // The entry stays in the pool until the container is gone, because a snapshot is removed only after the containers
    // that were created from it.
    context.pool.withdraw(&locked.row);
    let row = Arc::clone(&locked.row);
    drop(locked);
    container::remove(context, &container).await;
    context.pool.forget(&row);
}

/// Removes a container that was kept for a child step. Deletes its record first, so that a restarted worker does not
/// take over a half-removed container.
pub(super) async fn unpark<E: Engine>(context: &Context<E>, row: &Arc<Row>, parked: &ParkedContainer) {
    context.pool.append(Entry::Unparked { claim: parked.claim.clone() }).await;
    context.pool.forget(row);
    container::remove(context, &parked.container).await;
}
