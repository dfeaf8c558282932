//! Pins each shared data set to one version for a whole run, and finds the workers that have that version (P39).
//!
//! One worker scans its copy after the run has asked, and its answer becomes the pin. Every other worker that is not
//! known to have that version scans too, and gets the run's steps only if it has found the same.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::control::Control;
use longshore_protocol::features::ScanResult;
use longshore_protocol::{DatasetName, PoolName, RunId, WorkerId};

use super::placement::Placement;
use super::{Core, Decision};
use crate::fleet::Scan;
use crate::journal::{Entry, Millis};
use crate::schedule::{Abilities, DatasetMatch, Lane, OfferedDatasets, WantedDatasets, WorkerSlots};
use crate::state::{DatasetKey, Run};
use crate::view::WaitsFor;
use crate::why::words;

/// The unanswered questions of one run.
pub(super) type Questions = BTreeMap<DatasetKey, Question>;

/// A run's question about the version of a data set.
#[derive(Debug, Default)]
pub(super) struct Question {
    steps: BTreeSet<usize>,
    /// The worker whose answer becomes the pin, and the tick at which it was last asked.
    asked: Option<(WorkerId, u64)>,
    /// The workers that cannot use their copies, each with its reason.
    failed: BTreeMap<WorkerId, String>,
}

impl Run {
    /// What a worker needs for a step, given the capabilities that the step's run needs.
    pub(crate) fn abilities(&self, index: usize, capabilities: Capabilities) -> Abilities {
        Abilities { capabilities, datasets: self.wanted_datasets(index) }
    }

    /// Returns a test of whether a worker could ever run a step, apart from the step's data sets.
    fn fits(&self, index: usize) -> impl Fn(&WorkerSlots) -> bool + use<> {
        let (needs, gpus) = (self.pipeline.needs, self.planned(index).spec.features.shape.gpus);
        move |slots| slots.capabilities.covers(needs) && slots.capacity.gpus >= gpus
    }

    fn wanted_datasets(&self, index: usize) -> WantedDatasets {
        self.dataset_names(index).map(|name| (name.clone(), self.dataset_version(index, name).cloned())).collect()
    }
}

impl Core {
    /// The best match for a step's data sets. For a step with GPUs, only the workers that have those count.
    fn dataset_match(&self, run: &Run, index: usize) -> DatasetMatch {
        let (spec, wanted) = (&run.planned(index).spec, run.wanted_datasets(index));
        let of_pool = self.slots.dataset_match(&spec.pool, &wanted);
        if wanted.is_empty() || spec.features.shape.gpus == 0 {
            return of_pool;
        }
        let fits = run.fits(index);
        let fitting = self.slots.transferring(&spec.pool).filter(|(_, slots)| fits(slots));
        fitting.map(|(_, slots)| slots.datasets.compare(&wanted)).max().unwrap_or(of_pool)
    }

    /// Whether a step cannot go on, because one of its data sets is not pinned. Asks a worker, if none was asked yet.
    /// Fails the step if no worker can read the data set.
    pub(super) fn waits_for_datasets(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) -> bool {
        let run = &self.state.runs[&id];
        let Some(name) = run.unpinned_datasets(index).next().cloned() else { return false };
        let pool = run.planned(index).spec.pool.clone();
        let wanted = run.wanted_datasets(index);
        if self.dataset_match(run, index) != DatasetMatch::Equal {
            return false; // the placement decides whether the step waits or fails
        }
        let fits = run.fits(index);
        let question = self.dataset_users.entry(id).or_default().entry((pool.clone(), name.clone())).or_default();
        if question.asked.is_none() {
            // Always prefer the same worker, so that cache keys do not depend on which host is free.
            let able = self.slots.transferring(&pool).filter(|(_, slots)| slots.datasets.covers(&wanted));
            let untried = able.filter(|(worker, _)| !question.failed.contains_key(*worker));
            let Some((worker, _)) = untried.min_by_key(|(_, slots)| (!fits(slots), slots.slots == 0)) else {
                let reasons = question.failed.first_key_value().map(|(worker, why)| format!(": on {worker}, {why}"));
                let reason = format!("no worker can read the data set {name}{}", reasons.unwrap_or_default());
                self.fail_undispatched(id, index, reason.into(), now, out);
                return true;
            };
            question.asked = Some((worker.clone(), self.fleet.tick));
            question.steps.insert(index);
            self.tell(worker, Control::Scan { run: id, dataset: name }, out);
        } else {
            question.steps.insert(index);
        }
        true
    }

