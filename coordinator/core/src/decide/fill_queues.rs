//! Chooses which ready step is dispatched next.
//!
//! A queue has *room* if it is allowed another job, which can be before a slot is free. Ready steps wait in *lanes*,
//! grouped by the workers that they can go to. A change of room, fair shares or concurrency groups marks the affected
//! lanes, and only marked lanes are checked.

use std::sync::Arc;

use longshore_protocol::capacity::Size;
use longshore_protocol::{PoolName, RunId, WorkerId};

use super::ready_step::ready_step;
use super::room::SizedStep;
use super::{Core, Decision};
use crate::journal::{JobQueue, Millis};
use crate::schedule::{GroupMember, GroupName, Lane, ReadyStep, WorkerSlots, is_behind};
use crate::state::Run;

impl Core {
    /// Makes a step ready. It then waits for a place in its concurrency group, and after that for room on a queue.
    pub(super) fn make_ready(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        if self.ready.lane_of(id, index).is_some() {
            return;
        }
        self.demands.remove(id, index);
        // P26: among other things, wait for an earlier attempt of this step that is still running. A cancelled step's
        // attempt keeps running if other steps are waiting to reuse its result.
        if self.waits_for_images(id, index, out)
            || self.waits_for_datasets(id, index, now, out)
            || (self.has_current_datasets(id, index) && self.tries_cache(id, index, now, out))
            || self.state.step(id, index).runs_detached()
        {
            return self.leave_group(id, index);
        }
        let Some(lane) = self.lane(id, index, now, out) else { return self.leave_group(id, index) };
        let run = &self.state.runs[&id];
        if let Some((name, group_member)) = group_member(run, id, index)
            && !self.groups.holds(&name, id, index)
        {
            return self.groups.wait(name, &group_member); // comes back here when it is admitted
        }
        let step = ready_step(run, id, index);
        let weight = self.config.weight(&run.tenant);
        self.shares.waits(lane.pool(), &step.tenant, weight, id);
        if let Lane::Engine(_, engine, _) = &lane {
            self.add_demand(id, index, Some(engine.clone()), now);
        }
        self.note_wait_for_host(id, index, &lane);
        self.ready.put(lane, &step);
    }

    /// Dispatches waiting steps to the job queues that have room, in fair-share order. Returns `false` once nothing is
    /// left to do.
    pub(super) fn fill_queues(&mut self, now: Millis, out: &mut Decision) -> bool {
        let admitted = self.groups.admit();
        if !admitted.is_empty() {
            self.changed.extend(admitted);
            return true;
        }
        self.shares.time_passed(now);
        let Some(lane) = self.ready.next_changed() else { return false };
        let mut dispatched = false;
        let mut too_large = None;
        while self.changed.is_empty()
            && self.lane_has_room(&lane, None)
            && let Some(step) = self.ready.first(&lane, &self.shares)
        {
            let sized = self.sized(step.run, step.step);
            if sized.is_some() && !self.lane_has_room(&lane, sized.as_ref()) {
                too_large = sized;
                break;
            }
            if self.stays_movable(&lane, &step) || self.yields(&lane, &step) {
                // If no slot is free, the lane is checked again when one becomes free.
                if self.has_free_slot(&lane) {
                    self.yielding.entry(lane.pool().clone()).or_default().insert(lane.clone());
                }
                break;
            }
            dispatched = true;
            self.dispatch(step.run, step.step, sized.as_ref(), now, out);
        }
        // Release the resources reserved for this lane only now, after it has dispatched every step that fits.
        // Releasing them earlier would let other lanes' reservations go first.
        if dispatched {
            self.release_room(&lane);
        }
        if let Some(step) = too_large.or_else(|| self.fits_nowhere(&lane)) {
            self.reserve(&step);
        }
        if !self.changed.is_empty() {
            self.ready.mark_changed(lane.clone());
        }
        if matches!(lane, Lane::Pool(_) | Lane::Able(..)) && (dispatched || self.ready.len(&lane) == 0) {
            self.stop_yielding(lane.pool());
        }
        true
    }

    /// Checks again the lanes (waiting lines) that were letting a step of a pool-wide lane go first. Called when that
    /// pool-wide lane has advanced.
    pub(super) fn stop_yielding(&mut self, pool: &PoolName) {
        for lane in self.yielding.remove(pool).unwrap_or_default() {
            self.ready.mark_changed(lane);
        }
    }

