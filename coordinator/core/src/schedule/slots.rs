//! How many jobs the queues of a pool may hold: fewer than the pool has slots.
//!
//! A queued job goes before every job that is chosen later, so the queues are kept short: they hold one job for each
//! free slot. While no slot is free, the pool's queue and its workers' queues together hold one job fewer than there
//! are slots. So a slot that becomes free finds a job without a round trip, and a newly submitted run begins within the
//! length of one step.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::capacity::{Capacity, Size};
use longshore_protocol::pull::PullPolicy;
use longshore_protocol::{EngineId, PoolName, WorkerId};

use super::abilities::{Abilities, DatasetMatch, OfferedDatasets, WantedDatasets};
use super::by_room::{ByRoom, covers};

/// How many hosts a placement compares, out of any number. The best of 16 random hosts is usually among the best tenth.
pub(crate) const SAMPLE: usize = 16;

/// The slots of all live workers, by worker and by pool.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    workers: BTreeMap<WorkerId, WorkerSlots>,
    pools: BTreeMap<PoolName, PoolSlots>,
    beside: BTreeMap<EngineId, BTreeSet<WorkerId>>,
    /// The workers that cannot use the store of layers.
    earlier: BTreeSet<WorkerId>,
    /// By pool: the workers that can fetch snapshots and have a spare slot.
    idle: BTreeMap<PoolName, BTreeSet<WorkerId>>,
    /// By pool: all workers, the one with the least [load](WorkerSlots::load) first.
    by_load: BTreeMap<PoolName, BTreeSet<(isize, WorkerId)>>,
    /// By pool: all workers, sorted by their ids.
    members: BTreeMap<PoolName, Vec<WorkerId>>,
    /// By pool: the workers that have a spare slot.
    by_room: BTreeMap<PoolName, ByRoom>,
    /// For each pool, the number of workers with each set of capabilities.
    versions: Census<Capabilities>,
    /// For each pool, the number of workers of each kind. Only workers that are accepting jobs and have reported their
    /// capacity are counted.
    kinds: Census<Kind>,
    /// For each pool, the number of workers with each combination of data sets and versions.
    datasets: Census<OfferedDatasets>,
    /// For each pool, the number of workers with each pull policy.
    policies: Census<PullPolicy>,
}

type Kind = (Capacity, Capabilities, OfferedDatasets);

/// For each pool, the number of workers that have each value of a property. INVARIANT: no count is 0.
type Census<T> = BTreeMap<PoolName, BTreeMap<T, usize>>;

/// Updates a census after a worker has changed. `property` returns `None` for a worker that is not counted.
fn recount<T: Ord>(
    census: &mut Census<T>,
    before_and_now: [Option<&WorkerSlots>; 2],
    property: impl Fn(&WorkerSlots) -> Option<T>,
) {
    let [before, now] = before_and_now.map(|slots| slots.and_then(|slots| Some((&slots.pool, property(slots)?))));
    if before == now {
        return;
    }
    if let Some((pool, value)) = before
        && let Some(counts) = census.get_mut(pool)
        && let Some(count) = counts.remove(&value).filter(|count| *count > 1)
    {
        counts.insert(value, count - 1);
    }
    if let Some((pool, value)) = now {
        *census.entry(pool.clone()).or_default().entry(value).or_default() += 1;
    }
}

/// The abilities and total resources that make a worker eligible for a step, regardless of its current load.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Needs {
    pub(crate) abilities: Abilities,
    /// The resources that the host must have. This always includes the step's GPUs. It includes memory and CPUs only if
    /// some workers of the pool have too little.
    pub(crate) host: Size,
}

impl Needs {
    /// Returns these needs without memory and CPUs. A host that has too little of those can still run the step if it
    /// runs nothing else.
    pub(crate) fn at_least(&self) -> Self {
        Self { abilities: self.abilities.clone(), host: Size { gpus: self.host.gpus, ..Size::NONE } }
    }
}

