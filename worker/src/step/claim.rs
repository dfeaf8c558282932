//! Claims jobs from the broker, one per free slot (P4).
//!
//! A slot's permit is taken before a job is consumed, and moves into the attempt's task. No job stays unacknowledged
//! while its step runs, so the broker's delivery timeout never matters.
//!
//! Each claim is a task: write the record, get `accepted` confirmed, ack the job, run the step. A consumer has one job
//! at a time (prefetch 1) and gets the next one after the ack, about 3 ms later. The fsync takes a tenth of that time,
//! and the broker's confirm the rest. So the number of [consumers](super::consumers) limits the rate of claims.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::BootTime;
use longshore_engine::{ContainerName, Engine};
use longshore_protocol::broker::{BrokerError, Delivery, dead_letter};
use longshore_protocol::event::Event;
use longshore_protocol::job::{Base, Handover, Job};
use longshore_protocol::{Fence, SnapshotId, wire};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::consumers::{Consumers, FromConsumer};
use super::run;
use super::task::Found;
use crate::disk::records::{AttemptKey, attempt_id_of};
use crate::metrics::CLAIMS;
use crate::output::sender;
use crate::state::context::Context;
use crate::state::handle::AttemptHandle;
use crate::state::host_disk::InUse;
use crate::state::stop::StopReason;

/// The pause before a job that could not be claimed is requeued. Without it, the job would reach the broker's delivery
/// limit within a second.
const AFTER_FAILURE: Duration = Duration::from_secs(3);

/// Claims jobs until the worker stops.
pub(crate) async fn run<E: Engine>(context: Arc<Context<E>>) {
    let stopping = context.shutdown.stopping.clone();
    let mut last = FromConsumer::Pool2;
    while let Some(slot) = stopping.run_until_cancelled(free_slot(&context)).await {
        if let Err(error) = consume(&context, slot, &mut last).await {
            match error {
                BrokerError::Refused { .. } => return context.fail(error.into()),
                BrokerError::Closed => return,
                BrokerError::Lost { .. } => {
                    tracing::info!(%error, "lost the subscription to the job queues; subscribing again");
                }
            }
        }
    }
}

/// Waits until the worker can take a job. That needs a free slot, a valid token, room for more results in the
/// heartbeats (P9), and a reachable Engine with free disk space (P27).
async fn free_slot<E: Engine>(context: &Context<E>) -> OwnedSemaphorePermit {
    context.engine_back().await;
    let slot = Arc::clone(&context.slots).acquire_owned().await;
    context.attempts.values.few_enough().await;
    let _ = context.draining.subscribe().wait_for(|draining| !*draining).await; // P30
    let _ = context.blobs.store.refused.subscribe().wait_for(|refused| !*refused).await;
    // Check the disk last, because the step that had the slot may have filled the disk. Waiting cannot fail, because
    // the context holds the channel's sender.
    let _ = context.host_disk.full.subscribe().wait_for(|full| !*full).await;
    slot.expect("INVARIANT: the slots are never closed")
}

/// Consumes jobs while there is a free slot.
async fn consume<E: Engine>(
    context: &Arc<Context<E>>,
    mut slot: OwnedSemaphorePermit,
    last: &mut FromConsumer,
) -> Result<(), BrokerError> {
    let mut no_room = context.admission.is_full.subscribe();
    // Work out how many jobs the worker may take from the pool's shared queue. The worker's own queue is read even if
    // the host is full, because no other worker can take those jobs.
    let has_room = !*no_room.borrow_and_update();
    let free = || if has_room { context.slots.available_permits() + 1 } else { 0 };
    let mut consumers = Consumers::open(context, free()).await?;
    let mut lost = context.reachable.subscribe();
    let mut full = context.host_disk.full.subscribe();
    let mut draining = context.draining.subscribe();
    let mut refused = context.blobs.store.refused.subscribe();
    loop {
        let delivery = tokio::select! {
            biased;
            () = context.shutdown.stopping.cancelled() => None,
            _ = lost.wait_for(|reachable| !*reachable) => None,
            _ = full.wait_for(|full| *full) => None,
            _ = draining.wait_for(|draining| *draining) => None,
            _ = refused.wait_for(|refused| *refused) => None,
            _ = no_room.wait_for(|no_room| *no_room == has_room) => None,
            () = context.attempts.values.too_many() => None,
            delivery = consumers.next(last) => match delivery? {
                Some(delivery) => Some(delivery),
                None => return Err(BrokerError::Closed),
            },
        };
        let Some((delivery, source)) = delivery else {
            consumers.cancel().await;
            return Ok(());
        };
        // P4: if this job takes the last slot, cancel all consumers before acknowledging it, because an acknowledgement
        // makes the broker deliver the next job. Jobs that the consumers have already received go back to the queue.
        let Ok(another) = Arc::clone(&context.slots).try_acquire_owned() else {
            context.attempt_tasks.spawn(take(Arc::clone(context), delivery, slot, consumers.cancel()));
            return Ok(());
        };
        let surplus = consumers.fit(context, source, free());
        let cancelled = async {
            if let Some(consumer) = surplus {
                consumer.cancel().await;
            }
        };
        context.attempt_tasks.spawn(take(Arc::clone(context), delivery, slot, cancelled));
        slot = another;
    }
}

