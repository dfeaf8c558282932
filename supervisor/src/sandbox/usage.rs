//! Records a sandbox's resource usage over the last hour.

use std::collections::VecDeque;

use longshore_supervisor::calls::Sample;

use super::tree;
use crate::cgroup::Groups;
use crate::clock;

const EVERY_MS: u64 = 5000;
const SAMPLES_MAX: usize = 720;

pub(super) struct Usage {
    samples: VecDeque<Sample>,
    next_at_ms: u64,
}

impl Usage {
    pub(super) fn new(groups: &Groups, now_ms: u64) -> Self {
        Self { samples: [sample(groups)].into(), next_at_ms: now_ms + EVERY_MS }
    }

    pub(super) fn advance(&mut self, groups: &Groups, now_ms: u64) {
        if now_ms >= self.next_at_ms {
            self.next_at_ms = now_ms + EVERY_MS;
            self.samples.drain(..self.samples.len().saturating_sub(SAMPLES_MAX - 1));
            self.samples.push_back(sample(groups));
        }
    }

    pub(super) fn samples(&self, groups: &Groups) -> Vec<Sample> {
        self.samples.iter().copied().chain([sample(groups)]).collect()
    }
}

fn sample(groups: &Groups) -> Sample {
    let bytes = |disk: rustix::fs::StatVfs| [disk.f_blocks, disk.f_bfree].map(|it| it.saturating_mul(disk.f_frsize));
    let [disk_bytes, free] = rustix::fs::statvfs("/").map_or_default(bytes);
    Sample {
        at_ms: clock::wall_ms(),
        cpu_ms: tree::cpu_ms(),
        memory_bytes: groups.used_bytes().unwrap_or(0),
        disk_used_bytes: disk_bytes.saturating_sub(free),
        disk_bytes,
    }
}