/// One live worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WorkerSlots {
    pub(crate) pool: PoolName,
    pub(crate) engine: EngineId,
    /// The number of slots, or 0 while the worker takes no jobs.
    pub(crate) slots: usize,
    /// The number of attempts that the worker owns. An attempt that needs the whole host counts as filling all slots.
    pub(crate) owned: usize,
    /// Jobs in the worker's own queue.
    pub(crate) queued: usize,
    pub(crate) capabilities: Capabilities,
    pub(crate) datasets: OfferedDatasets,
    pub(crate) capacity: Capacity,
    /// The resources that the owned attempts and queued jobs take.
    pub(crate) used: Size,
    /// The worker's `--pull`. Workers before 0.4.0 have none.
    pub(crate) pull: Option<PullPolicy>,
    /// Whether this leader has had a list of the worker's snapshots.
    pub(crate) has_listed: bool,
}

/// The totals over a pool's live workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolSlots {
    pub(crate) workers: usize,
    /// The slots of the workers that support pull policies, and so obey all image pins (P24).
    pinning_slots: usize,
    /// How many workers have reported their capacity.
    pub(crate) measured: usize,
    /// How many workers have not listed their snapshots yet.
    pub(crate) unlisted: usize,
    /// The slots of the workers that read the pool's second queue, which holds the jobs that need features added after
    /// 0.1.0 (P28).
    pub(crate) pool2_slots: usize,
    pub(crate) slots: usize,
    /// The number of slots available to the pool's shared queue. These are free slots that no job in a worker's own
    /// queue is waiting for.
    pub(crate) spare: usize,
    /// Jobs in the workers' own queues.
    pub(crate) own_queued: usize,
}

impl WorkerSlots {
    pub(crate) fn free(&self) -> usize {
        self.slots.saturating_sub(self.owned)
    }

    pub(crate) fn spare(&self) -> usize {
        self.slots.saturating_sub(self.owned + self.queued)
    }

    /// The worker's load: negative while it has spare slots, and otherwise the number of jobs waiting for a slot.
    fn load(&self) -> isize {
        (self.owned + self.queued).cast_signed() - self.slots.cast_signed()
    }

    /// The most that a step can need and still start at once. `None` without a spare slot.
    fn room(&self) -> Option<Size> {
        // A step that is too large for a host can run there alone.
        let is_limited = self.used != Size::NONE;
        let free = |limit: Option<u64>, used: u64| {
            limit.filter(|_| is_limited).map_or(u64::MAX, |limit| limit.saturating_sub(used))
        };
        (self.spare() > 0).then(|| Size {
            memory_bytes: free(self.capacity.memory_bytes, self.used.memory_bytes),
            millicpus: free(self.capacity.millicpus, self.used.millicpus),
            gpus: u64::from(self.capacity.gpus).saturating_sub(self.used.gpus),
        })
    }

    pub(crate) fn meets(&self, needs: &Needs) -> bool {
        self.has(&needs.abilities) && self.capacity.holds(needs.host)
    }

    fn has(&self, abilities: &Abilities) -> bool {
        self.capabilities.covers(abilities.capabilities) && self.datasets.covers(&abilities.datasets)
    }

    fn kind(&self) -> Option<Kind> {
        (self.slots > 0 && !self.capacity.is_unknown())
            .then(|| (self.capacity, self.capabilities, self.datasets.clone()))
    }

    /// Whether the worker can push and fetch snapshots, and resolve image names.
    pub(crate) fn transfers(&self) -> bool {
        self.capabilities.has(Capability::Transfers)
    }

    fn pinning_slots(&self) -> usize {
        if self.capabilities.has(Capability::Pull) { self.slots } else { 0 }
    }

    fn pool2_slots(&self) -> usize {
        if self.capabilities.has(Capability::Features) { self.slots } else { 0 }
    }

    /// Whether the worker's own queue has room for a job, while the pool's queue holds `pool_queued`.
    pub(crate) fn has_room(&self, pool: PoolSlots, pool_queued: usize) -> bool {
        self.queued < self.free() || (self.queued < self.slots && pool.has_room_ahead(pool_queued))
    }
}

