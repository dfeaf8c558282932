//! Named locks, so that only one task at a time works on a layer, blob or snapshot.

use std::collections::BTreeSet;

use longshore_protocol::process::watch;

/// The names that are locked.
pub struct Locks<K>(watch::Sender<BTreeSet<K>>);

/// Unlocks its names when it is dropped.
pub struct Locked<'a, K: Ord> {
    locks: &'a Locks<K>,
    names: Vec<K>,
}

impl<K> Default for Locks<K> {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeSet::new()))
    }
}

impl<K: Ord + Clone> Locks<K> {
    /// Waits until all names are free and takes them together, so two callers cannot deadlock.
    pub async fn lock(&self, names: Vec<K>) -> Locked<'_, K> {
        let mut changes = self.0.subscribe();
        let take = |locked: &mut BTreeSet<K>| {
            let free = !names.iter().any(|name| locked.contains(name));
            if free {
                locked.extend(names.iter().cloned());
            }
            free
        };
        while !self.0.send_if_modified(take) {
            // Waiting cannot fail, because `self` holds the channel's sender.
            let _ = changes.changed().await;
        }
        Locked { locks: self, names }
    }
}

impl<K: Ord> Drop for Locked<'_, K> {
    fn drop(&mut self) {
        self.locks.0.send_modify(|locked| locked.retain(|name| !self.names.contains(name)));
    }
}
