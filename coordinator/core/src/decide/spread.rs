//! Spreads the steps that start from one snapshot over the hosts of their pool (P23). The steps are shared among the
//! hosts that have the snapshot. An idle host fetches the snapshot if that takes less time than the steps would wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_pipeline::SnapshotRule;
use longshore_protocol::capacity::Size;
use longshore_protocol::control::Control;
use longshore_protocol::transfer::{Fetch, Location, Push};
use longshore_protocol::{EngineId, PoolName, RunId, SnapshotId, WorkerId};

use super::placement::Placement;
use super::ready_step::ready_step;
use super::{Core, Decision};
use crate::journal::Millis;
use crate::schedule::{Demand, DemandKey, Lane, Needs, Requirements, SAMPLE, Search, WorkerSlots};
use crate::state::{RowSet, Run, StartSnapshot, is_of_row};

/// The maximum number of concurrent transfers per worker. An idle host must not fetch every snapshot that has steps
/// waiting.
const ORDERS_MAX: usize = 4;

/// How many hosts may fetch one snapshot at a time. More hosts would split the blob store's bandwidth so far that none
/// could start a step soon.
const FETCHES_MAX: usize = 16;

/// How many ancestors' snapshots are considered when the cost of a transfer is estimated. A chain may have thousands.
const ANCESTORS_MAX: usize = 16;

/// The workers that already have a snapshot, and the workers that it can be transferred to.
#[derive(Clone, Copy)]
struct Hosts<'a> {
    /// The workers that can run the waiting steps already.
    holders: &'a [WorkerId],
    /// The workers that may receive the snapshot. `None` means all workers that meet the steps' needs.
    to: Option<&'a [WorkerId]>,
}

impl Core {
    /// Records that a ready step is waiting for a host that has its snapshot. `engine` is the Docker Engine that it
    /// waits for, or `None` if no suitable host has the snapshot yet.
    pub(super) fn add_demand(&mut self, id: RunId, index: usize, engine: Option<EngineId>, now: Millis) {
        if let Some(key) = self.demand_key(id, index) {
            self.demands.put(key, engine, id, index, now);
        }
    }

    pub(super) fn demand_key(&self, id: RunId, index: usize) -> Option<DemandKey> {
        let run = &self.state.runs[&id];
        let snapshots: Vec<_> = run.needed_snapshots(index).map(|it| (it.id, it.home.clone())).collect();
        if snapshots.is_empty() {
            return None;
        }
        let parent_files = run.parent(index).and_then(|parent| run.available_files(parent));
        let parked_on = parent_files.filter(|files| files.snapshot.is_none()).map(|files| files.worker.clone());
        let pool = run.planned(index).spec.pool.clone();
        Some(Arc::new(Requirements { pool, snapshots, needs: self.needs(run, index), parked_on }))
    }

    /// Picks one snapshot that steps are still waiting to start from, and spreads those steps over more hosts. Called
    /// after the job queues were filled. Returns `false` once nothing is left to do.
    pub(super) fn spread(&mut self, now: Millis, out: &mut Decision) -> bool {
        let Some((key, search)) = self.demands.next_changed() else { return false };
        let Some((id, index)) = self.demands.get(&key).map(Demand::any) else { return true };
        let is_current = self.demand_key(id, index).as_ref() == Some(&key);
        match (self.place_by(&self.state.runs[&id], index, search), self.demands.has_no_host(id, index)) {
            (Placement::Beside(beside), false) if is_current => {
                let hosts = Hosts { holders: &beside.workers, to: None };
                for (snapshot, _) in &key.snapshots {
                    // Whether another copy pays off depends on all holders. If there are many, that is decided only on
                    // each tick and after each transfer.
                    if search == Search::All || self.fleet.listed_by(snapshot).len() <= SAMPLE {
                        self.order_transfers(&key, snapshot, hosts, now, out);
                    }
                }
                self.share_steps(&key, &beside.workers, now);
            }
            (Placement::Transfer { snapshot, to }, true) if is_current => {
                self.order_transfers(&key, &snapshot, Hosts { holders: &[], to: to.as_deref() }, now, out);
            }
            // The snapshot has either arrived or been lost, so decide again where this step can run. That in turn
            // triggers the same decision for the other steps that are waiting for the snapshot.
            _ => {
                self.leave_lane(id, index);
                self.changed.insert((id, index));
            }
        }
        true
    }

