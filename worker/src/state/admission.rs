//! Admits attempts, in order of arrival, when the host has enough memory, CPUs and devices for them.
//!
//! The coordinator sends a job to a host where it fits. But older coordinators do not check that, and a job in a shared
//! queue can go to any host. So only this module reliably keeps the host from being overcommitted. An attempt that is
//! waiting here holds no container and no lock, so it never blocks an admitted attempt.

use std::sync::Arc;

use longshore_protocol::capacity::{Capacity, Size};
use longshore_protocol::event::AttemptId;
use longshore_protocol::process::watch;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The host's capacity, and the attempts that hold or are waiting for a part of it.
#[derive(Debug)]
pub(crate) struct Admission {
    pub(crate) capacity: Capacity,
    /// The host's devices, by the names that the Engine uses.
    devices: Vec<String>,
    /// The admitted and waiting attempts, oldest first, with about one entry per slot. INVARIANT: no device is assigned
    /// to two entries.
    line: Mutex<Vec<Place>>,
    /// True while an attempt is waiting for capacity, or needs the whole host. The worker then takes no jobs from the
    /// pool's shared queues, because those jobs would have to wait too.
    pub(crate) is_full: watch::Sender<bool>,
}

#[derive(Debug)]
struct Place {
    claim: AttemptId,
    size: Size,
    devices: Vec<String>,
    /// The channel that tells the attempt of its admission and its devices. `None` once the attempt is admitted.
    waits: Option<oneshot::Sender<Vec<String>>>,
}

/// An attempt's share of the host, or its place in the queue. Dropping this value releases either one.
#[derive(Debug)]
pub(crate) struct Room {
    admission: Arc<Admission>,
    claim: AttemptId,
    /// The attempt's devices, once it has been admitted.
    pub(crate) devices: Vec<String>,
}

impl Admission {
    pub(crate) fn new(memory_bytes: Option<u64>, millicpus: Option<u64>, devices: Vec<String>) -> Self {
        let capacity = Capacity { memory_bytes, millicpus, gpus: u32::try_from(devices.len()).unwrap_or(u32::MAX) };
        Self { capacity, devices, line: Mutex::default(), is_full: watch::Sender::new(false) }
    }

    /// Adds an attempt to the admission queue. The attempt's devices are sent when it is admitted, which may be at
    /// once.
    pub(crate) fn ask(self: &Arc<Self>, claim: &AttemptId, size: Size) -> (Room, oneshot::Receiver<Vec<String>>) {
        let (waits, admitted) = oneshot::channel();
        (self.add(Place { claim: claim.clone(), size, devices: Vec::new(), waits: Some(waits) }), admitted)
    }

    /// P10: reserves capacity for an attempt that was admitted before the worker's restart, even if the attempt no
    /// longer fits. Call before any new attempt asks for admission.
    pub(crate) fn adopt(self: &Arc<Self>, claim: &AttemptId, size: Size, devices: Vec<String>) -> Room {
        self.add(Place { claim: claim.clone(), size, devices, waits: None })
    }

    /// The attempts that are not admitted yet.
    pub(crate) fn waiting(&self) -> Vec<AttemptId> {
        self.line.lock().iter().filter(|place| place.waits.is_some()).map(|place| place.claim.clone()).collect()
    }

    fn add(self: &Arc<Self>, place: Place) -> Room {
        let room = Room { admission: Arc::clone(self), claim: place.claim.clone(), devices: place.devices.clone() };
        self.change(|line| line.push(place));
        room
    }

    /// Changes the queue, and then admits all attempts that fit.
    fn change(&self, change: impl FnOnce(&mut Vec<Place>)) {
        let mut line = self.line.lock();
        change(&mut line);
        let admitted = || line.iter().filter(|place| place.waits.is_none());
        let mut taken: Size = admitted().map(|place| self.capacity.charge(place.size)).sum();
        let mut is_empty = admitted().next().is_none();
        let mut free: Vec<&String> = self.devices.iter().collect();
        free.retain(|device| !admitted().any(|place| place.devices.contains(device)));
        let mut free = free.into_iter();
        for place in line.iter_mut().filter(|place| place.waits.is_some()) {
            // A step that must run alone does not share the host even with steps that have no limits.
            let charge = self.capacity.charge(place.size);
            let fits = if charge == Size::ALL { is_empty } else { self.capacity.admits(taken, place.size) };
            if let Some(waits) = place.waits.take_if(|_| fits && taken != Size::ALL) {
                place.devices = free.by_ref().take(usize::try_from(place.size.gpus).unwrap_or(0)).cloned().collect();
                let _ = waits.send(place.devices.clone()); // fails if the attempt was just stopped
            }
            // Count the attempt even if it is still waiting. Later attempts must not take its share, or a large step
            // would starve.
            taken = taken + charge;
            is_empty = false;
        }
        let is_full = taken == Size::ALL || line.iter().any(|place| place.waits.is_some());
        self.is_full.send_if_modified(|was_full| std::mem::replace(was_full, is_full) != is_full);
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.admission.change(|line| line.retain(|place| place.claim != self.claim));
    }
}
