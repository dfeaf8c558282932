//! Whether a host has the memory, CPUs and GPUs for a step (`docs/internals/decisions/capacity.md`).
//!
//! A step with resource requirements (a size) is not dispatched until it fits on some worker. Meanwhile one worker
//! reserves room for it.

use longshore_protocol::capacity::Size;
use longshore_protocol::job::Handover;
use longshore_protocol::{RunId, WorkerId};

use super::Core;
use super::ready_step::ready_step;
use crate::journal::JobQueue;
use crate::schedule::{Lane, Needs, Reservation, SAMPLE, WorkerSlots};
use crate::state::{AttemptKey, Run, Stage};

/// A waiting step that needs memory, CPUs or GPUs in addition to a slot.
pub(crate) struct SizedStep {
    pub(crate) wants: Reservation,
    pub(super) needs: Needs,
}

impl Run {
    pub(crate) fn size(&self, index: usize) -> Size {
        Size::of(&self.planned(index).spec)
    }
}

impl Core {
    /// Computes the abilities and resources that a worker needs to run a step. The result depends on which workers
    /// the pool currently has.
    pub(crate) fn needs(&self, run: &Run, index: usize) -> Needs {
        let pool = &run.planned(index).spec.pool;
        let capabilities = run.capabilities_for(index).union(self.needed_for_pins(run, index));
        self.slots.needs(pool, run.abilities(index, capabilities), run.size(index))
    }

    /// If a step needs more GPUs than any eligible worker has, returns the most GPUs that such a worker has. Returns
    /// `None` if some worker has enough, or if the pool has no workers.
    pub(crate) fn too_few_gpus(&self, run: &Run, index: usize) -> Option<u32> {
        let spec = &run.planned(index).spec;
        let wanted = spec.features.shape.gpus;
        let able = || self.slots.able(&spec.pool, run.abilities(index, run.pipeline.needs));
        let counts = || able().map(|(_, slots)| slots.capacity.gpus);
        if wanted == 0 || counts().any(|count| count >= wanted) { None } else { counts().max() }
    }

    /// A waiting step with its resource needs. `None` if the step needs only a slot, or is not waiting to be
    /// dispatched.
    pub(crate) fn sized(&self, id: RunId, index: usize) -> Option<SizedStep> {
        let run = &self.state.runs[&id];
        let size = Some(run.size(index)).filter(|size| *size != Size::NONE)?;
        let lane = Lane::clone(self.ready.lane_of(id, index)?);
        Some(SizedStep {
            wants: Reservation { lane, step: ready_step(run, id, index), size },
            needs: self.needs(run, index),
        })
    }

    /// Whether a worker has enough resources for a step now, after subtracting its attempts and its reservations for
    /// other steps.
    pub(super) fn fits(&self, worker: &WorkerId, step: Option<&SizedStep>) -> bool {
        let (Some(step), Some(slots)) = (step, self.slots.of_worker(worker)) else { return step.is_none() };
        let size = step.wants.size;
        let taken = slots.used + self.kept_for_others(worker, slots, step);
        if size.gpus > slots.capacity.gpus.into() {
            false
        } else if slots.capacity.is_unknown() {
            // An older worker does not check its own capacity, so give it only one memory-limited step at a time. This
            // rule does not apply if all workers of the pool are that old.
            size.memory_bytes == 0 || taken.memory_bytes == 0 || self.slots.of_pool(&slots.pool).measured == 0
        } else {
            slots.capacity.admits(taken, size)
        }
    }

    /// Whether a worker has the resources for a step to be put on its queue. If all slots are busy, a small step can
    /// still be queued in advance. Small means that it needs no more than the worker's resources divided by its number
    /// of slots.
    pub(crate) fn may_queue(&self, worker: &WorkerId, step: Option<&SizedStep>) -> bool {
        let waits_for_slot = |(step, slots): (&SizedStep, &WorkerSlots)| {
            // A sandbox keeps its memory when it gives up its slot.
            self.state.runs[&step.wants.step.run].sandbox(step.wants.step.step).is_none()
                && slots.spare() == 0
                && !slots.capacity.is_unknown()
                && slots.capacity.places_for(step.wants.size) >= slots.slots
                && slots.capacity.holds(step.wants.size)
                && self.kept_for_others(worker, slots, step) == Size::NONE
        };
        self.fits(worker, step) || step.zip(self.slots.of_worker(worker)).is_some_and(waits_for_slot)
    }

    /// The resources on a worker that `step` must leave free because other steps have reserved them. A reservation is
    /// ignored if it is newer than `step`'s own, or if `step` comes before its holder in the fair order.
    fn kept_for_others(&self, worker: &WorkerId, slots: &WorkerSlots, step: &SizedStep) -> Size {
        let earlier = self.reservations.at(worker).iter().take_while(|other| other.lane != step.wants.lane);
        let ahead = earlier.filter(|other| !self.goes_before(&slots.pool, &step.wants.step, &other.step));
        ahead.map(|other| slots.capacity.charge(other.size)).sum()
    }

