//! Generates the history of a fleet in a store, and remembers what each run refers to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_core::journal::{CacheRecord, End, Entry, Verdict};
use longshore_core::view::{RunOutcome, RunSummary};
use longshore_protocol::event::AttemptResult;
use longshore_protocol::features::Outputs;
use longshore_protocol::process::wall_ms;
use longshore_protocol::transfer::Location;
use longshore_protocol::{Attempt, BlobHash, Epoch, ExecutionId, Outcome, RunId, SnapshotId};
use longshore_storage::store::Store;
use longshore_storage::store::batch::{Batch, ResultRow, RunRow};
use longshore_storage::store::recover::JournalRow;
use longshore_storage::store::row_journal::RowJournal;
use longshore_tests::Rng;
use longshore_tests::store_contract::archiving::result;
use longshore_tests::store_contract::keeping::record;
use longshore_tests::store_contract::rows::{accepted, entries, joined, run_row, summary};
use longshore_wire::runs::SANDBOX_LABEL;

pub(super) const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Runs draw their blobs and snapshots from this many, so that some are shared and some are not.
pub(super) const NAMES: usize = 120;

const PIPELINE: &str = "name: n\nsteps: [{name: s, image: none, run: x, for_each: {range: 2}}]";

pub(super) fn blob(number: usize) -> BlobHash {
    BlobHash::of(&number.to_le_bytes())
}

pub(super) struct Run {
    pub(super) summary: RunSummary,
    pub(super) blobs: BTreeSet<BlobHash>,
    pub(super) snapshots: BTreeSet<SnapshotId>,
}

pub(super) struct History {
    pub(super) store: Arc<dyn Store>,
    pub(super) epoch: Epoch,
    pub(super) rng: Rng,
    pub(super) runs: BTreeMap<RunId, Run>,
    pub(super) pins: BTreeSet<RunId>,
    pub(super) cache: BTreeMap<usize, CacheRecord>,
    /// The last number of an entry, a change or a row.
    number: u64,
}

impl History {
    pub(super) async fn new(store: Arc<dyn Store>, rng: Rng) -> Self {
        let epoch = store.take_epoch("t").await.unwrap().unwrap();
        store.save(epoch, &entries(vec![joined(1, "w1")])).await.unwrap();
        let (runs, pins, cache) = Default::default();
        Self { store, epoch, rng, runs, pins, cache, number: 1 }
    }

    /// Saves what a leader of any version might do between two cleanups. None of it touches the index directly.
    pub(super) async fn go_on(&mut self) {
        let mut batch = Batch::default();
        for run in Vec::from_iter(self.runs.keys().copied()) {
            match self.rng.below(12) {
                0 => self.run_more(run, &mut batch),
                1 => batch.pins.extend([(run, !self.pins.contains(&run))]),
                2 if self.runs[&run].summary.outcome.is_some() => batch.deleted.push(run),
                _ => {}
            }
        }
        for _ in 0..12 {
            self.submit(&mut batch);
        }
        for (run, pinned) in &batch.pins {
            if *pinned {
                self.pins.insert(*run)
            } else {
                self.pins.remove(run)
            };
        }
        self.store.save(self.epoch, &batch).await.unwrap();
        self.forget(&batch.deleted.into_iter().collect());
    }

    pub(super) fn forget(&mut self, deleted: &BTreeSet<RunId>) {
        self.runs.retain(|run, _| !deleted.contains(run));
        self.pins.retain(|run| !deleted.contains(run));
        self.cache.retain(|_, record| !deleted.contains(&record.log.run));
    }

    fn submit(&mut self, batch: &mut Batch) {
        let run = RunId::new();
        let mut summary = summary(run, self.next());
        summary.tenant = format!("t{}", self.rng.below(2));
        summary.labels.extend((self.rng.below(3) == 0).then(|| (SANDBOX_LABEL.to_owned(), "x".to_owned())));
        let pipeline = Box::new(longshore_pipeline::parse("p.yaml", PIPELINE).unwrap());
        let entry = Entry::Submitted { run, tenant: summary.tenant.clone(), pipeline };
        batch.entries.push(JournalRow { seq: self.next(), at_ms: 0, entry });
        self.runs.insert(run, Run { summary, blobs: BTreeSet::new(), snapshots: BTreeSet::new() });
        self.run_more(run, batch);
    }

    /// Runs a step and a data row, and may push a cached snapshot. Then the run ends, or stays open.
    fn run_more(&mut self, run: RunId, batch: &mut Batch) {
        batch.entries.extend(self.attempt(run));
        let journal = Some(RowJournal::of(&self.attempt(run)));
        batch.results.push(ResultRow { journal, keeps: true, ..result(run, self.next(), Some(Verdict::Passed)) });
        if self.rng.below(2) == 0 {
            let key = self.rng.below(10);
            let [manifest, part] = [(); 2].map(|()| blob(self.rng.below(NAMES)));
            let pushed =
                (self.rng.below(4) > 0).then(|| Location::Blobs { manifest, parts: vec![part], exchanged: false });
            let mut record = CacheRecord { pushed, ..record(key as u64, run) };
            record.origin.step = "a\0\\u0000".into();
            batch.cache.insert(record.key.clone(), record.clone());
            self.cache.insert(key, record);
        }
        let ended_at_ms = wall_ms() - DAY_MS / 2 - self.rng.below(10) as u64 * DAY_MS;
        let done = self.rng.below(5) > 0;
        let change = self.next();
        let summary = &mut self.runs.get_mut(&run).unwrap().summary;
        summary.outcome = done.then_some(RunOutcome::Passed);
        summary.settled_at_ms = done.then_some(ended_at_ms);
        batch.runs.push(RunRow { summary: summary.clone(), ..run_row(change, run, done) });
    }

    /// The entries of an attempt that leaves an output and a snapshot.
    fn attempt(&mut self, run: RunId) -> [JournalRow; 2] {
        let output = blob(self.rng.below(NAMES));
        let snapshot = SnapshotId(format!("longshore/cache:{}", self.rng.below(NAMES)));
        let known = self.runs.get_mut(&run).unwrap();
        known.blobs.insert(output.clone());
        known.snapshots.insert(snapshot.clone());
        let outputs = Some(Box::new(Outputs { summary: Some(output), ..Outputs::default() }));
        let end =
            End::Finished(AttemptResult { outputs, snapshot: Some(snapshot), ..AttemptResult::bare(Outcome::Passed) });
        let entry = Entry::Ended { run, execution: ExecutionId::of_step(run, &"s".into()), attempt: Attempt(1), end };
        [accepted(self.next(), run, "w1"), JournalRow { seq: self.next(), at_ms: 0, entry }]
    }

    fn next(&mut self) -> u64 {
        self.number += 1;
        self.number
    }
}
