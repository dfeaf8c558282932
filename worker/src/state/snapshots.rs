//! A cached list of the Engine's snapshots, so that heartbeats never wait for the Engine.
//! [`snapshot_watch`](crate::process::snapshot_watch) keeps the list up to date.

use longshore_engine::SnapshotChange;
use longshore_protocol::SnapshotId;
use longshore_protocol::heartbeat::SNAPSHOTS_MAX;
use parking_lot::Mutex;

/// The list of known snapshots.
#[derive(Debug, Default)]
pub(crate) struct Snapshots(Mutex<KnownSnapshots>);

#[derive(Debug, Default)]
struct KnownSnapshots {
    /// The Engine's snapshots, newest first.
    known: Vec<SnapshotId>,
    /// While a listing is in progress, holds the changes since it began, which the listing may have missed.
    during_listing: Option<Vec<SnapshotChange>>,
}

impl KnownSnapshots {
    fn apply(&mut self, change: SnapshotChange) {
        let (SnapshotChange::Made(id) | SnapshotChange::Removed(id)) = &change;
        self.known.retain(|known| known != id);
        if let SnapshotChange::Made(id) = change {
            self.known.insert(0, id);
            self.known.truncate(SNAPSHOTS_MAX);
        }
    }
}

impl Snapshots {
    /// Call before asking the Engine for its snapshots. Starts collecting the changes that the listing could miss.
    pub(crate) fn begin_listing(&self) {
        self.0.lock().during_listing = Some(Vec::new());
    }

    /// Replaces the list with the snapshots that the Engine has listed, newest first. `None` means that the listing
    /// failed, and the old list stays. Changes during the listing are applied again: if a new snapshot were missing
    /// from one heartbeat, the coordinator would count it as lost.
    pub(crate) fn end_listing(&self, found: Option<Vec<SnapshotId>>) {
        let mut state = self.0.lock();
        let changes = state.during_listing.take();
        if let Some(mut found) = found {
            found.truncate(SNAPSHOTS_MAX);
            state.known = found;
            changes.into_iter().flatten().for_each(|change| state.apply(change));
        }
    }

    /// Records that a snapshot was committed.
    pub(crate) fn add(&self, snapshot: &SnapshotId) {
        self.apply(SnapshotChange::Made(snapshot.clone()));
    }

    /// Records that a snapshot was removed.
    pub(crate) fn remove(&self, snapshot: &SnapshotId) {
        self.apply(SnapshotChange::Removed(snapshot.clone()));
    }

    /// Applies a change to the list of snapshots.
    pub(crate) fn apply(&self, change: SnapshotChange) {
        let mut state = self.0.lock();
        if let Some(changes) = &mut state.during_listing {
            changes.push(change.clone());
        }
        state.apply(change);
    }

    /// Whether the Engine has a snapshot.
    pub(crate) fn has(&self, snapshot: &SnapshotId) -> bool {
        self.0.lock().known.contains(snapshot)
    }

    /// The known snapshots that match `name`, as defined by [`SnapshotId::is_under`].
    pub(crate) fn under(&self, name: &SnapshotId) -> Vec<SnapshotId> {
        self.0.lock().known.iter().filter(|known| known.is_under(name)).cloned().collect()
    }

    /// All snapshots, newest first.
    pub(crate) fn all(&self) -> Vec<SnapshotId> {
        self.0.lock().known.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn p7_changes_during_a_listing_are_not_lost() {
        let snapshots = Snapshots::default();
        let id = |name: &str| SnapshotId(format!("longshore/w:{name}"));
        snapshots.begin_listing();
        snapshots.apply(SnapshotChange::Made(id("new")));
        snapshots.apply(SnapshotChange::Removed(id("gone")));
        snapshots.end_listing(Some(vec![id("gone"), id("old")]));
        assert_eq!(snapshots.all(), [id("new"), id("old")]);
        snapshots.begin_listing();
        snapshots.end_listing(None);
        assert_eq!(snapshots.all(), [id("new"), id("old")]);
        snapshots.begin_listing();
        snapshots.end_listing(Some(vec![id("new")]));
        assert_eq!(snapshots.all(), [id("new")]);
    }
}
