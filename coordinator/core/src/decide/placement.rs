//! Decides where a step can run: on a host that has its files, or on one that can fetch them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Size;
use longshore_protocol::job::Base;
use longshore_protocol::outcome::{InfraCause, InfraReason};
use longshore_protocol::{EngineId, PoolName, RunId, SnapshotId, WorkerId};

use super::room::SizedStep;
use super::{Core, Decision};
use crate::journal::{ImageName, JobQueue, Millis};
use crate::schedule::{Abilities, Lane, Needs, Search};
use crate::state::{Run, StartSnapshot, StepFiles};

/// Where a step's next attempt can go.
pub(super) enum Placement {
    /// The attempt can go to any worker of its pool that has the capabilities that the run needs.
    Pool(Base),
    /// The attempt can go only to workers whose Docker Engines have the files that it starts from.
    Beside(Beside),
    /// The step must wait, because a host of its pool must fetch the files or an image first (P23).
    Transfer {
        snapshot: SnapshotId,
        /// The workers that can receive this snapshot, or `None` for any worker. If a step needs several snapshots,
        /// this limits the transfer to workers that already have the previous ones.
        to: Option<Vec<WorkerId>>,
    },
    /// No host can get the exact image that this name is pinned to, but the name is allowed to be pinned to another
    /// image (P24).
    ImageLost(ImageName),
    /// The step must wait for a suitable worker. Either only offline workers have its files and no live worker could
    /// rebuild them, or the pool's workers lack the capabilities (P28), data sets (P39) or GPUs that it needs.
    Stranded,
    /// The parent step's files are lost. Holds the reason if the loss has not been recorded in the journal yet.
    FilesLost(Option<String>),
    /// The step cannot run anywhere, and a rebuild would not help.
    Impossible(InfraReason),
}

#[derive(Clone)]
pub(super) struct Beside {
    pub(super) workers: Vec<WorkerId>,
    /// The worker in `workers` that has kept the parent step's container for reuse, if any.
    pub(super) owner: Option<WorkerId>,
    lane: Lane,
    pub(super) base: Base,
}

impl Placement {
    pub(super) fn on_worker(pool: &PoolName, worker: WorkerId, base: Base) -> Self {
        let lane = Lane::Worker(pool.clone(), worker.clone(), Size::NONE);
        Self::Beside(Beside { workers: vec![worker.clone()], owner: Some(worker), lane, base })
    }
}

impl Core {
    /// Chooses the lane (waiting line) in which a step waits to be dispatched. If no worker can run the step yet,
    /// returns `None` and starts whatever is needed first, such as a transfer or a rebuild.
    pub(super) fn lane(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) -> Option<Lane> {
        if self.awaits_control_files(id, index, now, out) {
            return None;
        }
        let run = &self.state.runs[&id];
        match self.place(run, index) {
            Placement::Pool(_) => return Some(self.lane_anywhere(run, index)),
            Placement::Beside(Beside { lane, .. }) => return Some(lane.for_size(run.size(index))),
            Placement::Transfer { .. } => self.add_demand(id, index, None, now),
            Placement::ImageLost(name) => self.give_up_image(id, index, name, now, out),
            Placement::Stranded => {
                self.stranded.insert((id, index));
            }
            Placement::FilesLost(reason) => self.rebuild_parent(id, index, reason, now, out),
            Placement::Impossible(reason) => self.fail_undispatched(id, index, reason, now, out),
        }
        None
    }

    /// P28: the capabilities that a step needs and the best-equipped worker of its pool lacks. `None` if some worker
    /// has them all, or if the pool has no workers.
    pub(crate) fn lacking(&self, run: &Run, index: usize) -> Option<Capabilities> {
        let pool = &run.planned(index).spec.pool;
        let needs = run.pipeline.needs;
        if needs.is_empty() || self.slots.able(pool, needs.into()).next().is_some() {
            return None;
        }
        let lacking = self.slots.able(pool, Abilities::default()).map(|(_, slots)| needs.without(slots.capabilities));
        lacking.min_by_key(|lacking| lacking.each().count())
    }

    /// P28: whether a worker may get a step with these needs.
    pub(super) fn can_run(&self, worker: &WorkerId, needs: &Needs) -> bool {
        let needs_nothing = needs.abilities == Abilities::default() && needs.host == Size::NONE;
        self.slots.of_worker(worker).map_or(needs_nothing, |slots| slots.meets(needs))
    }

