//! Chooses the few hosts that a placement compares, so that its cost does not grow with the fleet.
//!
//! A *sample* has the hosts with the most room, and a window of other hosts. The first part finds the last free place
//! in a full fleet. The window begins elsewhere for each step and tick, which spreads a burst of steps. If at most
//! [`SAMPLE`] hosts come into question, the sample has them all.

use std::collections::BTreeSet;

use longshore_protocol::pull::ImageKey;
use longshore_protocol::{EngineId, SnapshotId, WorkerId};

use super::Core;
use crate::fleet::Presence;
use crate::schedule::{Lane, SAMPLE, Search};
use crate::state::{Run, StartSnapshot};

impl Core {
    /// Tells whether a worker is eligible to run a step, ignoring its current load.
    pub(super) fn could_get(&self, run: &Run, index: usize) -> impl Fn(&WorkerId) -> bool {
        let pool = &run.planned(index).spec.pool;
        let needs = self.needs(run, index);
        move |worker| {
            self.slots.of_worker(worker).is_some_and(|it| it.slots > 0 && it.pool == *pool && it.meets(&needs))
        }
    }

    /// A sample of the workers that could get a step.
    pub(super) fn sample(&self, run: &Run, index: usize) -> BTreeSet<&WorkerId> {
        let could_get = self.could_get(run, index);
        let all = self.slots.members(&run.planned(index).spec.pool);
        let window = self.rotated(all, run, index).filter(|worker| could_get(worker)).take(SAMPLE);
        window.chain(self.roomiest(run, index).filter(|worker| could_get(worker))).collect()
    }

    /// A sample of the workers that could get a step, and have an image.
    pub(super) fn sample_with_image(&self, image: ImageKey, run: &Run, index: usize) -> BTreeSet<&WorkerId> {
        let could_get = self.could_get(run, index);
        let hosts = &self.fleet.image_hosts;
        let all = self.slots.members(&run.planned(index).spec.pool);
        let Some(first) = self.rotated(all, run, index).next() else { return BTreeSet::new() };
        let mut sample: BTreeSet<_> =
            hosts.holders_from(image, first).filter(|worker| could_get(worker)).take(SAMPLE).collect();
        if sample.len() == SAMPLE {
            let has_image = |worker: &WorkerId| hosts.presence(image, worker) == Some(Presence::Here);
            let counts = |worker: &WorkerId| has_image(worker) && could_get(worker);
            sample.extend(self.roomiest(run, index).filter(|worker| counts(worker)));
            sample.extend(self.free_holder(hosts.holders_from(image, first), counts, run, index));
        }
        sample
    }

    /// The Engines that have the snapshot that a step starts from, or a sample of them.
    pub(super) fn engines_for<'a>(
        &'a self,
        run: &Run,
        index: usize,
        start: &StartSnapshot<'a>,
        search: Search,
    ) -> BTreeSet<&'a EngineId> {
        let sample = (search == Search::Sample).then(|| self.sample_with_snapshot(&start.id, run, index)).flatten();
        let Some(mut engines) = sample else { return self.engines_with(start) };
        // The first Engine may have kept the parent's container.
        engines.extend(Some(start.home).filter(|home| !self.has_lost(home, &start.id)));
        engines
    }

    /// A sample of the Engines that have a snapshot, with at least one worker that could get the step. `None` if all
    /// Engines must be looked at.
    pub(super) fn sample_with_snapshot(
        &self,
        snapshot: &SnapshotId,
        run: &Run,
        index: usize,
    ) -> Option<BTreeSet<&EngineId>> {
        let holders = self.fleet.listed_by(snapshot);
        // A step that needs several snapshots could find no host in the sample that has them all.
        if holders.len() <= SAMPLE || run.scarce_images(index).next().is_some() || run.control_snapshot(index).is_some()
        {
            return None;
        }
        let could_get = self.could_get(run, index);
        let engine_of = |worker: &WorkerId| {
            let engine = &self.slots.of_worker(worker)?.engine;
            (could_get(worker) && !self.has_lost(engine, snapshot)).then_some(engine)
        };
        let fetched = self.fleet.transfers.get(snapshot).map(|copies| &copies.fetched);
        let has_copy =
            |worker: &&WorkerId| holders.binary_search(worker).is_ok() || fetched.is_some_and(|it| it.contains(worker));
        let awaited = self.awaited_workers(run, index);
        let counts = |worker: &WorkerId| has_copy(&worker) && engine_of(worker).is_some();
        let free = self.free_holder(self.rotated(holders, run, index), counts, run, index);
        let others = self.roomiest(run, index).chain(free).chain(awaited).filter(has_copy).filter_map(engine_of);
        let engines: BTreeSet<_> =
            self.rotated(holders, run, index).filter_map(engine_of).take(SAMPLE).chain(others).collect();
        (!engines.is_empty()).then_some(engines)
    }

    /// One of `holders` that could start a step at once, if there is any. Such a worker is also among those with room,
    /// so both lists are read side by side, and the search ends with the shorter one. It is long only while many
    /// holders are full and many other hosts are not.
    fn free_holder<'a>(
        &'a self,
        holders: impl Iterator<Item = &'a WorkerId>,
        counts: impl Fn(&WorkerId) -> bool,
        run: &Run,
        index: usize,
    ) -> Option<&'a WorkerId> {
        let with_room = self.slots.with_room(&run.planned(index).spec.pool, run.size(index));
        let mut both = holders.zip(with_room).flat_map(|(holder, roomy)| [holder, roomy]);
        both.find(|worker| self.could_start(worker, run, index, 0) && counts(worker))
    }

    /// The workers for which a step is waiting. They belong to its sample, so that the step can go where its turn came.
    fn awaited_workers(&self, run: &Run, index: usize) -> Vec<&WorkerId> {
        match self.ready.lane_of(run.id, index).map(|lane| &**lane) {
            Some(Lane::Worker(_, worker, _)) => vec![worker],
            Some(Lane::Engine(_, engine, _)) => self.slots.beside(engine).collect(),
            Some(Lane::Able(..) | Lane::Pool(_)) | None => Vec::new(),
        }
    }

    fn has_lost(&self, engine: &EngineId, snapshot: &SnapshotId) -> bool {
        self.fleet.transfers.get(snapshot).is_some_and(|copies| copies.lost.contains(engine))
    }

    fn roomiest<'a>(&'a self, run: &Run, index: usize) -> impl Iterator<Item = &'a WorkerId> + use<'a> {
        // A worker can appear several times.
        self.slots.with_room(&run.planned(index).spec.pool, run.size(index)).take(2 * SAMPLE)
    }

    /// All of these workers, beginning where the step's window begins in this tick.
    fn rotated<'a>(
        &self,
        workers: &'a [WorkerId],
        run: &Run,
        index: usize,
    ) -> impl Iterator<Item = &'a WorkerId> + use<'a> {
        // An execution's id is a hash, which stands in for a random number.
        let (_, drawn) = run.steps[index].execution.0.as_u64_pair();
        let start = drawn.wrapping_add(self.fleet.tick * SAMPLE as u64).checked_rem(workers.len() as u64);
        let (before, after) = workers.split_at(start.and_then(|start| usize::try_from(start).ok()).unwrap_or(0));
        after.iter().chain(before)
    }
}
