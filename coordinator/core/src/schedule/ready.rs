//! Steps that are ready and wait for room on a queue.
//!
//! Steps that can go to the same workers wait in the same *lane*. So a lane whose workers have no room costs nothing,
//! however many steps wait in it. Within a lane, steps are sorted by tenant, priority, run and step. Choosing the next
//! step looks only at the first entry on each of these levels.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Size;
use longshore_protocol::{EngineId, PoolName, RunId, WorkerId};

use super::abilities::Abilities;
use super::fair_share::FairShare;
use super::least_first::LeastFirst;

/// A waiting line for steps that can go to the same workers and have similar resource needs (the same
/// [class](Size::class)). A step that is waiting for resources blocks only steps of the same class.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// The steps must run on one specific worker, which has kept the container with their parent's files.
    Worker(PoolName, WorkerId, Size),
    /// Any worker of the pool that uses this Docker Engine, which has the files.
    Engine(PoolName, EngineId, Size),
    /// The steps can run on any worker of the pool that has these abilities and enough free resources. They
    /// cannot use a shared job queue, because any worker could take them from it.
    Able(PoolName, Abilities, Size),
    /// Any worker of the pool.
    Pool(PoolName),
}

impl Lane {
    pub(crate) fn pool(&self) -> &PoolName {
        let (Self::Worker(pool, ..) | Self::Engine(pool, ..) | Self::Able(pool, ..) | Self::Pool(pool)) = self;
        pool
    }

    /// Returns the waiting line that leads to the same workers, but holds steps with the resource needs `size`.
    pub(crate) fn for_size(mut self, size: Size) -> Self {
        if let Self::Worker(.., class) | Self::Engine(.., class) | Self::Able(.., class) = &mut self {
            *class = size.class();
        }
        self
    }

    /// Whether the lane's steps need memory, CPUs or GPUs in addition to a slot.
    pub(crate) fn is_sized(&self) -> bool {
        matches!(self, Self::Worker(.., class) | Self::Engine(.., class) | Self::Able(.., class) if *class != Size::NONE)
    }

    /// Returns the waiting line for steps that need these abilities and resources but are not tied to a host.
    pub(crate) fn anywhere(pool: &PoolName, needs: Abilities, size: Size) -> Self {
        if size == Size::NONE && needs.datasets.is_empty() && Capabilities::of_second_queue().covers(needs.capabilities)
        {
            Self::Pool(pool.clone())
        } else {
            Self::Able(pool.clone(), needs, size.class())
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ready {
    /// The waiting steps of each lane. INVARIANT: no lane is empty.
    lanes: BTreeMap<Lane, Waiting>,
    /// The lane of each step. INVARIANT: the exact reverse of the lanes' contents.
    places: BTreeMap<RunId, BTreeMap<usize, Arc<Lane>>>,
    /// The lanes to check again, because their workers might have room now. The lanes of single workers come first,
    /// because their steps reuse containers that would otherwise sit idle.
    changed: BTreeSet<Lane>,
}

#[derive(Debug)]
struct Waiting {
    lane: Arc<Lane>,
    steps: usize,
    /// The order of tenants, used for pool-wide lanes, where many tenants may wait. Other lanes have few tenants and
    /// use a linear search.
    order: LeastFirst<Arc<str>, (u64, usize)>,
    /// The waiting steps, by tenant and then by priority. INVARIANT: no tenant's map is empty.
    tenants: BTreeMap<Arc<str>, BTreeMap<Reverse<i32>, Level>>,
}

/// The runs of one tenant and one priority.
#[derive(Debug, Default)]
struct Level {
    order: LeastFirst<RunId, u64>,
    /// The waiting steps of each run. INVARIANT: no run's set is empty.
    runs: BTreeMap<RunId, BTreeSet<Place>>,
}

/// The sort key of a step within its run. Steps with more ancestors go first, so that one chain of steps ends and frees
/// its container before another begins. Ties follow the pipeline's order.
type Place = (Reverse<u32>, usize);

/// A step that is waiting to be dispatched, with the sort keys that locate it in its waiting line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadyStep {
    pub(crate) tenant: Arc<str>,
    pub(crate) priority: i32,
    pub(crate) run: RunId,
    pub(crate) step: usize,
    pub(crate) depth: u32,
}

impl ReadyStep {
    /// The step's sort key in the fair dispatch order. The step with the smallest key goes first.
    pub(crate) fn turn(&self, pool: &PoolName, shares: &FairShare) -> impl Ord + use<> {
        let of_tenant = shares.of_tenant(pool, &self.tenant);
        let of_run = shares.of_runs(pool, &self.tenant)(self.run);
        (of_tenant, Arc::clone(&self.tenant), Reverse(self.priority), of_run, self.run, self.place())
    }

    /// Whether both steps belong to one run, and this step would go before `other` if they were in one lane.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        (self.run, self.priority) == (other.run, other.priority) && self.place() < other.place()
    }

    fn place(&self) -> Place {
        (Reverse(self.depth), self.step)
    }
}

impl Ready {
    pub(crate) fn lane_of(&self, run: RunId, step: usize) -> Option<&Arc<Lane>> {
        self.places.get(&run)?.get(&step)
    }