/// Claims a job and runs it. P4: the delivery is acked only after the future `cancelled` has cancelled all surplus
/// consumers.
async fn take<E: Engine>(
    context: Arc<Context<E>>,
    delivery: Delivery,
    slot: OwnedSemaphorePermit,
    cancelled: impl Future<Output = ()> + Send,
) {
    let delivered = Instant::now();
    let (claimed, ()) = tokio::join!(claim(&context, &delivery), cancelled);
    let (job, attempt) = match claimed {
        Claimed::Accepted(job, attempt) => {
            // If the ack is lost, another worker gets the job too, and the coordinator tells it to abandon the job
            // (P5).
            log_lost_ack(delivery.ack().await);
            (job, attempt)
        }
        // Do not acknowledge the delivery. The broker requeues the job when the stopping worker's connection closes.
        Claimed::Unconfirmed(job, attempt) => (job, attempt),
        Claimed::Duplicate => return log_lost_ack(delivery.ack().await),
        Claimed::Unreadable(reason) => {
            if let Err(error) = dead_letter(&*context.broker, &context.topology, delivery, &reason).await {
                tracing::warn!(%error, "cannot dead-letter an unreadable job; it will be delivered again");
            }
            return;
        }
        Claimed::Failed => {
            let _ = context.shutdown.stopping.run_until_cancelled(tokio::time::sleep(AFTER_FAILURE)).await;
            return log_lost_ack(delivery.requeue().await);
        }
    };
    tracing::info!(step = %job.step, attempt = %context.fence(&attempt.claim), "claimed");
    context.sender_tasks.spawn(sender::run(Arc::clone(&context), attempt.clone()));
    let in_use = use_snapshots(&context, &job);
    run::spawn(&context, *job, attempt, Found::default(), delivered, Some(slot), in_use);
}

/// P27: notes the use of the snapshots that a job starts from, and protects them and the job's own snapshot from
/// eviction.
fn use_snapshots<E: Engine>(context: &Context<E>, job: &Job) -> InUse {
    let own = |execution, attempt| SnapshotId::ephemeral(&Fence { execution, attempt, owner: context.id.clone() });
    let mut held = vec![own(job.execution, job.attempt)];
    let mut used = match &job.base {
        Base::Image { pinned, .. } => pinned.map(SnapshotId::of_image).into_iter().collect(),
        Base::Parent { execution, attempt, snapshot, .. } => {
            held.push(own(*execution, *attempt));
            snapshot.iter().cloned().collect::<Vec<_>>()
        }
    };
    if let Handover::Cached { id } = &job.handover {
        held.push(id.clone());
        used.extend(context.snapshots.under(id));
    }
    if let Some(image) = job.base.image() {
        context.host_caches.note_image(image);
        held.push(SnapshotId::of_image(image));
    }
    for snapshot in &used {
        context.host_disk.note_use(snapshot);
    }
    held.extend(used);
    context.host_disk.hold(held)
}

enum Claimed {
    /// The broker has confirmed the `accepted` event.
    Accepted(Box<Job>, AttemptHandle),
    /// The worker began to stop before the broker confirmed the `accepted` event. The coordinator may have received
    /// that event, so the attempt's end must be reported too.
    Unconfirmed(Box<Job>, AttemptHandle),
    /// The job is a duplicate of an attempt that this worker is running or has already run.
    Duplicate,
    /// The job cannot be decoded (P1).
    Unreadable(wire::Unreadable),
    /// The record could not be written.
    Failed,
}

/// Records the job's attempt on disk, sends the `accepted` event, and waits for the broker to confirm it (P4).
async fn claim<E: Engine>(context: &Context<E>, delivery: &Delivery) -> Claimed {
    let count = |result| metrics::counter!(CLAIMS, "result" => result).increment(1);
    let mut job: Box<Job> = match wire::decode(&delivery.body) {
        Ok(job) => Box::new(job),
        Err(reason) => {
            count("unreadable");
            return Claimed::Unreadable(reason);
        }
    };
    context.config.adapt(&mut job.spec);
    job.spec.features.shape.datasets.iter_mut().for_each(|mount| context.datasets.attach(mount));
    // P33: if the job needs the worker's pass (its proof of identity) and no request for the pass has been answered
    // yet, ask again. The coordinator may have become reachable since the last try.
    let needs_pass =
        !job.spec.features.secrets.is_empty() || job.spec.blobs().next().is_some() || job.control.is_some();
    if needs_pass && context.blobs.store.pass.as_ref().is_some_and(|pass| !pass.was_answered()) {
        context.check_token_briefly().await;
    }
    let claim = attempt_id_of(&job);
    // Treat the job as a duplicate if its container still exists, either kept for a child step or in use by one. The
    // attempt then ran here so long ago that the worker no longer remembers its id.
    let ran_here = context.pool.parked(AttemptKey::of(&claim)).is_some();
    if ran_here || context.containers.has(&ContainerName::of(&context.fence(&claim))) {
        count("duplicate");
        return Claimed::Duplicate;
    }
    let attempt = match context.attempts.claim(&job).await {
        Ok(Some(attempt)) => attempt,
        Ok(None) => {
            count("duplicate");
            return Claimed::Duplicate;
        }
        Err(error) => {
            count("failed");
            tracing::error!(%error, "cannot write the record of a job, which is given back");
            return Claimed::Failed;
        }
    };
    if context.shutdown.stopping.is_cancelled() {
        // Stop the attempt here, because the shutdown's `stop_all` might have run before the attempt was in the table.
        let _ = context.attempts.stop(attempt.key, StopReason::Shutdown);
    }
    attempt.lease.send_modify(|lease| lease.request(BootTime::now())); // P18: must precede sending `accepted`
    let accepted = context.reporter.send(Event::Accepted(claim)).await;
    tokio::select! {
        biased;
        Ok(()) = accepted => {
            count("accepted");
            Claimed::Accepted(job, attempt)
        }
        () = context.shutdown.stopping.cancelled() => Claimed::Unconfirmed(job, attempt),
    }
}

fn log_lost_ack(answer: Result<(), BrokerError>) {
    if let Err(error) = answer {
        tracing::info!(%error, "a delivery could not be acked or given back; it will come again");
    }
}
