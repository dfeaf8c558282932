//! Computes metrics on how many steps are waiting for a worker, and for how long.

use std::collections::BTreeMap;

use longshore_protocol::PoolName;

use crate::decide::{Core, Hold};
use crate::journal::{Entry, Millis};

/// How long an attempt waited before it was dispatched, accepted or started, in ms.
#[expect(missing_docs, reason = "the names of the fields say it")]
pub enum Waited<'a> {
    /// The time from ready to dispatched.
    Dispatched(Millis),
    /// The time until a worker claimed the attempt.
    Claimed { pool: &'a PoolName, since_ready: Millis, since_dispatch: Millis },
    /// The time from claimed to started.
    Started { pool: &'a PoolName, since_claim: Millis },
}

impl Core {
    /// The number of ready steps that are not dispatched, for each pool that has or had a worker. The entry `None` sums
    /// up all other pools, since a pipeline file can name any pool.
    pub fn ready_by_pool(&self) -> Vec<(Option<PoolName>, u64)> {
        let mut waiting: BTreeMap<&PoolName, u64> = BTreeMap::new();
        for (key, bucket) in self.backlog.buckets().filter(|(key, _)| awaits_dispatch(&key.hold)) {
            *waiting.entry(&key.pool).or_default() += bucket.count;
        }
        let mut known: Vec<_> =
            (self.slots.pools()).map(|pool| (Some(pool.clone()), waiting.get(pool).copied().unwrap_or(0))).collect();
        let all: u64 = waiting.values().sum();
        known.push((None, all - known.iter().map(|(_, count)| count).sum::<u64>()));
        known
    }

    /// For each pool, the time at which its longest-waiting step became ready. Steps whose jobs are already queued
    /// count too. Steps that wait for a concurrency group do not count, because more workers would not help them.
    pub fn oldest_by_pool(&self) -> BTreeMap<&PoolName, Millis> {
        let mut oldest = BTreeMap::new();
        for (key, bucket) in self.backlog.buckets() {
            if awaits_dispatch(&key.hold) || key.hold == Hold::Queued {
                let since = oldest.entry(&key.pool).or_insert(Millis::MAX);
                *since = bucket.since().min(*since);
            }
        }
        oldest
    }

    /// How long an attempt had waited when an entry was written. Valid only for entries that were written just now.
    pub fn waited(&self, entry: &Entry, at: Millis) -> Option<Waited<'_>> {
        let (Entry::Dispatched { run, execution, attempt, .. }
        | Entry::Accepted { run, execution, attempt, .. }
        | Entry::Started { run, execution, attempt, .. }) = entry
        else {
            return None;
        };
        let run = self.state.runs.get(run)?;
        let index = run.find(execution)?;
        let step = &run.steps[index];
        let pool = &run.planned(index).spec.pool;
        let attempt = step.attempt(*attempt)?;
        let since_ready = at.saturating_sub(step.ready_at);
        Some(match entry {
            Entry::Accepted { .. } => {
                Waited::Claimed { pool, since_ready, since_dispatch: at.saturating_sub(attempt.dispatched_at) }
            }
            Entry::Started { .. } => Waited::Started { pool, since_claim: at.saturating_sub(attempt.accepted_at?) },
            _ => Waited::Dispatched(since_ready),
        })
    }
}

/// Whether a step is dispatched as soon as its pool has room. A step that cannot resolve its image until its pool has a
/// worker counts too, so that a pool can scale up from zero.
fn awaits_dispatch(hold: &Hold) -> bool {
    matches!(hold, Hold::AnyHost { .. } | Hold::OneHost | Hold::Stranded { is_child: false, .. })
}
