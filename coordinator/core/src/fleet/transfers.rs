//! The snapshots that open runs need: where their copies are, and which transfers are under way (P23).

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::control::Control;
use longshore_protocol::transfer::Location;
use longshore_protocol::{EngineId, RunId, SnapshotId, WorkerId};

use crate::journal::Millis;

/// How long moving an empty snapshot takes: four messages and a `docker load`.
const MOVE_BASE_MS: Millis = 300;

/// The assumed time per MB of a push or a fetch until a transfer has been measured. This is about 1 Gbit/s.
const FIRST_US_PER_MB: u64 = 10_000;

/// Transfers below this size are too small to measure the transfer rate.
const MEASURED_MB_MIN: u64 = 16;

/// After this many consecutive failed transfers, steps stop waiting for a snapshot. The pauses between the transfers
/// add up to 7 s, not counting the workers' own retries.
const FAILURES_MAX: u32 = 4;

/// The maximum number of times that the backoff doubles. The wait after a failure doubles from one tick up to 64.
const DOUBLINGS_MAX: u32 = 6;

#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// The snapshots that open runs need. INVARIANT: each snapshot is used by at least one step or run.
    snapshots: BTreeMap<SnapshotId, Copies>,
    /// The snapshots that each run uses. INVARIANT: the exact reverse of [`Copies::users`].
    of_run: BTreeMap<RunId, BTreeSet<SnapshotId>>,
    /// Unanswered pushes and fetches, each with the tick at which it was last sent. INVARIANT: the exact reverse of
    /// [`Copies::pushing`] and [`Copies::fetching`].
    orders: BTreeMap<WorkerId, BTreeMap<SnapshotId, (Control, u64)>>,
    us_per_mb: Option<u64>,
}

/// Tracks one snapshot's users, transfers and lost copies. This supplements the snapshot lists in workers' heartbeats.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// The runs and steps that use the snapshot. The index identifies the step that produced it, or the data set row
    /// that uses it as an image. The index is `None` if the snapshot is an image for the whole run.
    pub(crate) users: BTreeSet<(RunId, Option<usize>)>,
    /// The workers that have fetched the snapshot. They are recorded here because their heartbeats may take seconds to
    /// list it.
    pub(crate) fetched: BTreeSet<WorkerId>,
    /// Engines on which the snapshot was not found, whatever the journal or a heartbeat says.
    pub(crate) lost: BTreeSet<EngineId>,
    pub(crate) pushed: Option<Location>,
    /// Whether to push all layers, because a host could not get the snapshot's base image.
    pub(crate) whole: bool,
    /// Whether to push ordinary layers, because a host cannot take exchanged ones.
    pub(crate) ordinary: bool,
    pub(crate) pushing: Option<WorkerId>,
    pub(crate) fetching: BTreeSet<WorkerId>,
    failures: u32,
    /// The tick of the last failure, and its reason.
    failed: Option<(u64, String)>,
    /// For each worker whose transfer failed: the earliest tick at which it is told to transfer the snapshot again.
    not_before: BTreeMap<WorkerId, u64>,
}

impl Copies {
    pub(crate) fn fail(&mut self, worker: &WorkerId, reason: String, tick: u64) {
        self.not_before.insert(worker.clone(), tick + (1 << self.failures.min(DOUBLINGS_MAX)));
        self.failures += 1;
        self.failed = Some((tick, reason));
    }

    pub(crate) fn arrived(&mut self, engine: &EngineId) {
        // Reset the failure count only if this host has not lost a copy before. Otherwise a host that keeps fetching
        // and losing the snapshot would keep steps waiting for ever.
        if !self.lost.remove(engine) {
            self.failures = 0;
        }
    }

    pub(crate) fn may_order(&self, worker: &WorkerId, tick: u64) -> bool {
        self.not_before.get(worker).is_none_or(|until| *until <= tick)
    }

    /// Returns the last error if transfers of the snapshot have failed so often that the waiting steps should give up.
    /// Steps that arrive later try the transfer again.
    pub(crate) fn given_up(&self, tick: u64) -> Option<&str> {
        let (at, reason) = self.failed.as_ref()?;
        (self.keeps_failing() && *at == tick).then_some(reason)
    }

    /// Whether the snapshot's last few transfers have all failed.
    pub(crate) fn keeps_failing(&self) -> bool {
        self.failures >= FAILURES_MAX
    }
}

impl Transfers {
    pub(crate) fn add_user(&mut self, snapshot: SnapshotId, run: RunId, step: Option<usize>) -> &mut Copies {
        self.of_run.entry(run).or_default().insert(snapshot.clone());
        let copies = self.snapshots.entry(snapshot).or_default();
        copies.users.insert((run, step));
        copies
    }

    /// Called when a run is settled. Forgets the snapshots that no other run uses.
    pub(crate) fn forget(&mut self, run: RunId) {
        self.forget_where(run, |_| true);
    }

