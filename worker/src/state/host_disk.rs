//! Tracks how full the Engine's disk is, and which snapshots to evict first (P27).
//! [`disk_watch`](crate::process::disk_watch) keeps this state up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use longshore_engine::layers::SnapshotInfo;
use longshore_protocol::SnapshotId;
use longshore_protocol::heartbeat::{EVICTABLE_MAX, SNAPSHOTS_MAX};
use longshore_protocol::process::{wall_ms, watch};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A snapshot's use is reported to the Engine at most once per this interval, however many steps start from it.
const TOUCH_EVERY_MS: u64 = 60_000;

/// How many heartbeats in a row propose the same snapshots to the coordinator for eviction. If none is evicted in that
/// time, the worker proposes the next oldest snapshots. The coordinator normally responds within one heartbeat.
const OFFERS_MAX: u32 = 3;

#[derive(Default)]
pub(crate) struct HostDisk {
    /// The free space on the Engine's disk. `None` if the worker cannot see the disk.
    pub(crate) free_bytes: watch::Sender<Option<u64>>,
    /// True from when disk usage exceeds the high watermark until it falls below the low watermark.
    pub(crate) pressure: watch::Sender<bool>,
    /// The disk is nearly full.
    pub(crate) full: watch::Sender<bool>,
    /// Changes whenever an image turns out to be gone or damaged.
    pub(crate) image_lost: watch::Sender<()>,
    state: Mutex<EvictionState>,
    touches: Notify,
}

#[derive(Default)]
struct EvictionState {
    /// The snapshots that attempts and transfers are using, with one entry per user.
    held: Vec<SnapshotId>,
    /// When this process last used each snapshot, in ms since the Unix epoch. These times are more exact than the
    /// Engine's.
    used: BTreeMap<SnapshotId, u64>,
    /// The snapshots whose last-use time still has to be updated on the Engine.
    untouched: BTreeSet<SnapshotId>,
    /// All snapshots, least recently used first. The list is only filled under disk pressure.
    ranked: Vec<SnapshotId>,
    /// How many snapshots at the start of `ranked` are skipped, because they were proposed for eviction without
    /// success.
    skipped: usize,
    /// Heartbeats since the last eviction, or since `skipped` last increased.
    offers: u32,
}

impl EvictionState {
    fn is_held(&self, snapshot: &SnapshotId) -> bool {
        self.held.iter().any(|name| snapshot.is_under(name))
    }
}

/// A guard that protects snapshots from eviction until the guard is dropped.
pub(crate) struct InUse {
    disk: Arc<HostDisk>,
    names: Vec<SnapshotId>,
}

impl Drop for InUse {
    fn drop(&mut self) {
        let held = &mut self.disk.state.lock().held;
        for name in &self.names {
            if let Some(at) = held.iter().position(|other| other == name) {
                held.swap_remove(at);
            }
        }
    }
}

impl HostDisk {
    /// Protects from eviction all snapshots that [match](SnapshotId::is_under) one of these names. The snapshots need
    /// not exist yet.
    pub(crate) fn hold(self: &Arc<Self>, names: Vec<SnapshotId>) -> InUse {
        self.state.lock().held.extend_from_slice(&names);
        InUse { disk: Arc::clone(self), names }
    }

    /// Whether [`hold`](Self::hold) currently protects a snapshot from eviction.
    pub(crate) fn is_held(&self, snapshot: &SnapshotId) -> bool {
        self.state.lock().is_held(snapshot)
    }

    /// Notes that a snapshot is used now. It need not exist.
    pub(crate) fn note_use(&self, snapshot: &SnapshotId) {
        let now = wall_ms();
        let mut state = self.state.lock();
        state.ranked.retain(|other| other != snapshot);
        let before = state.used.insert(snapshot.clone(), now);
        let is_due = before.is_none_or(|before| before / TOUCH_EVERY_MS != now / TOUCH_EVERY_MS);
        if is_due && state.untouched.len() < SNAPSHOTS_MAX {
            state.untouched.insert(snapshot.clone());
            self.touches.notify_one();
        }
        if state.used.len() > 2 * SNAPSHOTS_MAX {
            let mut times: Vec<u64> = state.used.values().copied().collect();
            let median = *times.select_nth_unstable(SNAPSHOTS_MAX).1;
            state.used.retain(|_, at| *at > median);
        }
    }

    /// Forgets the use of a snapshot that was removed.
    pub(crate) fn forget_use(&self, snapshot: &SnapshotId) {
        self.state.lock().used.remove(snapshot);
    }

    pub(crate) fn has_used(&self, snapshot: &SnapshotId) -> bool {
        self.state.lock().used.contains_key(snapshot)
    }

    /// Waits until snapshots have been used, and returns those whose last-use time should be updated on the Engine.
    pub(crate) async fn untouched(&self) -> BTreeSet<SnapshotId> {
        self.touches.notified().await;
        std::mem::take(&mut self.state.lock().untouched)
    }

    /// Sorts the snapshots by their last use, and stores the result as the new order of eviction.
    pub(crate) fn rank(&self, mut snapshots: Vec<SnapshotInfo>) {
        let mut state = self.state.lock();
        snapshots.sort_by_key(|info| state.used.get(&info.id).map_or(info.used_at_ms, |at| info.used_at_ms.max(*at)));
        state.ranked = snapshots.into_iter().map(|info| info.id).collect();
    }

    /// Stops offering a snapshot for eviction, until the snapshots are ranked again.
    pub(crate) fn unrank(&self, snapshot: &SnapshotId) {
        let mut state = self.state.lock();
        state.ranked.retain(|other| other != snapshot);
        state.offers = 0;
    }

    /// Returns the eviction candidates that the next heartbeat proposes to the coordinator. If none gets evicted, later
    /// calls move on to newer snapshots, because the oldest might all be needed or belong to another fleet.
    pub(crate) fn offer(&self) -> Vec<SnapshotId> {
        let mut state = self.state.lock();
        state.offers += 1;
        if state.offers > OFFERS_MAX {
            state.offers = 1;
            state.skipped += EVICTABLE_MAX;
        }
        if state.skipped >= state.ranked.len() {
            state.skipped = 0;
        }
        if state.ranked.is_empty() {
            state.offers = 0;
        }
        drop(state);
        self.evictable()
    }

    /// The snapshots that are currently offered for eviction.
    pub(crate) fn evictable(&self) -> Vec<SnapshotId> {
        if !*self.pressure.borrow() {
            return Vec::new();
        }
        let state = self.state.lock();
        state
            .ranked
            .iter()
            .skip(state.skipped)
            .filter(|snapshot| !state.is_held(snapshot))
            .take(EVICTABLE_MAX)
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_that_may_not_go_do_not_hide_the_others() {
        let disk = HostDisk::default();
        disk.pressure.send_replace(true);
        disk.rank((0..300).map(|n| SnapshotInfo { id: SnapshotId(n.to_string()), used_at_ms: n }).collect());
        let firsts: Vec<String> = (0..7).map(|_| disk.offer().remove(0).0).collect();
        assert_eq!(firsts, ["0", "0", "0", "256", "256", "256", "0"]);
    }
}
