//! Where a step can run: where its files are.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use longshore_protocol::job::Base;
use longshore_protocol::outcome::{InfraCause, InfraReason};
use longshore_protocol::{EngineId, PoolName, RunId, SnapshotId, WorkerId};

use super::{Core, Decision};
use crate::core::journal::Millis;
use crate::core::schedule::Lane;
use crate::core::state::{Run, StepFiles};

/// Where a step's next attempt can go.
pub(super) enum Placement {
    /// To any worker of its pool.
    Pool(Base),
    /// To workers whose Engines have the files.
    Beside(Beside),
    /// Nowhere yet: the files are with workers that are away, and no live one could rebuild them.
    Stranded,
    /// Nowhere, because the files are lost. With the reason, if the state still counts on them.
    FilesLost(Option<String>),
    /// Nowhere, and a rebuild would not help.
    Impossible(InfraReason),
}

pub(super) struct Beside {
    workers: Vec<WorkerId>,
    /// The one of them that has the parent's parked container.
    owner: Option<WorkerId>,
    lane: Lane,
    pub(super) base: Base,
}

impl Core {
    /// The lane in which a step waits for room. `None` if it cannot run now; this starts what can be done about it.
    pub(super) fn lane(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) -> Option<Lane> {
        let run = &self.state.runs[&id];
        match self.place(run, index) {
            Placement::Pool(_) => return Some(Lane::Pool(run.planned(index).spec.pool.clone())),
            Placement::Beside(Beside { lane, .. }) => return Some(lane),
            Placement::Stranded => {
                self.stranded.insert((id, index));
            }
            Placement::FilesLost(reason) => self.rebuild_parent(id, index, reason, now, out),
            Placement::Impossible(reason) => self.fail_undispatched(id, index, reason, now, out),
        }
        None
    }

    pub(super) fn place(&self, run: &Run, index: usize) -> Placement {
        let planned = run.planned(index);
        let pool = &planned.spec.pool;
        match (run.parent(index), &planned.image) {
            (Some(parent), _) => self.place_child(run, parent, pool),
            (None, Some(image)) => self.place_on_image(pool, planned.cached.as_deref(), image),
            (None, None) => unreachable!("a step without a parent has an image"),
        }
    }

    /// Anywhere, unless some Engine has its cached files: there it needs not run at all.
    fn place_on_image(&self, pool: &PoolName, cached: Option<&SnapshotId>, image: &str) -> Placement {
        let base = Base::Image { reference: image.to_owned(), pinned: None };
        let name = cached.map(|cached| self.fleet.cached_name(cached, image));
        let mut workers = name.map(|name| self.workers_beside(pool, None, &name)).unwrap_or_default();
        // A worker that takes no steps is no reason to wait, since any other will do.
        workers.retain(|worker| self.slots.of_worker(worker).is_some_and(|slots| slots.slots > 0));
        match self.lane_beside(pool, &workers) {
            Some(lane) => Placement::Beside(Beside { workers, owner: None, lane, base }),
            None => Placement::Pool(base),
        }
    }

    /// Where its parent's files are.
    fn place_child(&self, run: &Run, parent: usize, pool: &PoolName) -> Placement {
        let Some(files) = run.available_files(parent) else { return Placement::FilesLost(None) };
        if files.snapshot.is_none() && files.parked.is_none() {
            return Placement::FilesLost(Some("another step continued in its container".to_owned())); // P19
        }
        let owner = self.live_owner(files, pool);
        let (workers, lane) = if let Some(snapshot) = &files.snapshot {
            let workers = self.workers_beside(pool, Some(&files.engine), snapshot);
            let lane = self.lane_beside(pool, &workers);
            (workers, lane)
        } else {
            let lane = owner.as_ref().map(|owner| Lane::Worker(pool.clone(), owner.clone()));
            (owner.clone().into_iter().collect(), lane)
        };
        let Some(lane) = lane else { return self.out_of_reach(run, parent, pool) };
        let StepFiles { execution, attempt, image, .. } = *files;
        let base = Base::Parent { execution, attempt, snapshot: files.snapshot.clone(), image };
        Placement::Beside(Beside { workers, owner: owner.filter(|_| files.parked.is_some()), lane, base })
    }