impl PoolSlots {
    /// Whether the pool's queue, which holds `queued` jobs, has room for another.
    pub(crate) fn has_room(self, queued: usize) -> bool {
        queued < self.spare || self.has_room_ahead(queued)
    }

    /// Whether the pool has both workers that obey all image pins and older workers that do not.
    pub(crate) fn is_partly_upgraded(self) -> bool {
        (1..self.slots).contains(&self.pinning_slots)
    }

    fn has_room_ahead(self, queued: usize) -> bool {
        queued + self.own_queued + 1 < self.slots
    }
}

impl Slots {
    /// Records a worker's slots, and returns the previous value. Pass `None` when the worker's lease has expired.
    pub(crate) fn set(&mut self, worker: &WorkerId, now: Option<WorkerSlots>) -> Option<WorkerSlots> {
        let before = self.workers.get(worker).cloned();
        if before == now {
            return before;
        }
        recount(&mut self.kinds, [before.as_ref(), now.as_ref()], WorkerSlots::kind);
        recount(&mut self.policies, [before.as_ref(), now.as_ref()], |slots| slots.pull);
        recount(&mut self.versions, [before.as_ref(), now.as_ref()], |slots| Some(slots.capabilities));
        recount(&mut self.datasets, [before.as_ref(), now.as_ref()], |slots| Some(slots.datasets.clone()));
        self.update_members(worker, before.as_ref(), now.as_ref());
        self.update_room(worker, before.as_ref(), now.as_ref());
        if let Some(before) = &before {
            let pool = self.pools.entry(before.pool.clone()).or_default();
            pool.workers -= 1;
            pool.unlisted -= usize::from(!before.has_listed);
            pool.pinning_slots -= before.pinning_slots();
            pool.measured -= usize::from(!before.capacity.is_unknown());
            pool.pool2_slots -= before.pool2_slots();
            pool.slots -= before.slots;
            pool.spare -= before.spare();
            pool.own_queued -= before.queued;
            if let Some(beside) = self.beside.get_mut(&before.engine) {
                beside.remove(worker);
            }
            if let Some(idle) = self.idle.get_mut(&before.pool) {
                idle.remove(worker);
            }
            if let Some(by_load) = self.by_load.get_mut(&before.pool) {
                by_load.remove(&(before.load(), worker.clone()));
            }
            self.earlier.remove(worker);
            self.workers.remove(worker);
        }
        if let Some(now) = now {
            let pool = self.pools.entry(now.pool.clone()).or_default();
            pool.workers += 1;
            pool.unlisted += usize::from(!now.has_listed);
            pool.pinning_slots += now.pinning_slots();
            pool.measured += usize::from(!now.capacity.is_unknown());
            pool.pool2_slots += now.pool2_slots();
            pool.slots += now.slots;
            pool.spare += now.spare();
            pool.own_queued += now.queued;
            self.beside.entry(now.engine.clone()).or_default().insert(worker.clone());
            if now.transfers() && now.spare() > 0 {
                self.idle.entry(now.pool.clone()).or_default().insert(worker.clone());
            }
            self.by_load.entry(now.pool.clone()).or_default().insert((now.load(), worker.clone()));
            if !now.capabilities.has(Capability::Confinement) {
                self.earlier.insert(worker.clone());
            }
            self.workers.insert(worker.clone(), now);
        }
        before
    }

    fn update_members(&mut self, worker: &WorkerId, before: Option<&WorkerSlots>, now: Option<&WorkerSlots>) {
        let [left, joined] = [before, now].map(|slots| slots.map(|slots| &slots.pool));
        if left == joined {
            return;
        }
        if let Some(members) = left.and_then(|pool| self.members.get_mut(pool))
            && let Ok(place) = members.binary_search(worker)
        {
            members.remove(place);
        }
        if let Some(pool) = joined {
            let members = self.members.entry(pool.clone()).or_default();
            members.insert(members.partition_point(|other| other < worker), worker.clone());
        }
    }

