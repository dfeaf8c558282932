//! Watches a command's limits. The kernel enforces most limits, and [counts](crate::cgroup) how often they are hit. The
//! supervisor polls the rest: how much the command has written to the [`disk`] and, under a runtime such as gVisor, how
//! many processes it has.

mod disk;
mod supply;
mod written;

use longshore_supervisor::wire::{Hit, StartCommand};

use self::disk::Disk;
pub(crate) use self::written::{bytes_written_since, whole};
use crate::cgroup::{Counts, Groups};
use crate::sandbox::tree;

/// The time between two checks, unless a disk is about to be full. Each costs a `statfs`.
const LOOK_MS: u64 = 100;

/// How many throttled periods of 100 ms count as hitting the CPU limit. The threshold is above 1 because every command
/// with a CPU limit is throttled occasionally.
const THROTTLED_MIN: u64 = 10;

pub(crate) struct Watch {
    before: Counts,
    disk: Disk,
    processes_max: Option<u32>,
    look_at_ms: u64,
    hit: Hit,
}

impl Watch {
    /// Starts watching the limits. This must be called before the command starts.
    pub(crate) fn begin(start: &StartCommand, groups: &Groups, now_ms: u64) -> Self {
        let before = groups.counts();
        let disk = Disk::begin(start);
        let processes_max = start.guards.processes;
        let look_at_ms = now_ms + disk.ms_until_full().min(LOOK_MS);
        Self { before, disk, processes_max, look_at_ms, hit: Hit::default() }
    }

    /// The time at which [`must_kill`](Self::must_kill) should be called next.
    pub(crate) fn deadline_ms(&self) -> u64 {
        if self.disk.is_measuring() { 0 } else { self.look_at_ms }
    }

    /// Checks the polled limits, and returns whether the caller must kill the command. This takes a few milliseconds at
    /// most.
    pub(crate) fn must_kill(&mut self, now_ms: u64) -> bool {
        if now_ms >= self.look_at_ms {
            self.disk.look(now_ms, &mut self.hit);
            self.look_at_ms = now_ms + self.disk.ms_until_full().min(LOOK_MS);
            self.hit.pids |= self.processes_max.is_some_and(|max| tree::pids().count() > max as usize);
        }
        self.disk.measure_some(&mut self.hit);
        self.hit.killed = self.hit.pids || self.hit.disk || self.hit.host_disk;
        self.hit.killed
    }

    /// Returns the limits that were hit. Called when none of the command's processes is running any more.
    pub(crate) fn end(&mut self, groups: &Groups) -> Hit {
        let before = self.before;
        let now = groups.counts();
        let grew = |count: fn(Counts) -> u64| count(now).saturating_sub(count(before));
        let memory = grew(|counts| counts.oom_kills) > 0;
        self.disk.end(&mut self.hit);
        Hit {
            memory,
            host_memory: memory && groups.stayed_below_memory_limit(before),
            cpus: grew(|counts| counts.throttled) >= THROTTLED_MIN,
            pids: self.hit.pids || grew(|counts| counts.failed_forks) > 0,
            ..self.hit
        }
    }
}