    /// P28: the queue for a step that may run on any host, if one has room. Any reader of a shared queue can take any
    /// job, so a job that needs special capabilities goes to a suitable worker's own queue.
    pub(super) fn queue_anywhere(&self, run: &Run, index: usize, sized: Option<&SizedStep>) -> Option<JobQueue> {
        let pool = &run.planned(index).spec.pool;
        let needs = self.abilities_anywhere(run, index);
        if let Lane::Pool(pool) = Lane::anywhere(pool, needs.clone(), run.size(index)) {
            let shared = if needs.capabilities.is_empty() { JobQueue::Pool } else { JobQueue::Pool2 };
            return self.pool_has_room(&pool).then(|| shared(pool));
        }
        // Avoid the previous attempt's worker. A broken host fails its attempts at once, so it always has the most free
        // slots.
        let before = run.steps[index].attempts.last().and_then(|attempt| attempt.queue.as_ref());
        let mut open = self.open_anywhere(pool, needs, sized).map(|worker| JobQueue::Worker(worker.clone())).peekable();
        let first = open.peek().cloned();
        open.find(|queue| Some(queue) != before).or(first)
    }

    /// The workers that could start this step at once, least loaded first. Used for steps that are not tied to a host.
    pub(super) fn open_anywhere(
        &self,
        pool: &PoolName,
        needs: Abilities,
        sized: Option<&SizedStep>,
    ) -> impl Iterator<Item = &WorkerId> {
        let size = sized.map_or(Size::NONE, |step| step.wants.size);
        let free = self.slots.able_and_free(pool, needs, size, self.queued_in(pool));
        free.filter(move |worker| {
            sized.is_none_or(|step| self.fits(worker, sized) && self.can_run(worker, &step.needs))
        })
    }

    fn lane_anywhere(&self, run: &Run, index: usize) -> Lane {
        let pool = &run.planned(index).spec.pool;
        Lane::anywhere(pool, self.abilities_anywhere(run, index), run.size(index))
    }

    fn abilities_anywhere(&self, run: &Run, index: usize) -> Abilities {
        run.abilities(index, run.pipeline.needs.union(self.needed_for_pins(run, index)))
    }

    pub(super) fn place(&self, run: &Run, index: usize) -> Placement {
        self.place_by(run, index, Search::Sample)
    }

    pub(super) fn place_by(&self, run: &Run, index: usize, search: Search) -> Placement {
        if let Some(placed) = self.place_without_datasets(run, index) {
            return placed;
        }
        let gpus = self.too_few_gpus(run, index);
        if let Some(given) = gpus.filter(|_| !self.config.may_grow) {
            let wanted = run.planned(index).spec.features.shape.gpus;
            return Placement::Impossible(
                format!("it has `gpus: {wanted}`, and this machine was given {given}").into(),
            );
        }
        if gpus.is_some() || self.lacking(run, index).is_some() {
            return Placement::Stranded;
        }
        let placed = match (run.kept_files(index), run.parent(index), &run.planned(index).image) {
            (Some(files), ..) => self.place_on_kept_files(run, index, files, search),
            (None, Some(parent), _) => self.place_child(run, index, parent, search),
            (None, None, Some(image)) => self.place_on_image(run, index, image),
            (None, None, None) => unreachable!("a step without a parent has an image"),
        };
        self.place_beside_images(run, index, placed)
    }

    /// Places a step that starts from an image. Prefers workers whose Docker Engine has the step's cached snapshot.
    fn place_on_image(&self, run: &Run, index: usize, image: &str) -> Placement {
        let pool = &run.planned(index).spec.pool;
        let base =
            Base::Image { reference: image.to_owned(), pinned: run.resolved_image(index).map(|found| found.image) };
        let uncached = |base| self.place_beside_image(run, index, &base).unwrap_or(Placement::Pool(base));
        let Some(cached) = run.local_cache_name(index) else { return uncached(base) };
        let name = self.fleet.cached_name(&cached, image);
        let engines = self.fleet.who_has(&name).filter_map(|worker| Some(&self.slots.of_worker(worker)?.engine));
        let engines = self.sample_with_snapshot(&name, run, index).unwrap_or_else(|| engines.collect());
        let mut workers = self.workers_beside(pool, engines);
        // Do not wait for a worker that is not taking steps, because any other worker can run this step.
        let gpus = run.planned(index).spec.features.shape.gpus;
        workers
            .retain(|worker| self.slots.of_worker(worker).is_some_and(|it| it.slots > 0 && it.capacity.gpus >= gpus));
        let for_pins = Needs { abilities: self.needed_for_pins(run, index).into(), host: Size::NONE };
        workers.retain(|worker| self.can_run(worker, &for_pins));
        self.place_on_workers(&for_pins, pool, workers, None, base.clone()).unwrap_or_else(|| uncached(base))
    }