    /// The workers that are accepting jobs and are eligible to run this waiting step.
    pub(crate) fn hosts_for<'a>(
        &'a self,
        step: &'a SizedStep,
    ) -> impl Iterator<Item = (&'a WorkerId, &'a WorkerSlots)> {
        let known = |worker: &'a WorkerId| Some((worker, self.slots.of_worker(worker)?));
        let hosts: Box<dyn Iterator<Item = _>> = match &step.wants.lane {
            Lane::Pool(pool) | Lane::Able(pool, ..) => Box::new(
                self.slots.able(pool, step.needs.abilities.clone()).filter(|(_, slots)| slots.meets(&step.needs)),
            ),
            Lane::Engine(_, engine, _) => Box::new(self.slots.beside(engine).filter_map(known)),
            Lane::Worker(_, worker, _) => Box::new(known(worker).into_iter()),
        };
        let pool = step.wants.lane.pool();
        let least = step.needs.at_least();
        hosts.filter(move |(_, slots)| slots.slots > 0 && slots.pool == *pool && slots.meets(&least))
    }

    /// Returns the first step of this waiting line if it needs a reservation: no worker has enough free resources for
    /// it, and none are reserved yet. The step must reserve without waiting for a free slot, because smaller steps
    /// would take each slot at once.
    pub(super) fn fits_nowhere(&mut self, lane: &Lane) -> Option<SizedStep> {
        if !lane.is_sized() || self.reservations.worker_of(lane).is_some() {
            return None;
        }
        let first = self.ready.first(lane, &self.shares)?;
        let step = self.sized(first.run, first.step)?;
        let may_queue = |worker: &WorkerId| self.may_queue(worker, Some(&step));
        // A pool-wide lane can have many more hosts than the sample below, and any of them may have room.
        let has_host_with_room = || {
            let mut roomy = self.slots.with_room(lane.pool(), step.wants.size);
            matches!(lane, Lane::Able(..)) && roomy.any(|worker| self.can_run(worker, &step.needs) && may_queue(worker))
        };
        let may_go = self.hosts_for(&step).take(SAMPLE).any(|(worker, _)| may_queue(worker)) || has_host_with_room();
        (!may_go).then_some(step)
    }

    /// Reserves memory, CPUs and GPUs on one worker for a waiting step. An existing reservation stays on its worker. A
    /// new one goes to the worker with the shortest wait, among the least loaded ones.
    pub(super) fn reserve(&mut self, step: &SizedStep) {
        let lane = &step.wants.lane;
        let held = self.reservations.worker_of(lane);
        let serves = |slots: &WorkerSlots| slots.slots > 0 && slots.meets(&step.needs);
        let kept = held.filter(|worker| self.slots.of_worker(worker).is_some_and(serves));
        let wait = |(worker, slots): &(&WorkerId, &WorkerSlots)| {
            (Some(*worker) != held, self.reservations.at(worker).len(), slots.owned + slots.queued)
        };
        let worker = kept.or_else(|| Some(self.hosts_for(step).take(SAMPLE).min_by_key(wait)?.0)).cloned();
        if worker.as_ref() != held {
            self.release_room(lane);
        }
        if let Some(worker) = worker
            && self.reservations.put(&worker, &step.wants)
        {
            self.look_at_lanes_of(&worker);
            self.stop_yielding(lane.pool());
        }
    }

    /// Releases the memory, CPUs and GPUs that were reserved for the first step of this waiting line.
    pub(super) fn release_room(&mut self, lane: &Lane) {
        if let Some(worker) = self.reservations.remove(lane) {
            self.look_at_lanes_of(&worker);
        }
    }

    /// Called when a step has left a waiting line. Resources that were reserved for the step may no longer be needed,
    /// and steps in other lines that were letting it go first may now proceed.
    pub(super) fn lane_shrank(&mut self, lane: &Lane) {
        if self.ready.len(lane) == 0 {
            self.release_room(lane);
        }
        if !matches!(lane, Lane::Pool(_)) {
            self.ready.mark_alike_changed(lane);
        }
    }

    /// Drops the reservations on a worker that no longer takes steps. The affected steps then reserve resources on
    /// another worker.
    pub(super) fn drop_reservations(&mut self, worker: &WorkerId) {
        for Reservation { lane, .. } in self.reservations.at(worker).to_vec() {
            self.reservations.remove(&lane);
            self.ready.mark_changed(lane);
        }
    }

    /// Counts an attempt's memory, CPUs and GPUs as in use on a worker. Called when the attempt was sent to the worker
    /// or accepted by it.
    pub(super) fn add_load(&mut self, key: AttemptKey, worker: &WorkerId) {
        self.loads.put(key, worker, self.state.runs[&key.run].size(key.step));
    }

    /// Makes a step save a snapshot instead of keeping its container for its child, if the host might be too small for
    /// the child. A snapshot can move to another host, but a container cannot.
    pub(super) fn movable(&self, handover: Handover, run: &Run, index: usize, queue: &JobQueue) -> Handover {
        let outgrows = |child: usize| {
            let needs = self.needs(run, child);
            match queue {
                JobQueue::Worker(worker) => !self.can_run(worker, &needs),
                JobQueue::Pool(_) | JobQueue::Pool2(_) => needs.host != Size::NONE,
            }
        };
        let open = |child: &usize| run.steps[*child].stage != Stage::Settled;
        if handover == Handover::Live && run.children_of(run.original(index)).filter(open).any(outgrows) {
            return Handover::Snapshot;
        }
        handover
    }
}