    /// Whether `step` must wait so that a step from another lane (waiting line) can have the slot. Fairness between
    /// lanes must be enforced here, because a worker always prefers its own job queue to the pool's queue.
    fn yields(&mut self, lane: &Lane, step: &ReadyStep) -> bool {
        let pool = lane.pool();
        if self.ready.able_lanes(pool).iter().any(|able| able != lane && self.leaves_slot_to(able, lane, step)) {
            return true;
        }
        if matches!(lane, Lane::Pool(_)) {
            return false;
        }
        if !matches!(lane, Lane::Able(..))
            && self.ready.alike(lane).iter().any(|other| other != lane && self.has_turn_before(other, step))
        {
            return true;
        }
        let pools_lane = Lane::Pool(pool.clone());
        let first = self.ready.first(&pools_lane, &self.shares);
        let of_tenant = self.ready.first_of(&pools_lane, &step.tenant, &self.shares);
        first.iter().chain(&of_tenant).any(|other| self.goes_before(pool, other, step))
            || self.shares.less_is_queued(pool, &step.tenant, step.run)
    }

    /// Whether `other`, another waiting line for the same host, has a step that can be dispatched and comes before
    /// `step` in the fair order.
    fn has_turn_before(&mut self, other: &Lane, step: &ReadyStep) -> bool {
        self.ready.first(other, &self.shares).is_some_and(|first| {
            first.turn(other.pool(), &self.shares) < step.turn(other.pool(), &self.shares)
                && self.lane_has_room(other, self.sized(first.run, first.step).as_ref())
        })
    }

    /// Whether `step` must leave a slot free for the first step of `able`, a waiting line for steps that need special
    /// capabilities or resources (P28). Such steps are dispatched only to free slots. So while one of them is next in
    /// the fair order, other steps must not take a free slot or be queued in advance, or no slot would ever be free.
    fn leaves_slot_to(&mut self, able: &Lane, lane: &Lane, step: &ReadyStep) -> bool {
        let Lane::Able(pool, needs, _) = able else { return false };
        let is_ahead = match lane {
            Lane::Pool(_) => self.queued_in(pool) >= self.slots.of_pool(pool).spare,
            Lane::Able(..) | Lane::Engine(..) | Lane::Worker(..) => !self.has_free_slot(lane),
        };
        let competes = if is_ahead {
            self.slots.able(pool, needs.clone()).any(|(_, slots)| slots.slots > 0)
        } else {
            // The pool's general lane need not leave a free slot, because the lanes with special needs were checked
            // before it and have had their chance.
            !matches!(lane, Lane::Pool(_)) && self.lane_has_room(able, None)
        };
        let Some(first) = competes.then(|| self.ready.first(able, &self.shares)).flatten() else { return false };
        if !self.goes_before(pool, &first, step) && !first.precedes(step) {
            return false;
        }
        // Check that the other lane's step fits before leaving the slot to it. A slot is of no use to a step that waits
        // for memory.
        let Some(sized) = self.sized(first.run, first.step) else { return true };
        if is_ahead {
            self.reservations.worker_of(able).is_none_or(|worker| self.fits(worker, Some(&sized)))
                && self.slots.able(pool, needs.clone()).any(|(_, slots)| slots.slots > 0 && slots.meets(&sized.needs))
        } else {
            self.lane_has_room(able, Some(&sized))
        }
    }

    /// Whether `first` comes before `step` in the fair-share order.
    pub(super) fn goes_before(&self, pool: &PoolName, first: &ReadyStep, step: &ReadyStep) -> bool {
        if first.tenant != step.tenant {
            return self.shares.of_tenant(pool, &first.tenant) < self.shares.of_tenant(pool, &step.tenant);
        }
        let received = self.shares.of_runs(pool, &step.tenant);
        let behind = first.priority == step.priority && is_behind(received(first.run), received(step.run));
        first.priority > step.priority || behind
    }

    pub(super) fn has_free_slot(&self, lane: &Lane) -> bool {
        let free = |worker: &WorkerId| self.slots.of_worker(worker).is_some_and(|slots| slots.free() > slots.queued);
        match lane {
            Lane::Pool(pool) => self.slots.of_pool(pool).spare > 0,
            Lane::Able(..) => self.lane_has_room(lane, None),
            Lane::Engine(_, engine, _) => self.slots.beside(engine).any(free),
            Lane::Worker(_, worker, _) => free(worker),
        }
    }

