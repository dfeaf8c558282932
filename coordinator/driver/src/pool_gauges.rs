//! The gauges that have a series for each pool.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::Millis;
use longshore_core::view::WorkerView;
use longshore_protocol::PoolName;

use crate::metrics::seconds;

/// The maximum number of pools that get metrics although they have no workers. A limit is needed because pipeline files
/// can name any pool, and a metric series stays until the process ends.
const WITHOUT_WORKERS_MAX: usize = 100;

/// The pools that have metric series. Their gauges are set to 0 when the leader's term ends, so that no autoscaler acts
/// on a standby's old values.
#[derive(Default)]
pub(crate) struct PoolGauges(BTreeSet<PoolName>);

impl PoolGauges {
    pub(crate) fn update(&mut self, workers: &[WorkerView], oldest: &BTreeMap<&PoolName, Millis>, now: Millis) {
        let mut slots: BTreeMap<&PoolName, (u32, u32)> = BTreeMap::new();
        for worker in workers {
            let (free, busy) = slots.entry(&worker.pool).or_default();
            if worker.alive {
                *free += worker.slots_free;
                *busy += worker.slots.saturating_sub(worker.slots_free);
            }
        }
        for &pool in slots.keys() {
            if self.0.insert(pool.clone()) {
                // Register the series early, because a rate does not count what happened before the first scrape of its
                // series.
                drop(metrics::histogram!("longshore_pool_wait_seconds", "pool" => pool.to_string()));
                drop(metrics::histogram!("longshore_pool_start_seconds", "pool" => pool.to_string()));
            }
        }
        for &pool in oldest.keys() {
            if self.0.len() < slots.len() + WITHOUT_WORKERS_MAX {
                self.0.insert(pool.clone());
            }
        }
        for pool in &self.0 {
            let waited = oldest.get(pool).map_or(0, |since| now.saturating_sub(*since));
            let (free, busy) = slots.get(pool).copied().unwrap_or_default();
            set(pool, waited, free, busy);
        }
    }
}

impl Drop for PoolGauges {
    fn drop(&mut self) {
        for pool in &self.0 {
            set(pool, 0, 0, 0);
        }
    }
}

fn set(pool: &PoolName, waited: Millis, free: u32, busy: u32) {
    metrics::gauge!("longshore_pool_oldest_wait_seconds", "pool" => pool.to_string()).set(seconds(waited));
    for (state, slots) in [("free", free), ("busy", busy)] {
        metrics::gauge!("longshore_pool_slots", "pool" => pool.to_string(), "state" => state).set(slots);
    }
}
