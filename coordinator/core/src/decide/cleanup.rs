//! Decides which snapshots hosts may delete (P27). A snapshot that an open run needs is never deleted.

use std::collections::BTreeSet;

use longshore_protocol::control::Control;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::transfer::Location;
use longshore_protocol::{BlobHash, EngineId, Fence, RunId, SnapshotId, WorkerId};

use super::{Core, Decision};
use crate::state::{AttemptKey, Worker};

impl Core {
    /// Marks a step's snapshot as in use by the run, if other steps start from it. The mark outlasts those steps,
    /// because they might have to run again to rebuild lost files.
    pub(super) fn use_files(&mut self, id: RunId, step: usize) {
        let run = &self.state.runs[&id];
        if let Some(files) = run.available_files(step).filter(|_| run.graph.children[run.node(step)] > 0) {
            self.fleet.transfers.add_user(files.name(), id, Some(step));
        }
    }

    pub(super) fn use_images(&mut self, id: RunId) {
        for found in self.state.runs[&id].images.values().filter_map(|image| image.found.as_ref()) {
            self.fleet.transfers.add_user(SnapshotId::of_image(found.image), id, None);
        }
    }

    /// Whether a step might still start from a snapshot.
    pub(crate) fn needs_snapshot(&self, snapshot: &SnapshotId) -> bool {
        let mut users = self.fleet.transfers.get(snapshot).into_iter().flat_map(|copies| &copies.users);
        users.any(|(id, step)| {
            let run = &self.state.runs[id];
            if run.kept_files(0).is_some() {
                return run.awaits_kept_files();
            }
            step.filter(|_| !snapshot.is_image()).is_none_or(|step| {
                run.steps[step].files_needed_by > 0
                    && run.available_files(step).is_some_and(|files| files.name() == *snapshot)
            })
        })
    }

    /// The blobs that must be kept because they hold snapshots that unfinished runs have uploaded.
    pub fn blobs_in_use(&self) -> BTreeSet<BlobHash> {
        self.fleet.transfers.pushed().flat_map(Location::blobs).collect()
    }

    /// Tells a host that is short of disk space which of its least recently used snapshots it is allowed to delete.
    pub(super) fn evict(&self, heartbeat: &Heartbeat, out: &mut Decision) {
        let worker = &heartbeat.worker;
        let evictable = heartbeat.offered_for_eviction();
        if evictable.is_empty() {
            return;
        }
        let unreported = self.being_committed(heartbeat);
        // Evict a worker's snapshot only if this fleet knows that worker, because a worker of another fleet may share
        // the Engine.
        let is_ours = |snapshot: &SnapshotId| snapshot.owner().is_none() || self.committer(snapshot).is_some();
        let may_go = |snapshot: &&SnapshotId| {
            is_ours(snapshot)
                && !self.needs_snapshot(snapshot)
                && !unreported.iter().any(|name| snapshot.is_under(name))
        };
        let snapshots: Vec<SnapshotId> = evictable.iter().filter(may_go).cloned().collect();
        if !snapshots.is_empty() {
            self.tell(worker, Control::Evict { snapshots }, out);
        }
    }

    /// Returns the names of the snapshots that running attempts on this worker's Docker Engine might create. A
    /// heartbeat can list such a snapshot before the coordinator has received the attempt's `finished` event, or even
    /// its `accepted` event.
    fn being_committed(&self, heartbeat: &Heartbeat) -> Vec<SnapshotId> {
        let beside = self.slots.beside(&self.state.workers[&heartbeat.worker].hello.engine);
        let owned = beside.flat_map(|worker| self.state.workers[worker].owned.keys().map(move |key| (worker, *key)));
        let listed =
            heartbeat.attempts.iter().filter_map(|record| Some((&heartbeat.worker, self.state.key(&record.claim)?)));
        let name = |(worker, AttemptKey { run, step, attempt }): (&WorkerId, AttemptKey)| {
            let run = &self.state.runs[&run];
            let fence = Fence { execution: run.steps[step].execution, attempt, owner: worker.clone() };
            run.cached_name(step, attempt).unwrap_or_else(|| SnapshotId::ephemeral(&fence))
        };
        owned.chain(listed).map(name).collect()
    }

    /// The worker that committed an ephemeral snapshot, according to the snapshot's name.
    fn committer(&self, snapshot: &SnapshotId) -> Option<&Worker> {
        let owner = snapshot.owner()?;
        let workers = &self.state.workers;
        let in_any_case = || workers.get(self.fleet.by_lower_case.get(owner)?);
        workers.get(&owner.parse::<WorkerId>().ok()?).or_else(in_any_case)
    }

    /// Removes a fetched copy of an ephemeral snapshot, if no step needs it any more.
    pub(super) fn remove_stale_copy(&mut self, worker: &WorkerId, snapshot: &SnapshotId, out: &mut Decision) {
        let engine = &self.state.workers[worker].hello.engine;
        if self.committer(snapshot).is_some_and(|owner| owner.hello.engine != *engine) && !self.needs_snapshot(snapshot)
        {
            self.tell(worker, Control::RemoveSnapshot { snapshot: snapshot.clone() }, out);
            self.fleet.forget_copy(worker, snapshot);
        }
    }

    pub(super) fn remove_stale_copies(&mut self, snapshot: &SnapshotId, out: &mut Decision) {
        for worker in self.fleet.with_copy(snapshot).cloned().collect::<BTreeSet<_>>() {
            self.remove_stale_copy(&worker, snapshot, out);
        }
    }

    /// Removes the snapshots of deleted runs from all hosts.
    pub(super) fn remove_snapshots(&self, snapshots: &[(SnapshotId, EngineId)], out: &mut Decision) {
        for (snapshot, home) in snapshots.iter().filter(|(snapshot, _)| !self.needs_snapshot(snapshot)) {
            let workers: BTreeSet<_> = self.fleet.with_copy(snapshot).chain(self.slots.beside(home).take(1)).collect();
            for worker in workers {
                self.tell(worker, Control::RemoveSnapshot { snapshot: snapshot.clone() }, out);
            }
        }
    }
}