    /// Whether a step from this waiting line can be dispatched now. If `sized` is given, its memory, CPUs and GPUs must
    /// fit too. Otherwise only slots are checked.
    fn lane_has_room(&self, lane: &Lane, sized: Option<&SizedStep>) -> bool {
        match lane {
            Lane::Pool(pool) => self.pool_has_room(pool),
            Lane::Able(pool, needs, _) => self.open_anywhere(pool, needs.clone(), sized).next().is_some(),
            // P23: do not queue steps on a busy host if idle hosts could run them. Once a job is queued, it cannot move
            // to another host.
            Lane::Engine(pool, _, _)
                if self.slots.idle(pool).next().is_some()
                    && self.ready.len(lane) <= self.slots.of_pool(pool).spare
                    && !self.has_free_slot(lane) =>
            {
                false
            }
            Lane::Engine(pool, engine, _) => {
                self.slots.beside(engine).any(|worker| self.worker_has_room(pool, worker, sized))
            }
            Lane::Worker(pool, worker, _) => self.worker_has_room(pool, worker, sized),
        }
    }

    /// Counts the jobs that are waiting in a pool's two shared queues. P28: only newer workers read the second queue,
    /// so its count is capped at their number of slots. Otherwise a backlog there would keep older workers idle.
    pub(crate) fn queued_in(&self, pool: &PoolName) -> usize {
        let second = self.fleet.queues.len(&JobQueue::Pool2(pool.clone())).min(self.slots.of_pool(pool).pool2_slots);
        second + self.fleet.queues.len(&JobQueue::Pool(pool.clone()))
    }

    pub(super) fn pool_has_room(&self, pool: &PoolName) -> bool {
        self.slots.of_pool(pool).has_room(self.queued_in(pool))
    }

    pub(super) fn worker_has_room(&self, pool: &PoolName, worker: &WorkerId, sized: Option<&SizedStep>) -> bool {
        let Some(slots) = self.slots.of_worker(worker).filter(|slots| slots.pool == *pool) else { return false };
        slots.has_room(self.slots.of_pool(pool), self.queued_in(pool)) && self.may_queue(worker, sized)
    }

    /// Returns the older run in the same concurrency group that must finish before this run can start.
    pub(crate) fn run_before(&self, id: RunId) -> Option<RunId> {
        self.run_groups.runs(&run_group(&self.state.runs[&id])?).next().filter(|first| *first != id)
    }

    /// Called when a job was put on a queue or taken from it.
    pub(super) fn queue_changed(&mut self, queue: &JobQueue) {
        match queue {
            JobQueue::Pool(pool) | JobQueue::Pool2(pool) => {
                self.ready.mark_pool_changed(pool);
                self.stop_yielding(pool);
            }
            JobQueue::Worker(worker) => _ = self.outdated_slots.insert(worker.clone()),
        }
    }

    /// Removes a step from the line in which it was waiting to be dispatched.
    pub(super) fn leave_lane(&mut self, id: RunId, index: usize) {
        self.demands.remove(id, index);
        if self.ready.lane_of(id, index).is_none() {
            return;
        }
        let step = ready_step(&self.state.runs[&id], id, index);
        if let Some(lane) = self.ready.remove(&step) {
            self.shares.stops_waiting(lane.pool(), &step.tenant, id);
            self.lane_shrank(&lane);
        }
    }

    /// Decides again where each step of a waiting line can run. This also covers the lines that wait for the same
    /// workers with different resource needs.
    pub(super) fn place_again(&mut self, lane: &Lane) {
        let steps: Vec<_> = self.ready.alike(lane).iter().flat_map(|lane| self.ready.steps_in(lane)).collect();
        for (run, step) in steps {
            self.leave_lane(run, step);
            self.changed.insert((run, step));
        }
    }

    pub(super) fn leave_group(&mut self, id: RunId, index: usize) {
        if let Some((name, group_member)) = group_member(&self.state.runs[&id], id, index)
            && !self.state.step(id, index).runs_detached()
        {
            self.groups.leave(&name, &group_member);
        }
    }

    /// Recomputes the slots of the workers whose attempts or jobs have changed.
    pub(super) fn update_outdated_slots(&mut self) {
        while let Some(worker) = self.outdated_slots.pop_first() {
            self.update_slots(&worker);
        }
    }

