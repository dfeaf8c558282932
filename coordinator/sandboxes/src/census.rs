//! Running totals over the leader's sandboxes, so that neither metrics nor the search for room read them all.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_documents::sandboxes::{Phase, Record, SandboxState};
use longshore_protocol::WorkerId;
use longshore_protocol::process::wall_ms;
use parking_lot::Mutex;

use crate::Sandbox;

#[derive(Default)]
pub(crate) struct Census(Mutex<Totals>);

#[derive(Default)]
struct Totals {
    running: u32,
    paused: u32,
    /// The memory of each worker's sandboxes that cannot be evicted.
    fixed_bytes: BTreeMap<WorkerId, u128>,
    /// Each worker's other sandboxes, by their ids.
    evictable: BTreeMap<WorkerId, BTreeMap<String, Arc<Sandbox>>>,
}

/// Counts one sandbox for as long as this value lives.
pub(crate) struct Counted<'a> {
    census: &'a Census,
    record: Arc<Record>,
    phase: Phase,
    fixed_bytes: u128,
}

impl Census {
    /// Counts a sandbox in its current state. `bytes` is the memory that is reserved for it.
    pub(crate) fn count(&self, sandbox: &Arc<Sandbox>, bytes: u64) -> Counted<'_> {
        let record = sandbox.record();
        let phase = record.phase(wall_ms());
        let is_evictable =
            matches!(record.state, SandboxState::Stopped { .. }) && record.container.equipment.fits_a_snapshot();
        let fixed_bytes = if is_evictable { 0 } else { bytes.into() };
        let mut totals = self.0.lock();
        totals.running += u32::from(phase == Phase::Running);
        totals.paused += u32::from(phase == Phase::Paused);
        if let Some(place) = record.place() {
            *totals.fixed_bytes.entry(place.worker.clone()).or_default() += fixed_bytes;
            if is_evictable {
                totals
                    .evictable
                    .entry(place.worker.clone())
                    .or_default()
                    .insert(record.id.clone(), Arc::clone(sandbox));
            }
        }
        Counted { census: self, record, phase, fixed_bytes }
    }

    pub(crate) fn running(&self) -> u32 {
        self.0.lock().running
    }

    pub(crate) fn paused(&self) -> u32 {
        self.0.lock().paused
    }

    /// A worker's paused sandboxes, if evicting them all would leave `wanted` of its `memory` free.
    pub(crate) fn evictable(&self, worker: &WorkerId, memory: u64, wanted: u64) -> Vec<Arc<Sandbox>> {
        let totals = self.0.lock();
        let would_help = totals.fixed_bytes.get(worker).unwrap_or(&0) + u128::from(wanted) <= memory.into();
        totals.evictable.get(worker).filter(|_| would_help).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        let mut totals = self.census.0.lock();
        totals.running -= u32::from(self.phase == Phase::Running);
        totals.paused -= u32::from(self.phase == Phase::Paused);
        let Some(place) = self.record.place() else { return };
        if let Some(bytes) = totals.fixed_bytes.get_mut(&place.worker) {
            *bytes -= self.fixed_bytes;
        }
        if let Some(own) = totals.evictable.get_mut(&place.worker) {
            own.remove(&self.record.id);
        }
    }
}

#[cfg(test)]
mod tests;