    pub(crate) fn put(&mut self, lane: Lane, step: &ReadyStep) {
        let waiting = self.lanes.entry(lane).or_insert_with_key(|lane| Waiting {
            lane: Arc::new(lane.clone()),
            steps: 0,
            order: LeastFirst::default(),
            tenants: BTreeMap::new(),
        });
        waiting.steps += 1;
        self.places.entry(step.run).or_default().insert(step.step, Arc::clone(&waiting.lane));
        waiting.order.insert(&step.tenant);
        let levels = waiting.tenants.entry(Arc::clone(&step.tenant)).or_default();
        let level = levels.entry(Reverse(step.priority)).or_default();
        level.order.insert(&step.run);
        level.runs.entry(step.run).or_default().insert(step.place());
        let lane = Lane::clone(&waiting.lane);
        self.changed.insert(lane);
    }

    /// Removes a step, and returns the lane in which it was waiting.
    pub(crate) fn remove(&mut self, step: &ReadyStep) -> Option<Arc<Lane>> {
        let of_run = self.places.get_mut(&step.run)?;
        let lane = of_run.remove(&step.step)?;
        if of_run.is_empty() {
            self.places.remove(&step.run);
        }
        let waiting = self.lanes.get_mut(&*lane).expect("a place names a lane");
        waiting.steps -= 1;
        let levels = waiting.tenants.get_mut(&step.tenant).expect("a place names its tenant's lane");
        let level = levels.get_mut(&Reverse(step.priority)).expect("a step keeps its priority");
        let steps = level.runs.get_mut(&step.run).expect("a place names its run's lane");
        steps.remove(&step.place());
        if steps.is_empty() {
            level.order.remove(&step.run);
            level.runs.remove(&step.run);
        }
        if level.runs.is_empty() {
            levels.remove(&Reverse(step.priority));
        }
        if levels.is_empty() {
            waiting.order.remove(&step.tenant);
            waiting.tenants.remove(&step.tenant);
        }
        if waiting.tenants.is_empty() {
            self.lanes.remove(&*lane);
        }
        Some(lane)
    }

    /// The step to dispatch next from this waiting line.
    pub(crate) fn first(&mut self, lane: &Lane, shares: &FairShare) -> Option<ReadyStep> {
        let waiting = self.lanes.get_mut(lane)?;
        let received = |tenant: &Arc<str>| shares.of_tenant(lane.pool(), tenant);
        let tenant = match lane {
            Lane::Pool(_) | Lane::Able(..) => waiting.order.first(received)?,
            Lane::Worker(..) | Lane::Engine(..) => {
                waiting.tenants.keys().min_by_key(|tenant| received(tenant))?.clone()
            }
        };
        self.first_of(lane, &tenant, shares)
    }