    /// Whether some worker is known to have a step's data sets as its run has pinned them. Otherwise the data may have
    /// changed, and a cached result would be stale.
    pub(super) fn has_current_datasets(&self, id: RunId, index: usize) -> bool {
        self.dataset_match(&self.state.runs[&id], index) == DatasetMatch::Equal
    }

    /// Places a step whose data sets no live worker of its pool is known to have. `None` if some worker has them.
    pub(super) fn place_without_datasets(&self, run: &Run, index: usize) -> Option<Placement> {
        let pool = &run.planned(index).spec.pool;
        let wanted = run.wanted_datasets(index);
        let names = || words::datasets(wanted.keys());
        Some(match self.dataset_match(run, index) {
            DatasetMatch::Equal => return None,
            DatasetMatch::Missing if !self.config.may_grow && self.slots.of_pool(pool).workers > 0 => {
                Placement::Impossible(
                    format!("this machine was not given {}: use `--dataset NAME=DIR`", names()).into(),
                )
            }
            DatasetMatch::Missing | DatasetMatch::Unknown => Placement::Stranded,
            DatasetMatch::Differs => Placement::Impossible(
                format!(
                    "no worker of pool {pool} still has {} as this run has read it; to use the current files, submit \
                     the run again",
                    names()
                )
                .into(),
            ),
        })
    }

    /// Explains the wait of a step for its data sets, if it has to wait for them.
    pub(crate) fn awaited_datasets(&self, run: &Run, index: usize) -> Option<WaitsFor> {
        let pool = &run.planned(index).spec.pool;
        let wanted = run.wanted_datasets(index);
        let found = self.dataset_match(run, index);
        (found != DatasetMatch::Equal || run.unpinned_datasets(index).next().is_some()).then(|| WaitsFor::Datasets {
            pool: pool.clone(),
            names: wanted.into_keys().collect(),
            are_offered: found != DatasetMatch::Missing,
        })
    }

    /// Decides again about the steps that wait for any host of a pool, if no host has their data sets any more. For
    /// steps with GPUs, only the placement can tell.
    pub(super) fn place_again_without_datasets(&mut self, pool: &PoolName) {
        for lane in self.ready.able_lanes(pool) {
            if let Lane::Able(_, needs, size) = &lane
                && !needs.datasets.is_empty()
                && (size.gpus > 0 || self.slots.dataset_match(pool, &needs.datasets) != DatasetMatch::Equal)
            {
                self.place_again(&lane);
            }
        }
        self.changed.append(&mut self.stranded);
    }

    pub(super) fn on_scanned(
        &mut self,
        worker: &WorkerId,
        dataset: &DatasetName,
        runs: &BTreeSet<RunId>,
        result: &ScanResult,
        now: Millis,
        out: &mut Decision,
    ) {
        self.fleet.status(worker).scans.insert(dataset.clone(), Scan::Done(result.clone()));
        self.update_slots(worker);
        let key = (self.state.workers[worker].hello.pool.clone(), dataset.clone());
        for &run in runs {
            let Some(questions) = self.dataset_users.get_mut(&run) else { continue };
            let is_asked = |question: &&mut Question| question.asked.as_ref().is_some_and(|(it, _)| it == worker);
            let Some(question) = questions.get_mut(&key).filter(is_asked) else { continue };
            question.asked = None;
            self.changed.extend(std::mem::take(&mut question.steps).into_iter().map(|step| (run, step)));
            match result {
                ScanResult::Unusable(reason) => _ = question.failed.insert(worker.clone(), reason.clone()),
                ScanResult::Version(version) => {
                    questions.remove(&key);
                    let (pool, dataset) = key.clone();
                    let version = version.clone();
                    self.append(Entry::DatasetPinned { run, pool, dataset, version, worker: worker.clone() }, now, out);
                    self.scan_differing_copies(run, &key, out);
                }
            }
        }
    }

    /// Stops sending steps that need a particular version to a worker, until it has scanned its copy again. The same
    /// goes for the workers that had the same version: they may share its disk, and an idle one would notice nothing.
    pub(super) fn on_dataset_changed(&mut self, worker: &WorkerId, dataset: &DatasetName, out: &mut Decision) {
        let Some(Scan::Done(before)) = self.fleet.status(worker).scans.get(dataset) else { return };
        let before = Some(before.clone());
        let pool = &self.state.workers[worker].hello.pool;
        let alike = self.workers_with(pool, |offered| offered.0.get(dataset) == Some(&before));
        for worker in alike.iter().chain([worker]) {
            self.fleet.status(worker).scans.remove(dataset);
            self.update_slots(worker);
        }
        self.scan_unknown_copies(out);
    }