    fn update_room(&mut self, worker: &WorkerId, before: Option<&WorkerSlots>, now: Option<&WorkerSlots>) {
        let [before, now] = [before, now].map(|slots| slots.and_then(|slots| Some((&slots.pool, slots.room()?))));
        if before == now {
            return;
        }
        if let Some((pool, room)) = before {
            self.by_room.entry(pool.clone()).or_default().remove(worker, room);
        }
        if let Some((pool, room)) = now {
            self.by_room.entry(pool.clone()).or_default().insert(worker, room);
        }
    }

    /// The strictest `--pull` of a pool's live workers. `None` if all of them are older than 0.4.0.
    pub(crate) fn default_policy(&self, pool: &PoolName) -> Option<PullPolicy> {
        self.policies.get(pool)?.keys().next().copied()
    }

    /// Computes what a worker must have to get a step of this size. A step goes to a host that is large enough, if its
    /// pool has one. Otherwise it goes to the hosts with the most memory.
    pub(crate) fn needs(&self, pool: &PoolName, abilities: Abilities, size: Size) -> Needs {
        let least = Needs { abilities, host: Size { gpus: size.gpus, ..Size::NONE } };
        if size == least.host {
            return least;
        }
        let Abilities { capabilities, datasets } = &least.abilities;
        let kinds = self.kinds.get(pool).into_iter().flat_map(BTreeMap::keys);
        let able = kinds.filter(|(capacity, has, offers)| {
            has.covers(*capabilities) && offers.covers(datasets) && capacity.holds(least.host)
        });
        let hosts = || able.clone().map(|(capacity, ..)| capacity);
        let host = if hosts().any(|capacity| capacity.holds(size)) {
            size
        } else {
            let most = hosts().map(|capacity| capacity.memory_bytes.unwrap_or(u64::MAX)).max().unwrap_or(0);
            // If no host has enough memory, accept hosts within 10 % of the largest. Machines of one type differ by a
            // few megabytes, and all of them should qualify.
            let memory_bytes = if size.memory_bytes <= most { size.memory_bytes } else { most / 10 * 9 };
            Size { memory_bytes, ..least.host }
        };
        if hosts().all(|capacity| capacity.holds(host)) { least } else { Needs { host, ..least } }
    }

    /// The best match of any live worker of a pool for a step's data sets.
    pub(crate) fn dataset_match(&self, pool: &PoolName, wanted: &WantedDatasets) -> DatasetMatch {
        let each = self.dataset_offers(pool).map(|offered| offered.compare(wanted));
        if wanted.is_empty() { DatasetMatch::Equal } else { each.max().unwrap_or(DatasetMatch::Missing) }
    }

    /// The distinct combinations of data sets and versions in a pool. There are only a few.
    pub(crate) fn dataset_offers(&self, pool: &PoolName) -> impl Iterator<Item = &OfferedDatasets> {
        self.datasets.get(pool).into_iter().flat_map(BTreeMap::keys)
    }

    pub(crate) fn of_worker(&self, worker: &WorkerId) -> Option<&WorkerSlots> {
        self.workers.get(worker)
    }

    pub(crate) fn of_pool(&self, pool: &PoolName) -> PoolSlots {
        self.pools.get(pool).copied().unwrap_or_default()
    }

    /// Every pool that has or had a worker.
    pub(crate) fn pools(&self) -> impl Iterator<Item = &PoolName> {
        self.pools.keys()
    }

    /// The pools in which some worker lacks a capability.
    pub(crate) fn pools_lacking(&self, capability: Capability) -> impl Iterator<Item = &PoolName> {
        let lacking = self.versions.iter().filter(move |(_, all)| all.keys().any(|its| !its.has(capability)));
        lacking.map(|(pool, _)| pool)
    }

    /// The live workers of a pool, sorted by their ids.
    pub(crate) fn members(&self, pool: &PoolName) -> &[WorkerId] {
        self.members.get(pool).map_or(&[], Vec::as_slice)
    }

