//! How much of each worker's capacity is taken by attempts, or reserved for steps that wait for room.

use std::collections::BTreeMap;

use longshore_protocol::WorkerId;
use longshore_protocol::capacity::{Capacity, Size};

use super::ready::{Lane, ReadyStep};
use crate::state::AttemptKey;

/// The attempts that need memory, CPUs or GPUs, and that a worker is running or has in its own queue.
#[derive(Debug, Default)]
pub(crate) struct Loads {
    attempts: BTreeMap<AttemptKey, (WorkerId, Size)>,
    /// For each worker, the number of attempts with each resource requirement. INVARIANT: this matches `attempts`
    /// exactly, and has no empty maps or zero counts.
    workers: BTreeMap<WorkerId, BTreeMap<Size, usize>>,
}

impl Loads {
    pub(crate) fn put(&mut self, key: AttemptKey, worker: &WorkerId, size: Size) {
        if size != Size::NONE {
            self.remove(key);
            self.attempts.insert(key, (worker.clone(), size));
            *self.workers.entry(worker.clone()).or_default().entry(size).or_default() += 1;
        }
    }

    pub(crate) fn remove(&mut self, key: AttemptKey) {
        let Some((worker, size)) = self.attempts.remove(&key) else { return };
        let sizes = self.workers.get_mut(&worker).expect("an attempt names a worker with a load");
        let count = sizes.get_mut(&size).expect("an attempt names a size of its worker");
        *count -= 1;
        if *count == 0 {
            sizes.remove(&size);
        }
        if sizes.is_empty() {
            self.workers.remove(&worker);
        }
    }

    /// The total resources that a worker's attempts take.
    pub(crate) fn of(&self, worker: &WorkerId, capacity: Capacity) -> Size {
        self.workers.get(worker).into_iter().flatten().map(|(size, count)| capacity.charge(*size).times(*count)).sum()
    }
}

/// The memory, CPUs and GPUs that workers reserve for steps that currently fit nowhere. Without reservations, smaller
/// steps would take whatever becomes free. Only the first step of a [`Lane`] has a reservation, and only on one worker,
/// so the other hosts stay busy.
#[derive(Debug, Default)]
pub(crate) struct Reservations {
    /// Each worker's reservations, oldest first. INVARIANT: no list is empty.
    lines: BTreeMap<WorkerId, Vec<Reservation>>,
    /// The worker that holds each lane's reservation. INVARIANT: the exact reverse of `lines`.
    workers: BTreeMap<Lane, WorkerId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reservation {
    pub(crate) lane: Lane,
    pub(crate) step: ReadyStep,
    pub(crate) size: Size,
}

impl Reservations {
    /// Adds a reservation to a worker's list. If the same waiting line already has a reservation there, it keeps its
    /// position. Returns whether anything has changed.
    pub(crate) fn put(&mut self, worker: &WorkerId, wanted: &Reservation) -> bool {
        let line = self.lines.entry(worker.clone()).or_default();
        if let Some(held) = line.iter_mut().find(|held| held.lane == wanted.lane) {
            return std::mem::replace(held, wanted.clone()) != *wanted;
        }
        line.push(wanted.clone());
        let before = self.workers.insert(wanted.lane.clone(), worker.clone());
        debug_assert!(before.is_none(), "a lane gives up one reservation before it takes another");
        true
    }

    /// Removes a lane's reservation, and returns the worker that held it.
    pub(crate) fn remove(&mut self, lane: &Lane) -> Option<WorkerId> {
        let worker = self.workers.remove(lane)?;
        let line = self.lines.get_mut(&worker).expect("a lane names a worker with a line");
        line.retain(|held| held.lane != *lane);
        if line.is_empty() {
            self.lines.remove(&worker);
        }
        Some(worker)
    }

    pub(crate) fn worker_of(&self, lane: &Lane) -> Option<&WorkerId> {
        self.workers.get(lane)
    }

    pub(crate) fn at(&self, worker: &WorkerId) -> &[Reservation] {
        self.lines.get(worker).map_or(&[], Vec::as_slice)
    }
}
