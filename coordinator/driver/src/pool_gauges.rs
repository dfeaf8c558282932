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

/// The sums over a pool's live workers.
#[derive(Clone, Copy, Default)]
struct Load {
    slots_free: u32,
    slots_busy: u32,
    running: usize,
}

impl PoolGauges {
    pub(crate) fn update(&mut self, workers: &[WorkerView], oldest: &BTreeMap<&PoolName, Millis>, now: Millis) {
        let mut loads: BTreeMap<&PoolName, Load> = BTreeMap::new();
        for worker in workers {
            let load = loads.entry(&worker.pool).or_default();
            if worker.is_present() {
                load.slots_free += worker.slots_free;
                load.slots_busy += worker.slots.saturating_sub(worker.slots_free);
                load.running += worker.running.unwrap_or(0) as usize + worker.sandboxes.map_or(0, usize::from);
            }
        }
        for &pool in loads.keys() {
            if self.0.insert(pool.clone()) {
                // Register the series early, because a rate does not count what happened before the first scrape of its
                // series.
                drop(metrics::histogram!("longshore_pool_wait_seconds", "pool" => pool.to_string()));
                drop(metrics::histogram!("longshore_pool_start_seconds", "pool" => pool.to_string()));
            }
        }
        for &pool in oldest.keys() {
            if self.0.len() < loads.len() + WITHOUT_WORKERS_MAX {
                self.0.insert(pool.clone());
            }
        }
        for pool in &self.0 {
            let waited = oldest.get(pool).map_or(0, |since| now.saturating_sub(*since));
            set(pool, waited, loads.get(pool).copied().unwrap_or_default());
        }
    }
}

impl Drop for PoolGauges {
    fn drop(&mut self) {
        for pool in &self.0 {
            set(pool, 0, Load::default());
        }
    }
}

fn set(pool: &PoolName, waited: Millis, load: Load) {
    metrics::gauge!("longshore_pool_oldest_wait_seconds", "pool" => pool.to_string()).set(seconds(waited));
    metrics::gauge!("longshore_pool_running", "pool" => pool.to_string()).set(load.running as f64);
    for (state, slots) in [("free", load.slots_free), ("busy", load.slots_busy)] {
        metrics::gauge!("longshore_pool_slots", "pool" => pool.to_string(), "state" => state).set(slots);
    }
}