    /// Places a step where its parent's files are.
    fn place_child(&self, run: &Run, index: usize, parent: usize, search: Search) -> Placement {
        let pool = &run.planned(index).spec.pool;
        let Some(files) = run.available_files(parent) else { return Placement::FilesLost(None) };
        if files.snapshot.is_none() && files.parked.is_none() {
            return Placement::FilesLost(Some("another step continued in its container".to_owned())); // P19
        }
        let needs = self.needs(run, index);
        let owner = self
            .live_owner(files, pool)
            .filter(|owner| files.parked.is_some() && self.can_run(owner, &needs.at_least()));
        let StepFiles { execution, attempt, image, .. } = *files;
        let base = Base::Parent { execution, attempt, snapshot: files.snapshot.clone(), image };
        let start = run.start_snapshot(index);
        let placed = match &start {
            Some(start) => {
                self.place_on_snapshot(needs, pool, start, self.engines_for(run, index, start, search), owner, base)
            }
            None => owner.map(|owner| Placement::on_worker(pool, owner, base)),
        };
        // P27, P30: if possible, rebuild the files on another worker instead of waiting. A worker with a full disk, or
        // a drained one, can be unavailable for a long time.
        let may_rebuild = || !run.planned(parent).runs_once() && !files.failed && self.slots.of_pool(pool).slots > 0;
        let awaits_copies = start.as_ref().is_some_and(|start| self.awaits_copies_of(&start.id));
        match placed {
            Some(Placement::Beside(Beside { workers, .. }))
                if workers.iter().all(|worker| self.fleet.unavailable(worker).is_some())
                    && !awaits_copies
                    && may_rebuild() =>
            {
                Placement::FilesLost(self.fleet.unavailable(&workers[0]))
            }
            Some(placed) => placed,
            None if awaits_copies => Placement::Stranded,
            None => self.out_of_reach(run, parent, pool, start.as_ref()),
        }
    }

    /// Places a step on one of the `engines` that have a snapshot, or on a host that can fetch it. `None` if the
    /// snapshot cannot reach the pool.
    pub(super) fn place_on_snapshot(
        &self,
        mut needs: Needs,
        pool: &PoolName,
        start: &StartSnapshot,
        engines: BTreeSet<&EngineId>,
        owner: Option<WorkerId>,
        base: Base,
    ) -> Option<Placement> {
        let mut workers = self.workers_beside(pool, engines);
        // If no host with enough memory and CPUs can get the snapshot, accept a smaller host. Running alone on a host
        // that is too small is better than not running at all.
        if needs != needs.at_least()
            && !workers.iter().any(|worker| self.can_run(worker, &needs))
            && !self.can_transfer(pool, &needs, start)
        {
            needs = needs.at_least();
        }
        workers.retain(|worker| self.can_run(worker, &needs));
        if workers.iter().any(|worker| self.takes_steps(worker)) {
            workers.retain(|worker| self.takes_steps(worker));
        } else if self.can_transfer(pool, &needs, start) {
            return Some(Placement::Transfer { snapshot: start.id.clone(), to: None });
        }
        self.place_on_workers(&needs, pool, workers, owner, base)
    }

    /// Places a step on one of these workers. `None` if there is none.
    pub(super) fn place_on_workers(
        &self,
        needs: &Needs,
        pool: &PoolName,
        workers: Vec<WorkerId>,
        owner: Option<WorkerId>,
        base: Base,
    ) -> Option<Placement> {
        // Let the step wait for any worker on this Docker Engine only if all of them can run it. Otherwise wait for one
        // specific worker, so that a free slot on an unsuitable worker is not mistaken for room.
        let freest = self.freest(workers.iter())?;
        let engine = &self.slots.of_worker(&freest)?.engine;
        let lane = if self.all_can_run(pool, engine, needs) {
            Lane::Engine(pool.clone(), engine.clone(), Size::NONE)
        } else {
            Lane::Worker(pool.clone(), freest, Size::NONE)
        };
        Some(Placement::Beside(Beside { owner: owner.filter(|owner| workers.contains(owner)), workers, lane, base }))
    }

    /// Whether every worker of a pool on a Docker Engine may get a step with these needs.
    pub(super) fn all_can_run(&self, pool: &PoolName, engine: &EngineId, needs: &Needs) -> bool {
        let mut beside = self.slots.beside(engine).filter_map(|worker| self.slots.of_worker(worker));
        beside.all(|slots| slots.pool != *pool || slots.meets(needs))
    }

