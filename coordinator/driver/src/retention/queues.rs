//! Deletes the queues of workers that never came back. A worker that does come back declares its queues again.

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_core::journal::{Entry, Millis};
use longshore_protocol::{Shard, WorkerId};
use longshore_storage::store::StoreError;

use crate::Shared;

/// The timeout for a deletion, which waits for a connection to the broker. After a timeout, the next cleanup tries
/// again.
const DELETE_MAX: Duration = Duration::from_secs(5);

/// The workers without a lease, each with the moment at which its lease ended.
pub(super) async fn lost_workers(shared: &Shared) -> Result<BTreeMap<WorkerId, Millis>, StoreError> {
    let mut lost = BTreeMap::new();
    for row in shared.store.journal_of_workers().await? {
        if let Entry::LeaseEnded { worker } = row.entry {
            lost.insert(worker, row.at_ms);
        } else if let Entry::Joined { worker, .. } | Entry::WorkerReturned { worker } = row.entry {
            lost.remove(&worker);
        }
    }
    Ok(lost)
}

/// Deletes a worker's queues, and returns whether all of them are gone.
pub(super) async fn delete(shared: &Shared, worker: &WorkerId) -> bool {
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