    /// Removes some of a run's [users](Copies::users), and forgets the snapshots that then have no user.
    pub(crate) fn forget_where(&mut self, run: RunId, is_gone: impl Fn(Option<usize>) -> bool) {
        for snapshot in self.of_run.remove(&run).unwrap_or_default() {
            let Some(copies) = self.snapshots.get_mut(&snapshot) else { continue };
            let of_run = (run, None)..=(run, Some(usize::MAX));
            copies.users.extract_if(of_run.clone(), |(_, step)| is_gone(*step)).for_each(drop);
            if copies.users.range(of_run).next().is_some() {
                self.of_run.entry(run).or_default().insert(snapshot);
                continue;
            }
            if copies.users.is_empty()
                && let Some(copies) = self.snapshots.remove(&snapshot)
            {
                for worker in copies.pushing.iter().chain(&copies.fetching) {
                    self.end_order(worker, &snapshot);
                }
            }
        }
    }

    /// The workers that have fetched a snapshot which an open run uses.
    pub(crate) fn with_fetched_copies(&self) -> impl Iterator<Item = &WorkerId> {
        self.snapshots.values().flat_map(|copies| &copies.fetched)
    }

    pub(crate) fn get(&self, snapshot: &SnapshotId) -> Option<&Copies> {
        self.snapshots.get(snapshot)
    }

    pub(crate) fn get_mut(&mut self, snapshot: &SnapshotId) -> Option<&mut Copies> {
        self.snapshots.get_mut(snapshot)
    }

    /// Records that an Engine has pulled or committed a snapshot, even if its copy was lost before.
    pub(crate) fn found(&mut self, snapshot: &SnapshotId, engine: &EngineId) {
        if let Some(copies) = self.snapshots.get_mut(snapshot) {
            copies.lost.remove(engine);
        }
    }

    /// Forgets a push of exchanged layers, so that the snapshot is pushed again with ordinary ones.
    pub(crate) fn require_ordinary(&mut self, snapshot: &SnapshotId) {
        if let Some(copies) = self.snapshots.get_mut(snapshot) {
            copies.ordinary = true;
            copies.pushed = None;
        }
    }

    pub(crate) fn pushed(&self) -> impl Iterator<Item = &Location> {
        self.snapshots.values().filter_map(|copies| copies.pushed.as_ref())
    }

    /// Notes that a push or a fetch was sent.
    pub(crate) fn ordered(&mut self, worker: &WorkerId, snapshot: &SnapshotId, order: Control, tick: u64) {
        self.end_order(worker, snapshot);
        let Some(copies) = self.snapshots.get_mut(snapshot) else { return };
        if matches!(order, Control::Push(_)) {
            copies.pushing = Some(worker.clone());
        } else {
            copies.fetching.insert(worker.clone());
        }
        self.orders.entry(worker.clone()).or_default().insert(snapshot.clone(), (order, tick));
    }

    pub(crate) fn end_order(&mut self, worker: &WorkerId, snapshot: &SnapshotId) -> Option<Control> {
        let (order, _) = self.orders.get_mut(worker)?.remove(snapshot)?;
        if let Some(copies) = self.snapshots.get_mut(snapshot) {
            copies.pushing.take_if(|pushing| pushing == worker);
            copies.fetching.remove(worker);
        }
        Some(order)
    }

    pub(crate) fn orders_of(&self, worker: &WorkerId) -> impl Iterator<Item = (&SnapshotId, &Control)> {
        self.orders.get(worker).into_iter().flatten().map(|(snapshot, (order, _))| (snapshot, order))
    }

    /// The push and fetch commands that were last sent `patience` ticks ago. The caller sends them again.
    pub(crate) fn overdue(&mut self, tick: u64, patience: u64) -> Vec<(WorkerId, Control)> {
        self.orders.retain(|_, orders| !orders.is_empty());
        let mut overdue = Vec::new();
        for (worker, orders) in &mut self.orders {
            for (order, sent) in orders.values_mut().filter(|(_, sent)| *sent + patience <= tick) {
                *sent = tick;
                overdue.push((worker.clone(), order.clone()));
            }
        }
        overdue
    }

    /// Updates the estimated transfer rate. Each measurement has a weight of one quarter, so the estimate follows the
    /// last few transfers.
    pub(crate) fn measured(&mut self, bytes: u64, took_ms: Millis) {
        let mb = bytes / 1_000_000;
        if mb >= MEASURED_MB_MIN {
            let rate = took_ms.saturating_mul(1000) / mb;
            self.us_per_mb = Some(self.us_per_mb.map_or(rate, |before| before / 4 * 3 + rate / 4));
        }
    }

    /// How long it would take until another host has a snapshot of this size.
    pub(crate) fn cost_ms(&self, bytes: u64, is_pushed: bool) -> Millis {
        let one_way = (bytes / 1_000_000).saturating_mul(self.us_per_mb.unwrap_or(FIRST_US_PER_MB)) / 1000;
        MOVE_BASE_MS + if is_pushed { one_way } else { 2 * one_way }
    }
}
