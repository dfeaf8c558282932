//! Groups ready steps by the snapshot that they start from, to decide whether a transfer is worth its cost (P23).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::{EngineId, PoolName, RunId, SnapshotId, WorkerId};

use super::slots::Needs;
use crate::journal::Millis;

/// The assumed duration of a step, until another step that starts from the same snapshot has ended. With this value, a
/// small snapshot is transferred at once. A large one is transferred once steps have waited as long as the transfer
/// takes.
const FIRST_STEP_MS: Millis = 1000;

pub(crate) type DemandKey = Arc<Requirements>;

/// The requirements by which waiting steps are grouped into a [`Demand`]. All steps of a group must be able to run on
/// the same hosts.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requirements {
    pub(crate) pool: PoolName,
    /// The snapshots that the steps need, each with the Docker Engine that first had it. The Engine is included because
    /// two runs may have found the same image on different hosts.
    pub(crate) snapshots: Vec<(SnapshotId, EngineId)>,
    pub(crate) needs: Needs,
    /// If the parent step has no snapshot, the worker that has kept the parent's container.
    pub(crate) parked_on: Option<WorkerId>,
}

#[derive(Debug, Default)]
pub(crate) struct Demands {
    /// The waiting steps, grouped by their requirements. INVARIANT: no group is empty.
    all: BTreeMap<DemandKey, Demand>,
    /// The group of each step, and the Engine that the step is waiting for. INVARIANT: the exact reverse index of
    /// `all`.
    places: BTreeMap<(RunId, usize), (DemandKey, Option<EngineId>)>,
    /// The groups to reconsider.
    changed: BTreeMap<DemandKey, Search>,
}

/// Which of the hosts with a snapshot are looked at, if there are many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// A few, which is what each event can afford.
    Sample,
    All,
}

/// The steps of one pool that wait to start from one snapshot.
#[derive(Debug)]
pub(crate) struct Demand {
    /// The steps, grouped by the Docker Engine that they are waiting for. The key is `None` while no host of the pool
    /// can run them. INVARIANT: no set is empty.
    pub(crate) lanes: BTreeMap<Option<EngineId>, BTreeSet<(RunId, usize)>>,
    /// The number of steps in `lanes`.
    steps: usize,
    /// When this group last made progress: when its first step began to wait, or when a step that uses the same
    /// snapshot last ended.
    progress_at: Millis,
    step_ms: Option<Millis>,
}

impl Demand {
    pub(crate) fn len(&self) -> usize {
        self.steps
    }

    /// One of the waiting steps, preferably a step that has no host yet.
    pub(crate) fn any(&self) -> (RunId, usize) {
        *self.lanes.values().flatten().next().expect("no demand is empty")
    }

    /// Estimates how long the group's last step will wait if `slots` slots serve the group and `more` further steps
    /// join it.
    pub(crate) fn wait_ms(&self, more: u64, slots: usize, now: Millis) -> Millis {
        let step_ms = self.step_ms.unwrap_or(FIRST_STEP_MS).max(now.saturating_sub(self.progress_at));
        if slots == 0 { Millis::MAX } else { step_ms.saturating_mul((self.len() as u64 + more).div_ceil(slots as u64)) }
    }
}

impl Demands {
    /// Records that a step is waiting for `engine`, replacing any Docker Engine that it was waiting for before.
    pub(crate) fn put(&mut self, key: DemandKey, engine: Option<EngineId>, id: RunId, index: usize, now: Millis) {
        self.remove(id, index);
        let entry = self.all.entry(key);
        let key = Arc::clone(entry.key());
        let demand =
            entry.or_insert_with(|| Demand { lanes: BTreeMap::new(), steps: 0, progress_at: now, step_ms: None });
        demand.lanes.entry(engine.clone()).or_default().insert((id, index));
        demand.steps += 1;
        self.changed.entry(Arc::clone(&key)).or_insert(Search::Sample);
        self.places.insert((id, index), (key, engine));
    }

    pub(crate) fn remove(&mut self, id: RunId, index: usize) {
        let Some((key, engine)) = self.places.remove(&(id, index)) else { return };
        let demand = self.all.get_mut(&key).expect("a place names a demand");
        let lane = demand.lanes.get_mut(&engine).expect("a place names a lane");
        lane.remove(&(id, index));
        demand.steps -= 1;
        if lane.is_empty() {
            demand.lanes.remove(&engine);
        }
        if demand.lanes.is_empty() {
            self.all.remove(&key);
        } else {
            self.changed.entry(key).or_insert(Search::Sample);
        }
    }

    pub(crate) fn get(&self, key: &DemandKey) -> Option<&Demand> {
        self.all.get(key)
    }

    /// Whether a step waits until a host of its pool has fetched its snapshot.
    pub(crate) fn has_no_host(&self, id: RunId, index: usize) -> bool {
        self.places.get(&(id, index)).is_some_and(|(_, engine)| engine.is_none())
    }

    /// Updates the average duration after a step that started from the snapshot has ended. Its duration has a weight of
    /// one quarter, so the average follows the last few steps.
    pub(crate) fn sibling_ended(&mut self, key: DemandKey, took_ms: Millis, now: Millis) {
        let Some(demand) = self.all.get_mut(&key) else { return };
        demand.step_ms = Some(demand.step_ms.map_or(took_ms, |before| (before * 3 + took_ms) / 4));
        demand.progress_at = now;
        self.changed.entry(key).or_insert(Search::Sample);
    }

    /// Marks all groups of waiting steps to be reconsidered. Called when time has passed or a transfer has ended.
    pub(crate) fn mark_all_changed(&mut self) {
        self.changed.extend(self.all.keys().map(|key| (Arc::clone(key), Search::All)));
    }

    pub(crate) fn next_changed(&mut self) -> Option<(DemandKey, Search)> {
        self.changed.pop_first()
    }
}
