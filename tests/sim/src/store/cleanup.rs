//! The index of references, and the queries of a cleanup (P27).

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{CacheRecord, Entry, Millis};
use longshore_protocol::transfer::Location;
use longshore_protocol::{BlobHash, RunId, SnapshotId, WorkerId};
use longshore_storage::store::batch::Batch;
use longshore_storage::store::cleanup::{
    Age, CleanupChange, Expired, ExpiredRun, Expiry, FORMER_LAYERS, NewReference, Reference, Target, UnrecordedRun,
};
use longshore_wire::retention::KeptSnapshot;
use longshore_wire::runs::is_sandbox;

use super::tables::Tables;

/// A run, the key of a cache record or nothing, and the name of a target.
type Key = (RunId, String, String);

#[derive(Debug, Default)]
pub struct Index {
    /// The change as of which each run is recorded, and its size.
    recorded: BTreeMap<RunId, (u64, u64)>,
    references: BTreeMap<Key, NewReference>,
    sizes: BTreeMap<BlobHash, u64>,
    deleted: BTreeSet<RunId>,
    /// The workers whose queues are deleted, each with the time at which it was lost.
    without_queues: BTreeSet<(WorkerId, Millis)>,
}

impl Index {
    fn add(&mut self, cache_key: String, new: NewReference) {
        self.references.insert((new.run, cache_key, new.target.name().to_owned()), new);
    }

    fn add_layers(&mut self, run: RunId, cache_key: &str, record: &CacheRecord) {
        for layer in record.pushed.iter().flat_map(Location::blobs) {
            let new = NewReference { run, tenant: String::new(), submitted_at_ms: 0, target: Target::Blob(layer) };
            self.add(cache_key.to_owned(), new);
        }
    }

    fn blobs(&self) -> impl Iterator<Item = (RunId, &BlobHash)> {
        self.references
            .values()
            .filter_map(|it| if let Target::Blob(hash) = &it.target { Some((it.run, hash)) } else { None })
    }
}

impl Tables {
    /// Call this before the batch's cache records replace the earlier ones, and before its runs are deleted.
    pub(super) fn write_index(&mut self, batch: &Batch) {
        for (key, record) in &batch.cache {
            if let Some(former) = self.cache.get(key).filter(|former| former.pushed.is_some()) {
                self.index.references.retain(|(_, of, _), _| *of != key.to_string());
                self.index.add_layers(FORMER_LAYERS, "", former);
                self.index.deleted.insert(FORMER_LAYERS);
            }
            self.index.add_layers(record.log.run, &key.to_string(), record);
        }
        for change in &batch.cleanup {
            match change {
                CleanupChange::References(all) => all.iter().for_each(|new| self.index.add(String::new(), new.clone())),
                CleanupChange::Recorded(runs) => {
                    self.index.recorded.extend(runs.iter().map(|(run, bytes)| (run.summary.run, (run.change, *bytes))));
                }
                CleanupChange::Measured(sizes) => self.index.sizes.extend(sizes.clone()),
                CleanupChange::Released(runs) => {
                    let is_gone = |run: &RunId| runs.contains(run) && !self.runs.contains_key(run);
                    self.index.references.retain(|(run, ..), _| !is_gone(run));
                    self.index.recorded.retain(|run, _| !is_gone(run));
                    self.index.deleted.retain(|run| !is_gone(run));
                }
                CleanupChange::QueuesDeleted(workers, by_ms) => {
                    let lost = self.lost().into_iter().filter(|(worker, at)| workers.contains(worker) && at <= by_ms);
                    self.index.without_queues.extend(lost);
                }
            }
        }
        self.index.deleted.extend(batch.deleted.iter().filter(|run| self.runs.contains_key(run)));
    }

    fn is_recorded(&self, run: RunId) -> bool {
        self.runs.get(&run).zip(self.index.recorded.get(&run)).is_some_and(|(row, (change, _))| row.change == *change)
    }

    pub fn unrecorded_runs(&self, only_done: bool, after: Option<RunId>, limit: u32) -> Vec<UnrecordedRun> {
        let later = self.runs.iter().filter(|(run, _)| Some(**run) > after && !self.is_recorded(**run));
        let wanted = later.filter(|(_, row)| row.done || !only_done).take(limit as usize);
        wanted.map(|(_, row)| UnrecordedRun { summary: row.summary.clone(), change: row.change }).collect()
    }

    /// The expired runs of one kind, oldest first.
    fn expired(&self, expiry: &Expiry, sandboxes: bool) -> BTreeMap<Age, ExpiredRun> {
        let deletable = self.runs.iter().filter(|(run, _)| self.is_recorded(**run) && !self.pins.contains(run));
        let expired = deletable.filter_map(|(run, row)| {
            let age = Age::of(&row.summary);
            let is_old_sandbox = is_sandbox(&row.summary)
                && Some(age.ended_at_ms) <= expiry.sandboxes_up_to_ms
                && !expiry.spared.contains(run);
            let is_wanted = if sandboxes { is_old_sandbox } else { !is_old_sandbox && Some(age) <= expiry.up_to };
            is_wanted.then(|| (age, ExpiredRun { summary: row.summary.clone(), bytes: self.index.recorded[run].1 }))
        });
        expired.collect()
    }

