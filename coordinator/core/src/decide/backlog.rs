//! An index of the steps that wait although their dependencies have ended, by pool, tenant and [`Hold`].
//!
//! The queue view and the gauges read this index, so their cost does not depend on how many steps wait. No decision
//! depends on the index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_protocol::{PoolName, RunId};

use super::holds::Hold;
use crate::journal::Millis;

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// INVARIANT: no bucket is empty.
    buckets: BTreeMap<Arc<BucketKey>, Bucket>,
    /// How each step waits. INVARIANT: the exact reverse of `buckets`, without empty maps.
    places: BTreeMap<RunId, BTreeMap<usize, Wait<Arc<BucketKey>>>>,
}

/// What the steps of a [`Bucket`] have in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BucketKey {
    pub(crate) pool: PoolName,
    pub(crate) tenant: Arc<str>,
    pub(crate) hold: Hold,
}

/// One step's wait. The stored waits share their keys.
#[derive(Debug)]
pub(super) struct Wait<Key = BucketKey> {
    pub(super) key: Key,
    pub(super) since: Millis,
    /// The number of rows for [`Hold::Rows`], and otherwise 1.
    pub(super) count: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Bucket {
    /// The sum of the runs' counts.
    pub(crate) count: u64,
    /// INVARIANT: each run has a step.
    runs: BTreeMap<RunId, RunWaits>,
    /// INVARIANT: one entry for each run, with the time of the run's oldest step.
    by_age: BTreeSet<(Millis, RunId)>,
}

#[derive(Debug, Default)]
struct RunWaits {
    count: u64,
    steps: BTreeSet<(Millis, usize)>,
}

impl Backlog {
    /// Records how a step waits now. `None` removes the step.
    pub(super) fn set(&mut self, run: RunId, step: usize, wait: Option<Wait>) {
        let known = self.places.get(&run).and_then(|steps| steps.get(&step));
        match (known, &wait) {
            (None, None) => return,
            (Some(known), Some(new)) if (&*known.key, known.since, known.count) == (&new.key, new.since, new.count) => {
                return;
            }
            (Some(_), _) => self.remove(run, step),
            (None, Some(_)) => {}
        }
        let Some(Wait { key, since, count }) = wait else { return };
        let shared = self.buckets.get_key_value(&key).map(|(shared, _)| Arc::clone(shared));
        let key = shared.unwrap_or_else(|| Arc::new(key));
        self.buckets.entry(Arc::clone(&key)).or_default().change(run, |waits| {
            waits.count += count;
            waits.steps.insert((since, step));
        });
        self.places.entry(run).or_default().insert(step, Wait { key, since, count });
    }

    fn remove(&mut self, run: RunId, step: usize) {
        let steps = self.places.get_mut(&run).expect("the caller has found the step's run");
        let Wait { key, since, count } = steps.remove(&step).expect("the caller has found the step");
        if steps.is_empty() {
            self.places.remove(&run);
        }
        let bucket = self.buckets.get_mut(&key).expect("a place names a bucket");
        bucket.change(run, |waits| {
            waits.count -= count;
            waits.steps.remove(&(since, step));
        });
        if bucket.runs.is_empty() {
            self.buckets.remove(&key);
        }
    }

    /// All buckets, by pool and then by tenant.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (&BucketKey, &Bucket)> {
        self.buckets.iter().map(|(key, bucket)| (&**key, bucket))
    }
}

impl Bucket {
    /// Since when the bucket's oldest step has waited.
    pub(crate) fn since(&self) -> Millis {
        self.by_age.first().expect("no bucket is empty").0
    }

    /// The runs, the one with the oldest step first. Each has the time and the index of its oldest step.
    pub(crate) fn oldest_runs(&self) -> impl Iterator<Item = (Millis, RunId, usize)> {
        self.by_age.iter().filter_map(|(since, run)| Some((*since, *run, self.runs[run].steps.first()?.1)))
    }

    /// One run's share of [`count`](Self::count).
    pub(crate) fn count_of(&self, run: RunId) -> u64 {
        self.runs.get(&run).map_or(0, |waits| waits.count)
    }

    /// Changes the steps of a run, and restores the invariants.
    fn change(&mut self, run: RunId, change: impl FnOnce(&mut RunWaits)) {
        let waits = self.runs.entry(run).or_default();
        let age = |waits: &RunWaits| waits.steps.first().map(|(since, _)| (*since, run));
        let age_before = age(waits);
        self.count -= waits.count;
        change(waits);
        self.count += waits.count;
        let age_now = age(waits);
        if age_now != age_before {
            if let Some(age_before) = age_before {
                self.by_age.remove(&age_before);
            }
            self.by_age.extend(age_now);
        }
        if age_now.is_none() {
            self.runs.remove(&run);
        }
    }
}
