//! Which workers have listed which snapshots. A fleet may list millions, so each name is kept only once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use longshore_protocol::{SnapshotId, WorkerId};

use super::Fleet;

/// The workers that have listed each snapshot. INVARIANT: each list is sorted and not empty.
pub(super) type Holders = BTreeMap<Arc<SnapshotId>, Vec<WorkerId>>;

impl Fleet {
    /// Takes in a worker's whole list. Returns the snapshots that are new.
    pub(crate) fn set_snapshots(&mut self, worker: &WorkerId, listed: &[SnapshotId]) -> Vec<SnapshotId> {
        let kept: BTreeSet<&SnapshotId> = listed.iter().collect();
        let status = self.status(worker);
        status.removing.clear();
        let known = status.snapshots.iter().map(|snapshot| &**snapshot);
        let removed: Vec<SnapshotId> = known.filter(|snapshot| !kept.contains(snapshot)).cloned().collect();
        self.change_snapshots(worker, listed, &removed)
    }

    /// Takes in the changes of a worker's list. Returns the snapshots that are new.
    pub(crate) fn change_snapshots(
        &mut self,
        worker: &WorkerId,
        added: &[SnapshotId],
        removed: &[SnapshotId],
    ) -> Vec<SnapshotId> {
        let status = self.workers.entry(worker.clone()).or_default();
        let mut not_removed = std::mem::take(&mut status.removing);
        for snapshot in removed {
            not_removed.remove(snapshot);
            if status.snapshots.remove(snapshot) {
                remove_holder(&mut self.held_by, snapshot, worker);
            }
        }
        let mut new = Vec::new();
        for snapshot in added.iter().chain(&not_removed) {
            if !status.snapshots.contains(snapshot) {
                status.snapshots.insert(add_holder(&mut self.held_by, snapshot, worker));
                new.push(snapshot.clone());
            }
        }
        new
    }

    /// Called when a worker was told to remove its copy of a snapshot. If the worker still has the copy at its next
    /// heartbeat, the copy counts as new.
    pub(crate) fn forget_copy(&mut self, worker: &WorkerId, snapshot: &SnapshotId) {
        let status = self.status(worker);
        if status.snapshots.remove(snapshot) {
            status.removing.insert(snapshot.clone());
            remove_holder(&mut self.held_by, snapshot, worker);
        }
        if let Some(copies) = self.transfers.get_mut(snapshot) {
            copies.fetched.remove(worker);
        }
    }

    /// Every snapshot that a worker has listed, with those workers.
    pub(crate) fn snapshots(&self) -> impl Iterator<Item = (&SnapshotId, &[WorkerId])> {
        self.held_by.iter().map(|(snapshot, workers)| (&**snapshot, workers.as_slice()))
    }

    /// The workers that have listed a snapshot, sorted by their ids.
    pub(crate) fn listed_by(&self, snapshot: &SnapshotId) -> &[WorkerId] {
        self.held_by.get(snapshot).map_or(&[], Vec::as_slice)
    }

    /// The workers that listed a snapshot, or fetched it since.
    pub(crate) fn with_copy<'a>(&'a self, snapshot: &SnapshotId) -> impl Iterator<Item = &'a WorkerId> + use<'a> {
        let fetched = self.transfers.get(snapshot).map(|copies| &copies.fetched);
        self.listed_by(snapshot).iter().chain(fetched.into_iter().flatten())
    }

    /// The workers that have reported this snapshot. For a cached snapshot, this [includes](SnapshotId::is_under) names
    /// that consist of `name` followed by an image's hash.
    pub(crate) fn who_has<'a>(&'a self, name: &'a SnapshotId) -> impl Iterator<Item = &'a WorkerId> {
        let from_there = self.held_by.range::<SnapshotId, _>((Bound::Included(name), Bound::Unbounded));
        let of_name = from_there.take_while(|(snapshot, _)| snapshot.as_str().starts_with(name.as_str()));
        of_name.filter(|(snapshot, _)| snapshot.is_under(name)).flat_map(|(_, workers)| workers)
    }
}

/// Returns the name that all holders share.
fn add_holder(holders: &mut Holders, snapshot: &SnapshotId, worker: &WorkerId) -> Arc<SnapshotId> {
    let entry = holders.entry(Arc::new(snapshot.clone()));
    let name = Arc::clone(entry.key());
    // Most snapshots have one holder, and an empty `Vec` would grow to four places.
    let workers = entry.or_insert_with(|| Vec::with_capacity(1));
    if let Err(place) = workers.binary_search(worker) {
        workers.insert(place, worker.clone());
    }
    name
}

fn remove_holder(holders: &mut Holders, snapshot: &SnapshotId, worker: &WorkerId) {
    let Some(workers) = holders.get_mut(snapshot) else { return };
    if let Ok(place) = workers.binary_search(worker) {
        workers.remove(place);
    }
    if workers.is_empty() {
        holders.remove(snapshot);
    }
}