    /// All runs that count towards the limit on the size, each with the blobs that no newer one refers to.
    fn counted(&self, expiry: &Expiry) -> BTreeMap<Age, ExpiredRun> {
        let mut runs = self.expired(&Expiry { up_to: Some(Age::up_to(Millis::MAX)), ..expiry.clone() }, false);
        let mut seen = BTreeSet::new();
        for (age, run) in runs.iter_mut().rev() {
            let own = self.index.blobs().filter(|(of, hash)| *of == age.run && seen.insert(*hash));
            run.bytes += own.filter_map(|(_, hash)| self.index.sizes.get(hash)).sum::<u64>();
        }
        runs
    }

    pub fn expired_runs(&self, expiry: &Expiry, which: Expired, after: Age, limit: u32) -> Vec<ExpiredRun> {
        let runs = match which {
            Expired::Sandboxes => self.expired(expiry, true),
            Expired::Others => self.expired(expiry, false),
            Expired::OthersWithBlobs => {
                self.counted(expiry).into_iter().filter(|(age, _)| Some(*age) <= expiry.up_to).collect()
            }
        };
        runs.into_iter().filter(|(age, _)| *age > after).map(|(_, run)| run).take(limit as usize).collect()
    }

    pub fn counted_bytes(&self, expiry: &Expiry) -> u64 {
        self.counted(expiry).values().map(|run| run.bytes).sum()
    }

    pub fn deleted_runs(&self, after: Option<RunId>, limit: u32) -> Vec<RunId> {
        let gone = self.index.deleted.iter().filter(|run| Some(**run) > after && !self.runs.contains_key(run));
        gone.copied().take(limit as usize).collect()
    }

    pub fn references_of(
        &self,
        runs: &[RunId],
        expiry: &Expiry,
        after: Option<&Reference>,
        limit: u32,
    ) -> Vec<Reference> {
        let going: BTreeSet<RunId> = [true, false]
            .into_iter()
            .flat_map(|sandboxes| self.expired(expiry, sandboxes).into_keys())
            .map(|age| age.run)
            .collect();
        let stays = |run: &RunId| self.runs.contains_key(run) && !going.contains(run);
        let after = after.map(|after| (after.run, after.cache_key.clone(), after.target.name().to_owned()));
        let all = &self.index.references;
        let wanted = all.iter().filter(|(key, _)| runs.contains(&key.0) && Some(*key) > after.as_ref());
        let reference = |(key, new): (&Key, &NewReference)| {
            let is_last = !all.keys().any(|other| other.2 == key.2 && (other > key || stays(&other.0)));
            Reference { run: key.0, cache_key: key.1.clone(), target: new.target.clone(), is_last }
        };
        wanted.take(limit as usize).map(reference).collect()
    }

    pub fn referenced_blobs(&self) -> BTreeSet<BlobHash> {
        self.index.blobs().map(|(_, hash)| hash.clone()).collect()
    }

    pub fn unmeasured_blobs(&self, limit: u32) -> Vec<BlobHash> {
        self.referenced_blobs()
            .into_iter()
            .filter(|hash| !self.index.sizes.contains_key(hash))
            .take(limit as usize)
            .collect()
    }

    pub fn keepers(&self, ids: &[SnapshotId], tenant: Option<&str>) -> BTreeMap<SnapshotId, (Millis, KeptSnapshot)> {
        let is_seen = |it: &&NewReference| self.runs.contains_key(&it.run) && tenant.is_none_or(|own| own == it.tenant);
        let mut references: Vec<_> = self.index.references.values().filter(is_seen).collect();
        references.sort_by_key(|it| it.submitted_at_ms);
        let keeper = |it: &NewReference| match &it.target {
            Target::Snapshot(id, kept) if ids.contains(id) => Some((id.clone(), (it.submitted_at_ms, kept.clone()))),
            Target::Snapshot(..) | Target::Blob(_) => None,
        };
        references.into_iter().filter_map(keeper).collect()
    }

    /// Every worker that has joined, with the time of its loss if it has no lease.
    pub(super) fn workers(&self) -> BTreeMap<WorkerId, Option<Millis>> {
        let entries = self.journal.values().filter(|row| !matches!(row.entry, Entry::EventsProcessed { .. }));
        let lost_at = |entry: &Entry, at_ms| matches!(entry, Entry::LeaseEnded { .. }).then_some(at_ms);
        entries.filter_map(|row| Some((row.entry.worker()?.clone(), lost_at(&row.entry, row.at_ms)))).collect()
    }

    /// The lost workers, in the order of their losses.
    pub(super) fn lost(&self) -> Vec<(WorkerId, Millis)> {
        let mut lost: Vec<_> = self.workers().into_iter().filter_map(|(worker, at)| Some((worker, at?))).collect();
        lost.sort_by_key(|(_, at)| *at);
        lost
    }

    pub fn lost_workers(&self, by_ms: Millis, limit: u32) -> Vec<WorkerId> {
        let lost = self.lost().into_iter().filter(|lost| lost.1 <= by_ms && !self.index.without_queues.contains(lost));
        lost.map(|(worker, _)| worker).take(limit as usize).collect()
    }
}