    /// Rebalances waiting steps among the Docker Engines that have their snapshot. An Engine with no waiting steps
    /// takes half of the steps from the Engine with the most. This keeps tenants and runs alternating on every host,
    /// and moves each step only a few times.
    fn share_steps(&mut self, key: &DemandKey, holders: &[WorkerId], now: Millis) {
        let open = holders.iter().filter_map(|worker| self.slots.of_worker(worker)).filter(|slots| slots.slots > 0);
        let engines: BTreeSet<EngineId> = open.map(|slots| slots.engine.clone()).collect();
        let lane_of = |engine: &EngineId| Lane::Engine(key.pool.clone(), engine.clone(), Size::NONE);
        // The Engine with the most steps, which is searched again only after steps have moved.
        let mut busiest = None;
        for engine in &engines {
            let Some(demand) = self.demands.get(key).filter(|demand| !demand.lanes.contains_key(&Some(engine.clone())))
            else {
                continue;
            };
            busiest = busiest.or_else(|| demand.lanes.iter().max_by_key(|(_, steps)| steps.len())?.0.clone());
            let (Some(from), Some(steps)) = (&busiest, demand.lanes.get(&busiest)) else { continue };
            let last = steps.last().and_then(|(id, index)| self.sized(*id, *index));
            let starts_on = |engine: &EngineId| {
                self.has_free_slot(&lane_of(engine))
                    && self.slots.beside(engine).any(|worker| self.fits(worker, last.as_ref()))
            };
            let count = (steps.len() / 2).max(usize::from(starts_on(engine) && !starts_on(from)));
            if count == 0 || !self.all_can_run(&key.pool, engine, &key.needs) {
                continue;
            }
            for (id, index) in steps.iter().rev().take(count).copied().collect::<Vec<_>>() {
                let step = ready_step(&self.state.runs[&id], id, index);
                let to = lane_of(engine).for_size(self.state.runs[&id].size(index));
                if let Some(from) = self.ready.remove(&step) {
                    self.lane_shrank(&from);
                }
                self.ready.put(to, &step);
                self.demands.put(Arc::clone(key), Some(engine.clone()), id, index, now);
            }
            busiest = None;
        }
    }

    /// Tells more hosts to fetch a snapshot, if that saves more time than it takes. If the snapshot has not been
    /// uploaded yet, tells a host to push it first.
    fn order_transfers(
        &mut self,
        key: &DemandKey,
        snapshot: &SnapshotId,
        hosts: Hosts,
        now: Millis,
        out: &mut Decision,
    ) {
        let Some((id, index)) = self.demands.get(key).map(Demand::any) else { return };
        let run = &self.state.runs[&id];
        let Some(start) = run.needed_snapshots(index).find(|needed| needed.id == *snapshot) else { return };
        let Some(copies) = self.fleet.transfers.get(snapshot) else { return };
        // Also count the data set rows that have not been loaded yet, because they will start from the same snapshot.
        let is_first_of_row = is_of_row(index) && run.rows.row_index(index) == index;
        let unopened = run.rows.set_of(index).filter(|_| is_first_of_row).map_or(0, RowSet::unopened);
        let mut receivers = self.receivers(key, &start, &self.bytes_held(run, index), hosts, unopened, now);
        if receivers.is_empty() || copies.pushing.is_some() {
            return;
        }
        let knows = |worker: &WorkerId| self.slots.shares_layers(&self.state.workers[worker].hello.engine);
        let is_kept = run.parent(index).is_some_and(|parent| run.planned(parent).snapshot == SnapshotRule::Always);
        let may_exchange = !copies.ordinary && !is_kept && receivers.iter().all(knows);
        if !may_exchange && copies.pushed.as_ref().is_some_and(Location::is_exchanged) {
            // If no host can push ordinary layers, keep the only copy for those that can take it.
            receivers.retain(knows);
            if !self.senders(&start).is_empty() || receivers.is_empty() && copies.fetching.is_empty() {
                self.fleet.transfers.require_ordinary(snapshot);
                return self.demands.mark_all_changed();
            }
        }
        let image = run.scarce_images(index).find(|(_, image)| image.id == *snapshot).map(|(name, _)| name);
        let id_at_home = image.as_ref().and_then(|name| run.image_named(index, name)?.found.as_ref()?.id.clone());
        let base = image.unwrap_or_else(|| run.image_name(index)).reference;
        let (workers, order) = if let Some(from) = copies.pushed.clone() {
            let built_from = run.build(index).map_or_default(|build| build.bases.clone());
            (receivers, Control::Fetch(Fetch { snapshot: snapshot.clone(), base, built_from, from }))
        } else {
            let Some(sender) = self.senders(&start).into_iter().find(|it| self.may_order(it, &start)) else { return };
            // Prefer the image's id to its name. The name can depend on the platform, or belong to a newer build by
            // now.
            let is_home = self.slots.of_worker(sender).is_some_and(|slots| slots.engine == *start.home);
            let base = id_at_home.filter(|_| is_home).unwrap_or(base);
            let push = Push { snapshot: snapshot.clone(), base, whole: copies.whole, may_exchange };
            (vec![sender.clone()], Control::Push(push))
        };
        for worker in workers {
            self.tell(&worker, order.clone(), out);
            self.fleet.transfers.ordered(&worker, snapshot, order.clone(), self.fleet.tick);
        }
    }

