//! Deletes the queues of workers that never came back. A worker that does come back declares its queues again.

use std::time::Duration;

use longshore_core::journal::Millis;
use longshore_protocol::{Shard, WorkerId};
use longshore_storage::store::cleanup::CleanupChange;

use super::own_runs::{CleanupError, OwnRuns};
use crate::Shared;

/// The most workers whose queues one cleanup deletes, one queue after another. The next cleanup goes on.
const WORKERS_MAX: u32 = 1000;

/// The timeout for a deletion, which waits for a connection to the broker. After a timeout, the next cleanup tries
/// again.
const DELETE_MAX: Duration = Duration::from_secs(5);

/// Deletes the queues of the workers that were lost by this time, and returns those workers.
pub(super) async fn delete_lost(own: &OwnRuns, by_ms: Millis, dry_run: bool) -> Result<Vec<WorkerId>, CleanupError> {
    let lost = own.shared.store.lost_workers(by_ms, WORKERS_MAX).await?;
    if dry_run {
        return Ok(lost);
    }
    let mut deleted = Vec::new();
    for worker in lost {
        if !delete(&own.shared, &worker).await {
            break;
        }
        deleted.push(worker);
    }
    if !deleted.is_empty() {
        own.save(vec![CleanupChange::QueuesDeleted(deleted.clone(), by_ms)]).await?;
    }
    Ok(deleted)
}

/// Deletes a worker's queues, and returns whether all of them are gone.
async fn delete(shared: &Shared, worker: &WorkerId) -> bool {
    let jobs = (0..Shard::COUNT).map(|shard| shared.topology.worker_jobs(Shard(shard), worker));
    for queue in jobs.chain([shared.topology.control(worker)]) {
        let deleted = tokio::time::timeout(DELETE_MAX, shared.broker.delete(&queue)).await;
        if let Err(error) =
            deleted.map_err(|late| late.to_string()).and_then(|answer| answer.map_err(|error| error.to_string()))
        {
            tracing::warn!(%worker, error, "cannot delete the queues of a lost worker");
            return false;
        }
    }
    true
}
