//! Makes a sandbox's commands see only as many CPUs as the sandbox's CPU limit, so that `make -j$(nproc)` does not run
//! out of memory.
//!
//! Programs count the CPUs in their affinity mask. A fixed mask would make busy sandboxes share a CPU while others are
//! idle, so the mask is moved to idle CPUs as the host's load changes. The CPU limit itself is enforced by the
//! container's cgroup quota.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::os::unix::fs::MetadataExt as _;

use super::tree::{self, TICK_MS};
use crate::sys;

/// How often the load of the CPUs is measured. The kernel counts idle time in ticks, so a shorter interval would mostly
/// measure noise.
const INTERVAL_MS: u64 = 500;

/// A CPU counts as busy if it was idle for less than this percentage of an interval. The sandbox then moves from that
/// CPU to a free one.
const BUSY_IDLE_PERCENT: u64 = 10;

/// A CPU counts as free if it was idle for at least this share of an interval. The threshold is above 50 % so that
/// moving pays off: a sandbox that shares its CPU with one other sandbox already gets half of it.
const FREE_IDLE_PERCENT: u64 = 60;

#[derive(Default)]
pub(super) struct Processors {
    /// How many CPUs commands see. `None` if they see all.
    count: Option<usize>,
    /// The affinity mask of the commands that are running.
    chosen: BTreeSet<usize>,
    measured_at_ms: u64,
    /// The total idle time of each CPU at the last measurement.
    idle_ms: BTreeMap<usize, u64>,
}

impl Processors {
    pub(super) fn limit_to(&mut self, count: Option<usize>) {
        self.count = count.filter(|count| (1..sys::affinity(0).len()).contains(count));
    }

    /// Runs `start` so that the processes it creates inherit the sandbox's CPU affinity mask.
    pub(super) fn confine<T>(&mut self, start: impl FnOnce() -> T) -> T {
        let Some(count) = self.count else { return start() };
        let all = sys::affinity(0);
        if self.chosen.is_empty() || !sys::signal_all(0) {
            // Choose CPUs starting with the one that the supervisor is running on. That CPU is probably free, because
            // the kernel has just woken the supervisor and prefers idle CPUs for that.
            let current = sys::current_processor();
            self.chosen = all.range(current..).chain(all.range(..current)).copied().take(count).collect();
            self.idle_ms.clear();
        }
        sys::set_affinity(0, &self.chosen);
        let started = start();
        sys::set_affinity(0, &all);
        started
    }

    /// Moves the running commands from busy CPUs to free ones.
    pub(super) fn rebalance(&mut self, now_ms: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.measured_at_ms);
        if self.count.is_none() || elapsed_ms < INTERVAL_MS {
            return;
        }
        self.measured_at_ms = now_ms;
        let before = std::mem::replace(&mut self.idle_ms, read_idle_ms());
        let idle_percent = |processor: &usize| {
            Some(self.idle_ms.get(processor)?.saturating_sub(*before.get(processor)?) * 100 / elapsed_ms)
        };
        // Choose among the free CPUs at random. Sandboxes that share a CPU see the same load figures, and would
        // otherwise all move to the same new CPU.
        let random = RandomState::new();
        let mut free: Vec<usize> = sys::affinity(0).difference(&self.chosen).copied().collect();
        free.retain(|processor| idle_percent(processor).is_some_and(|idle| idle >= FREE_IDLE_PERCENT));
        free.sort_unstable_by_key(|processor| random.hash_one(processor));
        let exchange = |processor: &usize| {
            let is_busy = idle_percent(processor).is_some_and(|idle| idle < BUSY_IDLE_PERCENT);
            let moves = is_busy && random.hash_one(processor) & 1 == 0;
            free.pop_if(|_| moves).unwrap_or(*processor)
        };
        let next: BTreeSet<usize> = self.chosen.iter().map(exchange).collect();
        if next != self.chosen {
            // Move the threads twice. The second pass catches the children that were forked during the first pass.
            move_threads(&self.chosen, &next);
            move_threads(&self.chosen, &next);
            self.chosen = next;
        }
    }
}

/// Changes the affinity mask of all threads from `from` to `to`. A thread that has set another mask for itself keeps
/// that mask.
fn move_threads(from: &BTreeSet<usize>, to: &BTreeSet<usize>) {
    for entry in tree::pids().filter_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).ok()).flatten().flatten() {
        if let Some(thread) = entry.file_name().to_str().and_then(|name| name.parse().ok())
            && sys::affinity(thread) == *from
            && let Ok(owner) = entry.metadata()
        {
            sys::acting_as(owner.uid(), owner.gid(), || sys::set_affinity(thread, to));
        }
    }
}

fn read_idle_ms() -> BTreeMap<usize, u64> {
    let parse = |line: &str| {
        let mut fields = line.split_whitespace();
        let processor = fields.next()?.strip_prefix("cpu")?.parse().ok()?;
        // The fourth and fifth counters are `idle` and `iowait`.
        let ticks: u64 = fields.skip(3).take(2).filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
        Some((processor, ticks * TICK_MS))
    };
    fs::read_to_string("/proc/stat").unwrap_or_default().lines().filter_map(parse).collect()
}
