//! Admits attempts by their memory, processors and devices, in the order in which they ask.
//!
//! A coordinator sends a job where it fits. But older ones do not, and a shared queue cannot, so only this keeps the host
//! from being overfilled. An attempt that waits here holds no container and no lock, so admitted ones never wait for it.

use std::sync::Arc;

use longshore_protocol::capacity::{Capacity, Size};
use longshore_protocol::event::AttemptId;
use longshore_protocol::process::watch;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The host's capacity, and who has or wants a part of it.
#[derive(Debug)]
pub(crate) struct Admission {
    pub(crate) capacity: Capacity,
    /// As the Engine names them.
    devices: Vec<String>,
    /// Oldest first; about one for each slot. INVARIANT: no device is in two.
    line: Mutex<Vec<Place>>,
    /// An attempt waits, or runs alone. Another job would wait here too, so the pool's queues are left to other hosts.
    pub(crate) is_full: watch::Sender<bool>,
}

#[derive(Debug)]
struct Place {
    claim: AttemptId,
    size: Size,
    devices: Vec<String>,
    /// Set until it is admitted.
    waits: Option<oneshot::Sender<Vec<String>>>,
}

/// An attempt's part of the host, or its place in the line. Dropping it gives that up.
#[derive(Debug)]
pub(crate) struct Room {
    admission: Arc<Admission>,
    claim: AttemptId,
    /// Its own, once it is admitted.
    pub(crate) devices: Vec<String>,
}

impl Admission {
    pub(crate) fn new(memory_bytes: Option<u64>, millicpus: Option<u64>, devices: Vec<String>) -> Self {
        let capacity = Capacity { memory_bytes, millicpus, gpus: u32::try_from(devices.len()).unwrap_or(u32::MAX) };
        Self { capacity, devices, line: Mutex::default(), is_full: watch::Sender::new(false) }
    }

    /// Joins the line. The attempt's devices are sent when it is admitted, which may be at once.
    pub(crate) fn ask(self: &Arc<Self>, claim: &AttemptId, size: Size) -> (Room, oneshot::Receiver<Vec<String>>) {
        let (waits, admitted) = oneshot::channel();
        (self.add(Place { claim: claim.clone(), size, devices: Vec::new(), waits: Some(waits) }), admitted)
    }

    /// P10: counts an attempt that the last incarnation had admitted, whether it fits or not. Call before anybody asks.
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

    /// Changes the line, and admits all that fit then.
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
            // Alone also means without the steps that have no limits.
            let charge = self.capacity.charge(place.size);
            let fits = if charge == Size::ALL { is_empty } else { self.capacity.admits(taken, place.size) };
            if let Some(waits) = place.waits.take_if(|_| fits && taken != Size::ALL) {
                place.devices = free.by_ref().take(usize::try_from(place.size.gpus).unwrap_or(0)).cloned().collect();
                let _ = waits.send(place.devices.clone()); // it may just have been stopped
            }
            // Also if it waits: later ones must leave its part alone, or a large step would starve.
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