    /// Recomputes how many of a worker's slots are in use and how many are free.
    pub(super) fn update_slots(&mut self, id: &WorkerId) {
        let Some(worker) = self.state.workers.get(id) else { return };
        let closed = self.fleet.workers.get(id).is_some_and(|status| status.closed);
        let capacity = worker.hello.capacity;
        let used = self.loads.of(id, capacity);
        let alone = if used == Size::ALL { worker.hello.slots as usize } else { 0 };
        let now = worker.alive.then(|| WorkerSlots {
            pool: worker.hello.pool.clone(),
            engine: worker.hello.engine.clone(),
            slots: if closed { 0 } else { worker.hello.slots as usize },
            owned: (worker.owned.len() - self.live_sandboxes(id)).max(alone),
            capacity,
            used,
            capabilities: worker.hello.all_capabilities(),
            datasets: self.fleet.datasets_of(id, &worker.hello.datasets),
            pull: worker.hello.pull,
            has_listed: self.fleet.workers.get(id).is_some_and(|status| status.listed_at_ms > 0),
            queued: self.fleet.queues.len(&JobQueue::Worker(id.clone())),
        });
        let former_pool = self.slots.of_worker(id).map(|slots| &slots.pool);
        let upgrading = former_pool.filter(|pool| self.slots.of_pool(pool).is_partly_upgraded()).cloned();
        let before = self.slots.set(id, now.clone());
        let place = |slots: &WorkerSlots| (slots.pool.clone(), slots.engine.clone());
        let takes_steps = |slots: &Option<WorkerSlots>| slots.as_ref().is_some_and(|slots| slots.slots > 0);
        let closes = takes_steps(&before) && !takes_steps(&now);
        // P24: steps that wait for a pool's upgraded workers might now have to use the older ones.
        if let Some(pool) = upgrading.filter(|_| closes) {
            for lane in self.ready.able_lanes(&pool) {
                self.place_again(&lane);
            }
        }
        let is_resized = before.as_ref().is_some_and(|before| before.capacity != capacity);
        let has_other_data = |before: &&WorkerSlots| {
            !before.datasets.0.is_empty()
                && now.as_ref().is_none_or(|now| now.datasets != before.datasets || now.pool != before.pool)
        };
        let had_other_data = before.as_ref().filter(has_other_data);
        if let Some(WorkerSlots { pool, .. }) = had_other_data {
            self.place_again_without_datasets(pool);
        }
        let differs = is_resized || had_other_data.is_some();
        if let Some((pool, engine)) = before.as_ref().map(place)
            && (closes || differs || now.as_ref().map(place) != Some((pool.clone(), engine.clone())))
        {
            // The worker has left, changed its pool or Docker Engine, changed its capacity or data sets, or stopped
            // taking steps, so the steps that wait for it are placed again.
            self.drop_reservations(id);
            self.place_again(&Lane::Worker(pool.clone(), id.clone(), Size::NONE));
            self.place_again(&Lane::Engine(pool, engine, Size::NONE));
        }
        if let Some(WorkerSlots { pool, .. }) = before.filter(|_| closes) {
            // Check the pool's waiting steps again, because steps that fitted only on this worker now go to smaller
            // hosts.
            self.ready.mark_pool_changed(&pool);
        }
        self.look_at_lanes_of(id);
    }

    /// Marks every waiting line whose steps could run on this worker, so that the scheduler checks those lines again.
    pub(super) fn look_at_lanes_of(&mut self, id: &WorkerId) {
        if let Some(WorkerSlots { pool, engine, .. }) = self.slots.of_worker(id) {
            self.ready.mark_alike_changed(&Lane::Worker(pool.clone(), id.clone(), Size::NONE));
            self.ready.mark_alike_changed(&Lane::Engine(pool.clone(), engine.clone(), Size::NONE));
            self.ready.mark_pool_changed(pool);
        }
    }
}

pub(super) fn run_group(run: &Run) -> Option<GroupName> {
    run.pipeline.group.as_ref().map(|group| (Arc::clone(&run.tenant), group.group.clone()))
}

/// The step as a member of its concurrency group, if it has one.
pub(crate) fn group_member(run: &Run, id: RunId, index: usize) -> Option<(GroupName, GroupMember)> {
    let planned = run.planned(index);
    let concurrency = planned.concurrency.as_ref()?;
    let name = (Arc::clone(&run.tenant), concurrency.group.clone());
    let priority = planned.priority;
    let since = run.steps[index].ready_at;
    Some((name, GroupMember { step: (id, index), priority, since, max: concurrency.max }))
}