    /// Has all workers scan a retried run's data sets again. The files may have been changed or restored since.
    pub(super) fn scan_for_retry(&mut self, run: RunId, out: &mut Decision) {
        for (pool, name) in self.state.runs[&run].datasets.keys().cloned().collect::<Vec<_>>() {
            for worker in self.workers_with(&pool, |offered| offered.0.contains_key(&name)) {
                self.ask_for_scan(&worker, run, &name, out);
            }
        }
    }

    /// Asks the workers whose last scan has not found a run's version. That scan may be older than a change.
    fn scan_differing_copies(&mut self, run: RunId, key @ (pool, name): &DatasetKey, out: &mut Decision) {
        let version = &self.state.runs[&run].datasets[key];
        let differs = |offered: &OfferedDatasets| {
            matches!(offered.compare_one(name, Some(version)), DatasetMatch::Differs | DatasetMatch::Unknown)
        };
        for worker in self.workers_with(pool, differs) {
            self.ask_for_scan(&worker, run, name, out);
        }
    }

    /// Asks the workers whose copies of a pinned data set are not known: after they have started, after a change of
    /// their files or of the leader, or if a message was lost.
    fn scan_unknown_copies(&mut self, out: &mut Decision) {
        let pins = |run: &RunId| self.state.runs[run].datasets.keys().cloned().zip(std::iter::repeat(*run));
        let in_use: BTreeMap<DatasetKey, RunId> = self.dataset_users.keys().flat_map(pins).collect();
        for ((pool, name), run) in in_use {
            for worker in self.workers_with(&pool, |offered| offered.0.get(&name) == Some(&None)) {
                let scan = self.fleet.workers.get(&worker).and_then(|status| status.scans.get(&name));
                if !matches!(scan, Some(Scan::Asked(tick)) if !self.is_time_to_ask_again(*tick)) {
                    self.ask_for_scan(&worker, run, &name, out);
                }
            }
        }
    }

    /// The workers of a pool whose data sets satisfy a condition. Looks at each worker only if there is such a one.
    fn workers_with(&self, pool: &PoolName, is_meant: impl Fn(&OfferedDatasets) -> bool) -> Vec<WorkerId> {
        if !self.slots.dataset_offers(pool).any(&is_meant) {
            return Vec::new();
        }
        let workers = self.slots.transferring(pool).filter(|(_, slots)| is_meant(&slots.datasets));
        workers.map(|(worker, _)| worker.clone()).collect()
    }

    fn ask_for_scan(&mut self, worker: &WorkerId, run: RunId, dataset: &DatasetName, out: &mut Decision) {
        let tick = self.fleet.tick;
        self.fleet.status(worker).scans.insert(dataset.clone(), Scan::Asked(tick));
        self.update_slots(worker);
        self.tell(worker, Control::Scan { run, dataset: dataset.clone() }, out);
    }

    fn is_time_to_ask_again(&self, asked: u64) -> bool {
        asked + u64::from(self.config.resend_ticks) <= self.fleet.tick
    }

    /// On each tick, repeats the unanswered questions. If the worker that was asked is gone, another one is asked.
    pub(super) fn repeat_scans(&mut self, out: &mut Decision) {
        let mut users = std::mem::take(&mut self.dataset_users);
        for (&run, questions) in &mut users {
            for ((pool, name), question) in questions {
                let Some((worker, tick)) = &mut question.asked else {
                    question.failed.clear(); // the disk may be back by the next attempt
                    continue;
                };
                let slots = self.slots.of_worker(worker);
                if !slots.is_some_and(|slots| slots.pool == *pool && slots.datasets.0.contains_key(name)) {
                    question.asked = None;
                    self.changed.extend(std::mem::take(&mut question.steps).into_iter().map(|step| (run, step)));
                } else if self.is_time_to_ask_again(*tick) {
                    *tick = self.fleet.tick;
                    self.tell(worker, Control::Scan { run, dataset: name.clone() }, out);
                }
            }
        }
        self.dataset_users = users;
        self.scan_unknown_copies(out);
    }
}