    /// The step to dispatch next among one tenant's steps in this waiting line.
    pub(crate) fn first_of(&mut self, lane: &Lane, tenant: &Arc<str>, shares: &FairShare) -> Option<ReadyStep> {
        let levels = self.lanes.get_mut(lane)?.tenants.get_mut(tenant)?;
        let mut level = levels.first_entry()?;
        let Reverse(priority) = *level.key();
        let Level { order, runs } = level.get_mut();
        let of_runs = shares.of_runs(lane.pool(), tenant);
        let run = match lane {
            Lane::Pool(_) | Lane::Able(..) => order.first(|run| of_runs(*run))?,
            Lane::Worker(..) | Lane::Engine(..) => *runs.keys().min_by_key(|run| of_runs(**run))?,
        };
        let &(Reverse(depth), step) = runs.get(&run)?.first()?;
        Some(ReadyStep { tenant: Arc::clone(tenant), priority, run, step, depth })
    }

    /// Updates the dispatch order after a run was refunded slot time that it did not use. The run and its tenant may
    /// move forward.
    pub(crate) fn refunded(&mut self, pool: &PoolName, tenant: &Arc<str>, run: RunId) {
        for lane in self.able_lanes(pool).into_iter().chain([Lane::Pool(pool.clone())]) {
            let Some(waiting) = self.lanes.get_mut(&lane) else { continue };
            waiting.order.lowered(tenant);
            for level in waiting.tenants.get_mut(tenant).into_iter().flat_map(BTreeMap::values_mut) {
                level.order.lowered(&run);
            }
        }
    }

    /// A pool's waiting lines for steps that need special abilities, or memory, CPUs or GPUs. There are only a few
    /// such lines.
    pub(crate) fn able_lanes(&self, pool: &PoolName) -> Vec<Lane> {
        let from_first =
            self.lanes.range(Lane::Able(pool.clone(), Abilities::default(), Size::NONE)..).map(|(lane, _)| lane);
        from_first.take_while(|lane| matches!(lane, Lane::Able(of, ..) if of == pool)).cloned().collect()
    }

    /// The non-empty lanes that lead to the same workers as `lane`, whatever resources their steps need. There are only
    /// a few.
    pub(crate) fn alike(&self, lane: &Lane) -> Vec<Lane> {
        let [least, most] = [Size::NONE, Size::ALL].map(|size| lane.clone().for_size(size));
        self.lanes.range(least..=most).map(|(lane, _)| lane.clone()).collect()
    }

    /// The number of steps in a lane.
    pub(crate) fn len(&self, lane: &Lane) -> usize {
        self.lanes.get(lane).map_or(0, |waiting| waiting.steps)
    }

    /// Marks a lane to be checked again, because it may have room now or its order may have changed.
    pub(crate) fn mark_changed(&mut self, lane: Lane) {
        if self.lanes.contains_key(&lane) {
            self.changed.insert(lane);
        }
    }

    /// Marks all lanes that lead to the [same workers](Self::alike) as `lane` to be checked again.
    pub(crate) fn mark_alike_changed(&mut self, lane: &Lane) {
        self.changed.extend(self.alike(lane));
    }

    /// Marks the pool-wide lanes to be checked again.
    pub(crate) fn mark_pool_changed(&mut self, pool: &PoolName) {
        self.changed.extend(self.able_lanes(pool));
        self.mark_changed(Lane::Pool(pool.clone()));
    }

    pub(crate) fn next_changed(&mut self) -> Option<Lane> {
        self.changed.pop_first()
    }

    pub(crate) fn steps_in(&self, lane: &Lane) -> Vec<(RunId, usize)> {
        let tenants = self.lanes.get(lane).into_iter().flat_map(|waiting| waiting.tenants.values());
        let runs = tenants.flat_map(BTreeMap::values).flat_map(|level| &level.runs);
        runs.flat_map(|(run, steps)| steps.iter().map(|(_, step)| (*run, *step))).collect()
    }
}
