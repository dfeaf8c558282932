//! Applies the coordinator's control messages, which describe the desired state of this worker's attempts (P22). Every
//! message is idempotent.

use std::sync::Arc;

use futures_util::future::join_all;
use longshore_engine::BootTime;
use longshore_engine::Engine;
use longshore_protocol::broker::{BrokerError, Consumer, Delivery, dead_letter};
use longshore_protocol::control::{Control, ControlMessage};
use longshore_protocol::event::AttemptId;
use longshore_protocol::inventory::OLD_LEADER_PROBE;
use longshore_protocol::process::{self, blocking, watch};
use longshore_protocol::{Epoch, SnapshotId, wire};
use tokio::sync::mpsc;

use crate::debug;
use crate::disk::records::AttemptKey;
use crate::error::WorkerError;
use crate::metrics::FENCED;
use crate::state::context::Context;
use crate::state::lease::Lease;
use crate::state::stop::StopReason;
use crate::transfer::{Order, Orders};
use crate::workspace::{commit, evict};

/// How many control messages are prefetched. They are handled one after the other, so prefetching only saves round
/// trips.
const PREFETCH: u16 = 16;

/// How many removals can be queued for the Engine. Each takes a few hundred bytes, and a first cleanup may order
/// thousands. If the queue is full, further removals are dropped, and their files stay until disk space is needed.
/// Waiting instead would let an unresponsive Engine delay urgent messages such as `abandon`.
const REMOVALS_MAX: usize = 65_536;

/// What is to be removed from the Engine.
enum Removal {
    Snapshot(SnapshotId),
    /// An attempt's snapshot, and the container that was kept for its child step.
    FilesOf(AttemptId),
}

/// Obeys control messages until the worker has stopped.
pub(super) async fn run<E: Engine>(
    context: Arc<Context<E>>,
    epoch: Epoch,
    orders: Arc<Orders<E>>,
    evictions: watch::Sender<Vec<SnapshotId>>,
) {
    let Some(mut consumer) = consume(&context).await else { return };
    let (removals, queued) = mpsc::channel(REMOVALS_MAX);
    let mut controller = Controller { context: &context, epoch, removals, orders, evictions };
    let stopped = context.shutdown.stopped.clone();
    let obeying = async {
        while let Some(Some(delivery)) = stopped.run_until_cancelled(consumer.next()).await {
            if let Err(error) = controller.handle(delivery).await {
                return context.fail(error);
            }
        }
        consumer.cancel().await;
    };
    tokio::select! {
        biased;
        () = obeying => {}
        () = remove_all(&context, queued) => {}
    }
}

/// Consumes the worker's control queue. `None` if the worker must stop.
async fn consume<E: Engine>(context: &Context<E>) -> Option<Consumer> {
    let queue = context.topology.control(&context.id);
    loop {
        match context.shutdown.stopped.run_until_cancelled(context.broker.consume(&queue, PREFETCH)).await? {
            Ok(consumer) => return Some(consumer),
            Err(BrokerError::Lost { .. }) => tokio::task::yield_now().await,
            Err(error) => {
                context.fail(error.into());
                return None;
            }
        }
    }
}

struct Controller<'a, E> {
    context: &'a Arc<Context<E>>,
    /// The highest leader epoch in any control message that the worker has accepted.
    epoch: Epoch,
    removals: mpsc::Sender<Removal>,
    orders: Arc<Orders<E>>,
    evictions: watch::Sender<Vec<SnapshotId>>,
}