    fn takes_steps(&self, worker: &WorkerId) -> bool {
        self.slots.of_worker(worker).is_some_and(|slots| slots.slots > 0)
    }

    /// The worker that wrote the files, if it is live, serves this pool and still has the same Engine.
    fn live_owner(&self, files: &StepFiles, pool: &PoolName) -> Option<WorkerId> {
        let slots = self.slots.of_worker(&files.worker)?;
        (slots.pool == *pool && slots.engine == files.engine).then(|| files.worker.clone())
    }

    /// The workers of a pool that use these Docker Engines.
    fn workers_beside(&self, pool: &PoolName, engines: BTreeSet<&EngineId>) -> Vec<WorkerId> {
        let workers = engines.into_iter().flat_map(|engine| self.slots.beside(engine));
        workers
            .filter(|worker| self.slots.of_worker(worker).is_some_and(|slots| slots.pool == *pool))
            .cloned()
            .collect()
    }

    /// The worker to send a step to, among those with room. Prefers the worker that has kept the parent step's
    /// container, unless it has no free slot and another worker has one.
    pub(super) fn choose(&self, pool: &PoolName, beside: &Beside, sized: Option<&SizedStep>) -> Option<WorkerId> {
        let has_room = |worker: &&WorkerId| self.worker_has_room(pool, worker, sized);
        let freest = self.freest(beside.workers.iter().filter(has_room))?;
        let owner = beside.owner.as_ref().filter(has_room).cloned();
        let owner = owner.filter(|owner| self.spare(owner) > 0 || self.spare(&freest) <= 0);
        Some(owner.unwrap_or(freest))
    }

    /// Decides what to do when no live worker of the pool can get the parent's files. If both this pool and the
    /// parent's pool have a live worker, the files are declared lost. Otherwise the step waits, because an offline
    /// worker may return with them.
    fn out_of_reach(&self, run: &Run, parent: usize, pool: &PoolName, start: Option<&StartSnapshot>) -> Placement {
        let engines_of = |pool: &PoolName| -> BTreeSet<&EngineId> {
            let workers = self.state.workers.values();
            let live = workers.filter(|worker| worker.alive && worker.hello.pool == *pool);
            live.map(|worker| &worker.hello.engine).collect()
        };
        let rebuilders = engines_of(&run.planned(parent).spec.pool);
        let takers = engines_of(pool);
        if rebuilders.is_empty() || takers.is_empty() {
            return Placement::Stranded;
        }
        let name = run.log_name(parent);
        let engine = run.available_files(parent).map_or_default(|files| files.engine.to_string());
        let reason = match start.and_then(|start| self.fleet.transfers.get(&start.id)?.given_up(self.fleet.tick)) {
            Some(why) => format!("the files of {name} could not be moved to a host of pool {pool}: {why}"),
            None => format!("no worker of pool {pool} uses Engine {engine}, which has the files of {name}"),
        };
        let transfers = |pool| self.slots.transferring(pool).next().is_some();
        let are_gone = start.is_none_or(|start| self.senders(start).is_empty());
        if rebuilders.is_disjoint(&takers)
            && !(are_gone && transfers(pool) && transfers(&run.planned(parent).spec.pool))
        {
            // Do not rebuild the parent's files. Wherever the files are rebuilt, they cannot get to a worker of the
            // child's pool.
            return Placement::Impossible(InfraCause::SnapshotLost.with(reason));
        }
        Placement::FilesLost(Some(reason))
    }

    /// The worker with the most spare slots. Ties go to the lowest id.
    fn freest<'a>(&self, workers: impl Iterator<Item = &'a WorkerId>) -> Option<WorkerId> {
        // Break ties by the journal's slot count, which includes slots that became free after the last heartbeat.
        let is_busy = |worker| self.slots.of_worker(worker).is_none_or(|slots| slots.spare() == 0);
        workers.min_by_key(|worker| (Reverse(self.spare(worker)), is_busy(*worker), *worker)).cloned()
    }

    /// The number of free slots minus the number of queued jobs. A negative value means that jobs are waiting.
    fn spare(&self, id: &WorkerId) -> i64 {
        let Some(slots) = self.slots.of_worker(id) else { return i64::MIN };
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        // Use the lower of two counts of free slots. Only the journal's count includes jobs accepted since the last
        // heartbeat, and only the heartbeat's count reflects a full disk.
        let unowned = count(slots.slots) - count(slots.owned);
        let reported = self.fleet.slots_free(id).map_or(unowned, i64::from);
        unowned.min(reported) - count(slots.queued)
    }
}