    /// How many bytes of a step's snapshot each Engine has already, because it has the snapshot of an ancestor.
    fn bytes_held<'a>(&'a self, run: &'a Run, index: usize) -> BTreeMap<&'a EngineId, u64> {
        let ancestors = std::iter::successors(run.parent(index), |step| run.parent(*step)).take(ANCESTORS_MAX);
        let mut held = BTreeMap::new();
        for below in ancestors.filter_map(|step| run.start_snapshot(step)).filter(|below| below.bytes > 0) {
            for engine in self.engines_with(&below) {
                held.entry(engine).or_insert(below.bytes);
            }
        }
        held
    }

    /// The workers that should fetch a snapshot now, one for each Engine.
    fn receivers(
        &self,
        key: &DemandKey,
        start: &StartSnapshot,
        bytes_held: &BTreeMap<&EngineId, u64>,
        Hosts { holders, to }: Hosts,
        unopened: u64,
        now: Millis,
    ) -> Vec<WorkerId> {
        let Requirements { pool, needs, .. } = &**key;
        let (Some(demand), Some(copies)) = (self.demands.get(key), self.fleet.transfers.get(&start.id)) else {
            return Vec::new();
        };
        let is_able = |worker: &WorkerId, slots: &WorkerSlots| {
            to.map_or_else(|| slots.pool == *pool && slots.meets(needs), |to| to.contains(worker))
        };
        let (id, index) = demand.any();
        let size = self.state.runs[&id].size(index);
        let places = |slots: &WorkerSlots| slots.slots.min(slots.capacity.places_for(size));
        let of_pool = |worker| self.slots.of_worker(worker).filter(|slots| is_able(worker, slots));
        let held: usize = holders.iter().filter_map(of_pool).map(places).sum();
        let mut coming: usize = copies.fetching.iter().filter_map(of_pool).map(places).sum();
        let mut served = self.engines_with(start);
        served.extend(copies.fetching.iter().filter_map(|worker| Some(&self.slots.of_worker(worker)?.engine)));
        let cost_ms = |has: Option<&u64>| {
            self.fleet.transfers.cost_ms(start.bytes.saturating_sub(*has.unwrap_or(&0)), copies.pushed.is_some())
        };
        let least_ms = cost_ms(bytes_held.values().max());
        // If no host has the snapshot or is fetching it, consider busy hosts too.
        let busy = (held + coming == 0).then(|| self.slots.transferring(pool)).into_iter().flatten();
        let mut receivers = Vec::new();
        for (worker, slots) in self.slots.idle(pool).chain(busy).filter(|(worker, slots)| is_able(worker, slots)) {
            let enough = coming >= demand.len() || copies.fetching.len() + receivers.len() >= FETCHES_MAX;
            let wait_ms = demand.wait_ms(unopened, held + coming, now);
            if enough || wait_ms <= least_ms || (coming > 0 && slots.spare() == 0) {
                break;
            }
            let pays = wait_ms > cost_ms(bytes_held.get(&slots.engine));
            if pays && slots.slots > 0 && self.may_order(worker, start) && served.insert(&slots.engine) {
                coming += places(slots);
                receivers.push(worker.clone());
            }
        }
        receivers
    }

    fn may_order(&self, worker: &WorkerId, start: &StartSnapshot) -> bool {
        let transfers = &self.fleet.transfers;
        transfers.orders_of(worker).count() < ORDERS_MAX
            && transfers.get(&start.id).is_some_and(|copies| copies.may_order(worker, self.fleet.tick))
    }

    /// The live workers of any pool that could push a snapshot.
    pub(super) fn senders<'a>(&'a self, start: &StartSnapshot<'a>) -> Vec<&'a WorkerId> {
        let beside = self.engines_with(start).into_iter().flat_map(|engine| self.slots.beside(engine));
        beside.filter(|worker| self.slots.of_worker(worker).is_some_and(WorkerSlots::transfers)).collect()
    }

    /// Whether a snapshot can be transferred to some host of this pool that lacks the snapshot and meets `needs`.
    pub(super) fn can_transfer(&self, pool: &PoolName, needs: &Needs, start: &StartSnapshot) -> bool {
        let Some(copies) = self.fleet.transfers.get(&start.id) else { return false };
        let engines = self.engines_with(start);
        copies.given_up(self.fleet.tick).is_none()
            && (copies.pushed.is_some() || !self.senders(start).is_empty())
            && self.slots.transferring(pool).any(|(_, slots)| slots.meets(needs) && !engines.contains(&slots.engine))
    }

    /// The Engines that have a snapshot, as far as is known.
    pub(super) fn engines_with<'a>(&'a self, start: &StartSnapshot<'a>) -> BTreeSet<&'a EngineId> {
        let copies = self.fleet.with_copy(&start.id).filter_map(|worker| Some(&self.slots.of_worker(worker)?.engine));
        let lost = self.fleet.transfers.get(&start.id).map(|copies| &copies.lost);
        copies.chain([start.home]).filter(|engine| lost.is_none_or(|lost| !lost.contains(*engine))).collect()
    }
}