    /// The workers of a pool that have a spare slot and room for `size`, ignoring reservations. The list takes turns
    /// among the workers with the most free memory, CPUs and GPUs, so a worker can appear up to three times.
    pub(crate) fn with_room<'a>(&'a self, pool: &PoolName, size: Size) -> impl Iterator<Item = &'a WorkerId> + use<'a> {
        let candidates = self.by_room.get(pool).into_iter().flat_map(move |all| all.candidates(size));
        candidates.filter(move |worker| self.workers[*worker].room().is_some_and(|room| covers(room, size)))
    }

    /// The workers of a pool that have these abilities, the least loaded first.
    pub(crate) fn able<'a>(
        &'a self,
        pool: &PoolName,
        needs: Abilities,
    ) -> impl Iterator<Item = (&'a WorkerId, &'a WorkerSlots)> + use<'a> {
        let all = self.by_load.get(pool).into_iter().flatten().map(|(_, worker)| (worker, &self.workers[worker]));
        all.filter(move |(_, slots)| slots.has(&needs))
    }

    /// The workers that have these abilities and a free slot that no queued job will take. `pool_queued` is the
    /// number of jobs in the pool's shared queues. Busy workers are excluded, because a job in a worker's own queue
    /// cannot move to another worker that becomes free sooner.
    ///
    /// The least loaded workers come first. After a [`SAMPLE`] of them come only those [with room](Self::with_room) for
    /// `size`, because sandboxes can fill the memory of many hosts whose slots are free.
    pub(crate) fn able_and_free(
        &self,
        pool: &PoolName,
        needs: Abilities,
        size: Size,
        pool_queued: usize,
    ) -> impl Iterator<Item = &WorkerId> {
        let has_spare = pool_queued < self.of_pool(pool).spare;
        let least_loaded = self.able(pool, needs.clone()).take(SAMPLE).take_while(|(_, slots)| slots.spare() > 0);
        let others = self.with_room(pool, size).filter(move |worker| self.workers[*worker].has(&needs));
        least_loaded.map(|(worker, _)| worker).chain(others).take_while(move |_| has_spare)
    }

    /// The workers of a pool that can push and fetch snapshots, and resolve image names.
    pub(crate) fn transferring(&self, pool: &PoolName) -> impl Iterator<Item = (&WorkerId, &WorkerSlots)> {
        self.members(pool).iter().map(|worker| (worker, &self.workers[worker])).filter(|(_, slots)| slots.transfers())
    }

    /// The workers that support transfers and have a spare slot.
    pub(crate) fn idle(&self, pool: &PoolName) -> impl Iterator<Item = (&WorkerId, &WorkerSlots)> {
        self.idle.get(pool).into_iter().flatten().map(|worker| (worker, &self.workers[worker]))
    }

    pub(crate) fn all_have_the_store(&self) -> bool {
        self.earlier.is_empty()
    }

    /// Whether some worker could not use a snapshot that another worker of its Engine keeps as layers of its own.
    pub(crate) fn an_engine_needs_ordinary_images(&self) -> bool {
        let mut engines = self.earlier.iter().map(|worker| &self.workers[worker].engine);
        engines.any(|engine| self.beside(engine).nth(1).is_some() && !self.shares_layers(engine))
    }

    /// Whether all workers of an Engine can use the snapshots that any of them keeps as layers of its own. Those of
    /// 0.4.0 and those of later releases keep them in different places.
    pub(crate) fn shares_layers(&self, engine: &EngineId) -> bool {
        let all = || self.beside(engine).map(|worker| self.workers[worker].capabilities);
        let has_store = |capabilities: Capabilities| capabilities.has(Capability::Confinement);
        all().all(|it| it.has(Capability::ExchangedLayers)) && (all().all(has_store) || !all().any(has_store))
    }

    /// The live workers that use a Docker Engine.
    pub(crate) fn beside(&self, engine: &EngineId) -> impl Iterator<Item = &WorkerId> {
        self.beside.get(engine).into_iter().flatten()
    }
}
