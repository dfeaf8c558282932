//! Tracks steps by cache key: which are waiting for a cache lookup, which one is running, and which are waiting to
//! reuse its result (P25, P26).

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::event::AttemptId;
use longshore_protocol::{Attempt, ExecutionId, RunId};

use crate::journal::CacheKey;
use crate::state::AttemptKey;

type Steps = BTreeSet<(RunId, usize)>;

#[derive(Debug, Default)]
pub(crate) struct EqualSteps {
    /// The steps that are waiting for a cache lookup, by cache key. INVARIANT: none of the maps in this struct contains
    /// an empty set.
    looking: BTreeMap<CacheKey, Steps>,
    /// The steps that missed the cache and are waiting to be dispatched.
    missed: BTreeMap<CacheKey, Steps>,
    /// The cache key of each waiting step. INVARIANT: the exact reverse of `looking` and `missed`.
    waiting: BTreeMap<(RunId, usize), CacheKey>,
    /// The newest attempt for each cache key. It is listed from its dispatch until its cache record is made, or until
    /// it ends without a record.
    running: BTreeMap<CacheKey, AttemptKey>,
    /// The cache key of each attempt, kept for the same period as in `running`.
    keys: BTreeMap<AttemptKey, CacheKey>,
    /// For each attempt, the unfinished attempts that are waiting to reuse its result.
    followers: BTreeMap<(ExecutionId, Attempt), BTreeSet<AttemptKey>>,
}

impl EqualSteps {
    pub(crate) fn look_up(&mut self, key: CacheKey, id: RunId, index: usize) {
        self.stop_waiting(id, index);
        self.looking.entry(key.clone()).or_default().insert((id, index));
        self.waiting.insert((id, index), key);
    }

    pub(crate) fn lookups(&self) -> impl Iterator<Item = &CacheKey> {
        self.looking.keys()
    }

    /// Returns the steps that waited for this lookup. They count as cache misses until they stop waiting.
    pub(crate) fn looked_up(&mut self, key: &CacheKey) -> Steps {
        let Some(steps) = self.looking.remove(key) else { return Steps::new() };
        self.missed.entry(key.clone()).or_default().extend(&steps);
        steps
    }

    pub(crate) fn has_missed(&self, key: &CacheKey, id: RunId, index: usize) -> bool {
        self.missed.get(key).is_some_and(|steps| steps.contains(&(id, index)))
    }

    pub(crate) fn stop_waiting(&mut self, id: RunId, index: usize) {
        let Some(key) = self.waiting.remove(&(id, index)) else { return };
        remove(&mut self.looking, &key, &(id, index));
        remove(&mut self.missed, &key, &(id, index));
    }

    /// Called when an attempt was dispatched. Returns the other steps with this cache key that were about to run too.
    pub(crate) fn runs(&mut self, key: CacheKey, attempt: AttemptKey) -> Steps {
        let others = self.missed.get(&key).cloned().unwrap_or_default();
        self.running.insert(key.clone(), attempt);
        self.keys.insert(attempt, key);
        others
    }

    pub(crate) fn running(&self, key: &CacheKey) -> Option<AttemptKey> {
        self.running.get(key).copied()
    }

    /// Stops further steps from waiting for this attempt's result. Returns the steps that have missed its cache key.
    pub(crate) fn close(&mut self, attempt: AttemptKey) -> Steps {
        let Some(key) = self.keys.remove(&attempt) else { return Steps::new() };
        if self.running(&key) == Some(attempt) {
            self.running.remove(&key);
        }
        self.missed.get(&key).cloned().unwrap_or_default()
    }

    pub(crate) fn follow(&mut self, leader: &AttemptId, follower: AttemptKey) {
        self.followers.entry((leader.execution, leader.attempt)).or_default().insert(follower);
    }

    pub(crate) fn unfollow(&mut self, leader: &AttemptId, follower: AttemptKey) {
        remove(&mut self.followers, &(leader.execution, leader.attempt), &follower);
    }

    pub(crate) fn followers(&self, leader: &AttemptId) -> impl Iterator<Item = AttemptKey> + use<'_> {
        self.followers.get(&(leader.execution, leader.attempt)).into_iter().flatten().copied()
    }
}

fn remove<K: Ord, V: Ord>(sets: &mut BTreeMap<K, BTreeSet<V>>, key: &K, value: &V) {
    if sets.get_mut(key).is_some_and(|set| set.remove(value) && set.is_empty()) {
        sets.remove(key);
    }
}
