//! Counts the jobs sent to each queue and reads the queues' lengths, so that the core can detect a lost job (P6).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_core::journal::JobQueue;
use longshore_protocol::WorkerId;
use longshore_protocol::broker::Broker;
use longshore_protocol::topology::{Queue, Topology};
use tokio::sync::mpsc;

use crate::SHARD;
use crate::inputs::TaskResult;

/// A request for the length of a queue, with the number of jobs dispatched to it so far.
pub(crate) type LengthRequest = (JobQueue, u64);

/// How many jobs were sent to each queue during this leader's term.
#[derive(Debug, Default)]
pub(crate) struct JobCounts(BTreeMap<JobQueue, Count>);

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    dispatched: u64,
    /// How many of the dispatched jobs the broker has confirmed.
    confirmed: u64,
}

impl JobCounts {
    pub(crate) fn dispatched(&mut self, queue: JobQueue) {
        self.0.entry(queue).or_default().dispatched += 1;
    }

    pub(crate) fn confirmed(&mut self, queue: &JobQueue) {
        if let Some(count) = self.0.get_mut(queue) {
            count.confirmed += 1;
        }
    }

    /// Whether no job was dispatched to the queue since its length was requested.
    pub(crate) fn is_current(&self, queue: &JobQueue, dispatched: u64) -> bool {
        self.0.get(queue).is_none_or(|count| count.dispatched == dispatched)
    }

    /// The workers that have a job which the broker has not confirmed. Such a job might not be in the worker's queue
    /// yet.
    pub(crate) fn workers_with_unconfirmed(&self) -> BTreeSet<WorkerId> {
        let unconfirmed = self.0.iter().filter(|(_, count)| count.dispatched != count.confirmed);
        let worker = |queue: &JobQueue| match queue {
            JobQueue::Worker(worker) => Some(worker.clone()),
            JobQueue::Pool(_) | JobQueue::Pool2(_) => None,
        };
        unconfirmed.filter_map(|(queue, _)| worker(queue)).collect()
    }

    /// Builds a request to measure a queue's length. Returns `None` while the broker has not confirmed all jobs for the
    /// queue, because the length would not include a job that is still in the outbox.
    pub(crate) fn look(&self, queue: JobQueue) -> Option<LengthRequest> {
        let Count { dispatched, confirmed } = self.0.get(&queue).copied().unwrap_or_default();
        (dispatched == confirmed).then_some((queue, dispatched))
    }
}

/// Reports the length of each requested queue, until this future is dropped. If the broker does not respond, a later
/// request tries again.
pub(crate) async fn report_lengths(
    broker: Arc<dyn Broker>,
    topology: Topology,
    mut orders: mpsc::Receiver<Vec<LengthRequest>>,
    reports: mpsc::Sender<TaskResult>,
) {
    while let Some(length_requests) = orders.recv().await {
        for (queue, dispatched) in length_requests {
            match broker.message_count(&broker_queue(&topology, &queue)).await {
                Ok(messages) => {
                    if reports.send(TaskResult::QueueLength { queue, dispatched, messages }).await.is_err() {
                        return;
                    }
                }
                Err(error) => tracing::debug!(%error, ?queue, "cannot read the length of a job queue"),
            }
        }
    }
}

/// The broker's queue for a job.
pub(crate) fn broker_queue(topology: &Topology, queue: &JobQueue) -> Queue {
    match queue {
        JobQueue::Pool(pool) => topology.pool_jobs(SHARD, pool),
        JobQueue::Pool2(pool) => topology.pool2_jobs(SHARD, pool),
        JobQueue::Worker(worker) => topology.worker_jobs(SHARD, worker),
    }
}