impl<E: Engine> Controller<'_, E> {
    /// Obeys all messages of a delivery, then acks it.
    async fn handle(&mut self, delivery: Delivery) -> Result<(), WorkerError> {
        let (messages, unreadable) = wire::decode_some::<ControlMessage>(&delivery.body);
        let mut settled = Vec::new();
        for message in messages {
            if self.accept(&message).await? {
                self.obey(message.control, &mut settled).await?;
            }
        }
        // Delete the attempts' records concurrently, so that the deletions share one disk write.
        join_all(settled.into_iter().map(|key| self.context.attempts.forget(key))).await;
        if let Some(reason) = unreadable {
            // P1: an unreadable message is dead-lettered.
            if let Err(error) = dead_letter(&*self.context.broker, &self.context.topology, delivery, &reason).await {
                tracing::warn!(%error, "cannot dead-letter an unreadable control message; it will be delivered again");
            }
        } else if let Err(error) = delivery.ack().await {
            tracing::debug!(%error, "cannot ack a control message; it will be delivered again");
        }
        Ok(())
    }

    /// P22: returns `false` for a stale message, which is dropped. If the message has a newer leader epoch, saves the
    /// epoch to disk before the message is obeyed.
    async fn accept(&mut self, message: &ControlMessage) -> Result<bool, WorkerError> {
        let ControlMessage { epoch, worker, incarnation, control } = message;
        let stale = if *worker != self.context.id {
            Some("worker")
        } else if *incarnation != self.context.incarnation {
            Some("incarnation")
        } else if *epoch < self.epoch {
            Some("epoch")
        } else {
            None
        };
        if let Some(kind) = stale {
            metrics::counter!(FENCED, "kind" => kind).increment(1);
            tracing::debug!(kind, ?control, "dropped a stale control message");
            return Ok(false);
        }
        if *epoch > self.epoch {
            let disk = Arc::clone(&self.context.disk);
            let epoch = *epoch;
            blocking(move || disk.set_epoch(epoch)).await?;
            self.epoch = epoch;
        }
        process::obeys(*epoch);
        Ok(true)
    }

    /// Applies one control message. Attempts whose results the coordinator acknowledges are only added to `settled`,
    /// and the caller deletes their records.
    async fn obey(&self, control: Control, settled: &mut Vec<AttemptKey>) -> Result<(), WorkerError> {
        let attempts = &self.context.attempts;
        self.context.inventory.send_if_modified(|inventory| inventory.hear(&control));
        match control {
            Control::Abandon { claim } => self.abandon(&claim).await,
            Control::Go { claim } => {
                let length = self.context.config.lease;
                attempts.update_lease(AttemptKey::of(&claim), |lease| lease.go(BootTime::now(), length));
            }
            Control::Heard { stamp_ms, claims } => {
                for claim in claims {
                    let heard = |lease: &mut Lease| lease.heard(BootTime(stamp_ms), BootTime::now());
                    attempts.update_lease(AttemptKey::of(&claim), heard);
                }
            }
            // P33: the coordinator withheld the secrets because this worker has no pass (proof of identity) yet. The
            // next heartbeat asks for them again.
            Control::Secrets { lacks_pass: true, .. } if self.context.blobs.store.can_get_pass() => {}
            Control::Secrets { claim, answer, .. } => {
                if let Some(answer) = self.context.keys.open(answer) {
                    attempts.give_secrets(AttemptKey::of(&claim), answer);
                } else {
                    tracing::warn!(attempt = %self.context.fence(&claim), "cannot decrypt secrets; asking again");
                }
            }
            Control::Cancel { claim, by, at_once } => {
                // A cancellation has no effect if the attempt has already finished, or if this worker has no record of
                // it.
                let _ = attempts.stop(AttemptKey::of(&claim), StopReason::Cancelled(by));
                if at_once {
                    attempts.stop_collecting(AttemptKey::of(&claim));
                }
            }
            Control::Settled { claim } => {
                let key = AttemptKey::of(&claim);
                if attempts.is_finished(key) {
                    settled.push(key);
                }
            }
            Control::Listed { .. } | Control::List => {}
            Control::Sync => self.context.reporter.send_records().await,
            Control::Resend { claim, stored } => attempts.resend(AttemptKey::of(&claim), stored),
            Control::Stored { claim, stored } => attempts.stored(AttemptKey::of(&claim), stored),
            Control::Follow { claim, followed } => attempts.follow(AttemptKey::of(&claim), followed),
            Control::Release { claim } => self.remove_later(Removal::FilesOf(claim)),
            Control::RemoveSnapshot { snapshot } => {
                self.orders.release(&snapshot).await;
                self.remove_snapshot(snapshot);
            }
            Control::Push(push) => self.orders.start(Order::Push(push)),
            Control::Fetch(fetch) => self.orders.start(Order::Fetch(fetch)),
            Control::Resolve { run, reference, pull, images } => {
                self.orders.start(Order::Resolve { run, reference, pull, images });
            }
            Control::Scan { run, dataset } => {
                if let Some(dataset) = self.context.datasets.get(&dataset) {
                    dataset.asked.send_if_modified(|runs| runs.insert(run));
                }
            }
            Control::Evict { snapshots } => {
                // A leader before 0.5.0 has taken over, and it cannot read output that shares a body.
                if snapshots.iter().any(|snapshot| snapshot.as_str() == OLD_LEADER_PROBE) {
                    attempts.stop_all_gathering();
                }
                self.evictions.send_replace(snapshots);
            }
            Control::Drain { draining } => self.drain(draining).await,
            Control::Debug { session } => debug::relay::start(self.context, session),
            Control::Refused { reason } => return Err(WorkerError::Refused { reason }),
        }
        Ok(())
    }

    /// P5, P12: kills an attempt, removes its record, its spool and its files, and reports nothing.
    async fn abandon(&self, claim: &AttemptId) {
        let key = AttemptKey::of(claim);
        // If the attempt is still running, its own task removes everything, starting with the container.
        if let Some(finished) = self.context.attempts.stop(key, StopReason::Abandoned) {
            self.context.attempts.forget(key).await;
            // Remove only the attempt's own files, because other runs might use a snapshot that has a cache key.
            let own = SnapshotId::ephemeral(&self.context.fence(claim));
            if finished.result.parked || finished.result.snapshot.as_ref() == Some(&own) {
                self.remove_later(Removal::FilesOf(claim.clone()));
            }
        }
    }

    /// P30: starts or stops draining, and saves that state for the next start. A failure to save is only logged,
    /// because a worker whose disk is full must still drain.
    async fn drain(&self, draining: bool) {
        let disk = Arc::clone(&self.context.disk);
        if let Err(error) = blocking(move || disk.set_draining(draining)).await {
            tracing::warn!(%error, draining, "cannot store whether this worker is drained");
        }
        tracing::info!("{}", if draining { "drained: no longer accepting jobs" } else { "accepting jobs again" });
        self.context.draining.send_replace(draining);
    }

    /// Queues a snapshot for removal. The name comes from outside the worker, so only Longshore's own snapshots are
    /// accepted.
    fn remove_snapshot(&self, snapshot: SnapshotId) {
        if snapshot.as_str().starts_with("longshore/") {
            self.remove_later(Removal::Snapshot(snapshot));
        } else {
            tracing::warn!(%snapshot, "refusing to remove a snapshot that is not Longshore's");
        }
    }

    fn remove_later(&self, removal: Removal) {
        if let Err(error) = self.removals.try_send(removal) {
            tracing::warn!(%error, "too many removals are waiting; this one is skipped");
        }
    }
}

async fn remove_all<E: Engine>(context: &Arc<Context<E>>, mut queued: mpsc::Receiver<Removal>) {
    while let Some(removal) = queued.recv().await {
        context.engine_back().await;
        match removal {
            Removal::Snapshot(snapshot) => commit::remove_snapshot(context, &snapshot).await,
            Removal::FilesOf(claim) => {
                // The removal runs to completion even if the worker stops.
                let releasing = Arc::clone(context);
                context.cleanups.run(async move { evict::discard_files(&releasing, &claim).await }).await;
            }
        }
    }
}