    /// The worker that wrote the files, if it is live, serves this pool and still has the same Engine.
    fn live_owner(&self, files: &StepFiles, pool: &PoolName) -> Option<WorkerId> {
        let slots = self.slots.of_worker(&files.worker)?;
        (slots.pool == *pool && slots.engine == files.engine).then(|| files.worker.clone())
    }

    /// The workers of a pool beside this Engine, or beside one on which a worker reported the snapshot.
    fn workers_beside(&self, pool: &PoolName, engine: Option<&EngineId>, snapshot: &SnapshotId) -> Vec<WorkerId> {
        let reported =
            self.fleet.who_has(snapshot).filter_map(|worker| self.slots.of_worker(worker)).map(|slots| &slots.engine);
        let engines: BTreeSet<&EngineId> = engine.into_iter().chain(reported).collect();
        let workers = engines.into_iter().flat_map(|engine| self.slots.beside(engine));
        workers
            .filter(|worker| self.slots.of_worker(worker).is_some_and(|slots| slots.pool == *pool))
            .cloned()
            .collect()
    }

    /// The lane of the Engine with the freest of these workers.
    fn lane_beside(&self, pool: &PoolName, workers: &[WorkerId]) -> Option<Lane> {
        let freest = self.freest(workers.iter())?;
        Some(Lane::Engine(pool.clone(), self.slots.of_worker(&freest)?.engine.clone()))
    }

    /// The worker to send a step to, among those with room. Continuing in the parked container costs least, but not as much
    /// as waiting for a slot while another worker has one.
    pub(super) fn choose(&self, pool: &PoolName, beside: &Beside) -> Option<WorkerId> {
        let freest = self.freest(beside.workers.iter().filter(|worker| self.worker_has_room(pool, worker)))?;
        let owner = beside.owner.clone().filter(|owner| self.worker_has_room(pool, owner));
        let owner = owner.filter(|owner| self.spare(owner) > 0 || self.spare(&freest) <= 0);
        Some(owner.unwrap_or(freest))
    }

    /// No live worker of the pool is beside the files. They are given up only while a worker is there that could rebuild
    /// them: before that, the first to return may be the one that has them.
    fn out_of_reach(&self, run: &Run, parent: usize, pool: &PoolName) -> Placement {
        let engines_of = |pool: &PoolName| -> BTreeSet<&EngineId> {
            let workers = self.state.workers.values();
            let live = workers.filter(|worker| worker.alive && worker.hello.pool == *pool);
            live.map(|worker| &worker.hello.engine).collect()
        };
        let (rebuilders, takers) = (engines_of(&run.planned(parent).spec.pool), engines_of(pool));
        if rebuilders.is_empty() || takers.is_empty() {
            return Placement::Stranded;
        }
        let name = run.log_name(parent);
        let engine = run.available_files(parent).map(|files| files.engine.to_string()).unwrap_or_default();
        let reason = format!("no worker of pool {pool} is beside Engine {engine}, which has the files of {name}");
        if rebuilders.is_disjoint(&takers) {
            // Wherever the files are rebuilt, no worker of the child's pool is beside them.
            return Placement::Impossible(InfraCause::SnapshotLost.with(reason));
        }
        Placement::FilesLost(Some(reason))
    }

    /// The worker with the most spare slots; of several, the first by id.
    fn freest<'a>(&self, workers: impl Iterator<Item = &'a WorkerId>) -> Option<WorkerId> {
        workers.min_by_key(|worker| (Reverse(self.spare(worker)), *worker)).cloned()
    }

    /// Free slots without those for which a job is queued. Negative: the number of jobs that wait.
    fn spare(&self, id: &WorkerId) -> i64 {
        let Some(slots) = self.slots.of_worker(id) else { return i64::MIN };
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        // The journal may know of claims since the last heartbeat, and the heartbeat of a full disk.
        let unowned = count(slots.slots) - count(slots.owned);
        let reported = self.fleet.slots_free(id).map_or(unowned, i64::from);
        unowned.min(reported) - count(slots.queued)
    }
}
