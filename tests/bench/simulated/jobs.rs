//! Claims jobs (P4): a record, then a confirmed `accepted`, then the acknowledgement, and then the start.

use std::collections::btree_map::Entry;
use std::sync::Arc;

use longshore_protocol::broker::{Broker as _, Delivery};
use longshore_protocol::event::AttemptId;
use longshore_protocol::job::Job;
use longshore_protocol::process::wall_ms;
use longshore_protocol::topology::Queue;
use longshore_protocol::wire;

use super::step::Step;
use super::worker::Worker;

/// How many jobs of a pool's queue are being claimed at once for each worker.
const CLAIMS_PER_WORKER: usize = 2;

/// Claims the jobs of a worker's own queue, until the workers stop.
pub(super) async fn claim_own(worker: Arc<Worker>) {
    let stop = &worker.shared.stop;
    let mut consumer = worker.host.jobs.lock().await;
    while let Some(Some(delivery)) = stop.run_until_cancelled(consumer.next()).await {
        stop.run_until_cancelled(free_slot(std::slice::from_ref(&worker))).await;
        claim(&worker, delivery);
    }
}

/// Claims the jobs of a pool's queue for a group of workers, and gives each job to the one with the most free slots.
pub(super) async fn claim_of_pool(group: Arc<[Arc<Worker>]>, queue: Queue) {
    let prefetch = u16::try_from(group.len() * CLAIMS_PER_WORKER).unwrap_or(u16::MAX);
    loop {
        free_slot(&group).await;
        let mut consumer = match group[0].host.broker.consume(&queue, prefetch).await {
            Ok(consumer) => consumer,
            Err(error) => return eprintln!("  cannot consume from {}: {error}", queue.name),
        };
        let unwanted = loop {
            let Some(delivery) = consumer.next().await else { return };
            match freest(&group) {
                Some(worker) => claim(worker, delivery),
                None => break delivery,
            }
        };
        consumer.cancel().await;
        // If this fails, the connection is gone, which also returns the job.
        let _ = unwanted.requeue().await;
    }
}

async fn free_slot(group: &[Arc<Worker>]) {
    loop {
        let freed = group[0].slot_freed.notified();
        if freest(group).is_some() {
            return;
        }
        freed.await;
    }
}

/// The worker with the most free slots, and among those the one that has sent the fewest events. So the load is even
/// also if steps end at once.
fn freest(group: &[Arc<Worker>]) -> Option<&Arc<Worker>> {
    let ranked = group.iter().map(|worker| {
        let state = worker.state.lock();
        (state.slots_free(worker.shared.kind.slots), std::cmp::Reverse(state.last_event), worker)
    });
    ranked.filter(|(free, ..)| *free > 0).max_by_key(|(free, idle, _)| (*free, *idle)).map(|(.., worker)| worker)
}

/// Takes a slot at once, and does the rest in a task. The task acknowledges the job even if the workers stop, because
/// the consumer may outlive them.
fn claim(worker: &Arc<Worker>, delivery: Delivery) {
    let recorded = record(worker, &delivery);
    let claimer = Arc::clone(worker);
    worker.shared.tasks.spawn(async move {
        if let Some((claim, _)) = &recorded {
            claimer.shared.stop.run_until_cancelled(claimer.accept(claim)).await;
        }
        // After a lost acknowledgement another worker gets the job too, and one of the two abandons it (P5).
        let _ = delivery.ack().await;
        if let Some((claim, dispatched_at_ms)) = recorded {
            claimer.start(&claim, dispatched_at_ms);
        }
    });
}

/// Returns the attempt, and when it was dispatched. Returns `None` for a duplicate, and for a job of an earlier fleet.
fn record(worker: &Worker, delivery: &Delivery) -> Option<(AttemptId, u64)> {
    let job = wire::decode::<Job>(&delivery.body).inspect_err(|reason| eprintln!("  cannot read a job: {reason}"));
    let job = job.ok().filter(|job| job.dispatched_at_ms >= worker.shared.began_ms)?;
    let claim = AttemptId { run: job.run, execution: job.execution, attempt: job.attempt };
    match worker.state.lock().steps.entry(claim.clone()) {
        Entry::Occupied(_) => return None,
        Entry::Vacant(place) => _ = place.insert(Step::new(&job, wall_ms())),
    }
    if job.spec.features.sandbox.is_some() {
        worker.wants_link.cancel();
    }
    worker.shared.runs.lock().insert(job.run);
    Some((claim, job.dispatched_at_ms))
}
