//! A worker's *inventory* is its lists of snapshots and images. Heartbeats carry only what has changed in it (P7).
//!
//! ```text
//!   worker                                            leader
//!     │── version 7, whole lists ──────────────────────▶│
//!     │◀─────────────────────────────────── listed 7 ───│
//!     │── version 9, changes since 7 ──────────────────▶│  can be applied to version 7, 8 or 9
//!     │                                                 ╳  another coordinator takes over
//!     │── version 9, changes since 7 ──────────────────▶│
//!     │◀─────────────────────────────────────── list ───│
//!     │── version 9, whole lists ──────────────────────▶│
//! ```
//!
//! The changes name every entry that was added or removed at any time since the acknowledged version. So any message
//! may be lost, repeated or late.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::control::Control;
use crate::heartbeat::{Heartbeat, SNAPSHOTS_MAX};
use crate::pull::ImageKey;
use crate::snapshot::SnapshotId;

/// A heartbeat with changes offers this name for eviction, although no snapshot has it. A leader of 0.4.0 or before
/// would take such a heartbeat for empty lists, and never says on its own that it has taken over. But it answers the
/// offer with [`Control::Evict`], which makes the worker send whole lists again.
pub const OLD_LEADER_PROBE: &str = "send-whole-lists";

/// If more entries have changed since the last acknowledgement, whole lists are about as short as the changes.
const CHANGES_MAX: usize = SNAPSHOTS_MAX;

/// Says which version of the inventory a heartbeat describes, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Inventory {
    /// Grows with each change, and counts from 0 at each start of the worker.
    pub version: u64,
    /// The version that a leader has acknowledged, to which the changes refer. If this is `None`, the heartbeat has
    /// the whole lists instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// The changes of [`Heartbeat::snapshots`].
    #[serde(default, skip_serializing_if = "Changes::is_empty")]
    pub snapshots: Changes<SnapshotId>,
    /// The changes of [`Heartbeat::images`].
    #[serde(default, skip_serializing_if = "Changes::is_empty")]
    pub images: Changes<ImageKey>,
}

/// The entries of a list that have changed, each by its current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Changes<T> {
    /// The entries that are in the list now.
    pub added: Vec<T>,
    /// The entries that are not in the list now.
    pub removed: Vec<T>,
}

impl<T> Default for Changes<T> {
    fn default() -> Self {
        Self { added: Vec::new(), removed: Vec::new() }
    }
}

impl<T> Changes<T> {
    /// The number of changed entries.
    pub fn len(&self) -> usize {
        self.added.len() + self.removed.len()
    }

    /// Whether no entry has changed.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Heartbeat {
    /// The [`evictable`](Self::evictable) snapshots, without the [`OLD_LEADER_PROBE`].
    pub fn offered_for_eviction(&self) -> &[SnapshotId] {
        match self.evictable.split_last() {
            Some((last, others)) if last.as_str() == OLD_LEADER_PROBE => others,
            _ => &self.evictable,
        }
    }
}

/// The worker's side of the exchange. Each start of a worker has a new reporter.
#[derive(Debug, Default)]
pub struct InventoryReporter {
    version: u64,
    /// INVARIANT: both histories hold every change after this version.
    complete_since: u64,
    /// Whether the leader is believed to hold `complete_since` or a later version.
    is_acknowledged: bool,
    snapshots: History<SnapshotId>,
    images: History<ImageKey>,
}

impl InventoryReporter {
    /// Takes the worker's current lists.
    pub fn set(&mut self, snapshots: Vec<SnapshotId>, images: Vec<ImageKey>) {
        let next = self.version + 1;
        let changed = self.snapshots.set(snapshots, next) + self.images.set(images, next);
        if changed > 0 {
            self.version = next;
        }
        if self.snapshots.changed.len() + self.images.changed.len() > CHANGES_MAX {
            self.forget_until(self.version);
            self.is_acknowledged = false;
        }
    }

    /// Writes the whole lists or their changes into a heartbeat whose own lists are empty.
    pub fn fill(&self, heartbeat: &mut Heartbeat) {
        let version = self.version;
        let since = self.is_acknowledged.then_some(self.complete_since);
        let mut inventory = Inventory { version, since, snapshots: Changes::default(), images: Changes::default() };
        if self.is_acknowledged {
            inventory.snapshots = self.snapshots.changes();
            inventory.images = self.images.changes();
            heartbeat.evictable.push(SnapshotId(OLD_LEADER_PROBE.to_owned()));
        } else {
            heartbeat.snapshots.clone_from(&self.snapshots.current);
            heartbeat.images.clone_from(&self.images.current);
        }
        heartbeat.inventory = Some(inventory);
    }

    /// Takes any control message that is not stale (P22). Returns whether the leader has turned out to lack the lists,
    /// in which case the worker sends a heartbeat at once.
    pub fn hear(&mut self, control: &Control) -> bool {
        let lacks_lists = match control {
            Control::Listed { version } if (self.complete_since..=self.version).contains(version) => {
                self.forget_until(*version);
                self.is_acknowledged = true;
                false
            }
            Control::List => true,
            Control::Evict { snapshots } => snapshots.iter().any(|snapshot| snapshot.as_str() == OLD_LEADER_PROBE),
            _ => false,
        };
        lacks_lists && std::mem::take(&mut self.is_acknowledged)
    }

    fn forget_until(&mut self, version: u64) {
        self.complete_since = version;
        self.snapshots.changed.retain(|_, change| change.version > version);
        self.images.changed.retain(|_, change| change.version > version);
    }
}

/// A list, and the last change of each entry that has changed lately.
#[derive(Debug)]
struct History<T> {
    current: Vec<T>,
    changed: BTreeMap<T, Change>,
}

#[derive(Clone, Copy, Debug)]
struct Change {
    version: u64,
    is_added: bool,
}

impl<T> Default for History<T> {
    fn default() -> Self {
        Self { current: Vec::new(), changed: BTreeMap::new() }
    }
}

impl<T: Ord + Clone> History<T> {
    /// Replaces the list, and returns how many entries have changed.
    fn set(&mut self, list: Vec<T>, version: u64) -> usize {
        if list == self.current {
            return 0;
        }
        let before: BTreeSet<&T> = self.current.iter().collect();
        let now: BTreeSet<&T> = list.iter().collect();
        let mut count = 0;
        for &entry in before.symmetric_difference(&now) {
            self.changed.insert(entry.clone(), Change { version, is_added: now.contains(entry) });
            count += 1;
        }
        self.current = list;
        count
    }

    fn changes(&self) -> Changes<T> {
        let mut changes = Changes::default();
        for (entry, change) in &self.changed {
            let list = if change.is_added { &mut changes.added } else { &mut changes.removed };
            list.push(entry.clone());
        }
        changes
    }
}
