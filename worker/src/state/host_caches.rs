//! When this worker last used the Engine's caches and built images. [`host_cache_watch`](crate::process::host_cache_watch) saves
//! that, and removes the oldest.

use std::collections::BTreeMap;

use longshore_engine::HostCache;
use longshore_protocol::process::{wall_ms, watch};

/// The last uses by [`HostCache::name`], ms since the Unix epoch.
#[derive(Default)]
pub(crate) struct HostCacheUses(pub(crate) watch::Sender<BTreeMap<String, u64>>);

impl HostCacheUses {
    /// Notes a use now. It need not exist.
    pub(crate) fn note_use(&self, cache: &HostCache) {
        self.0.send_modify(|uses| {
            uses.insert(cache.name().to_owned(), wall_ms());
        });
    }

    /// It was removed.
    pub(crate) fn forget(&self, cache: &HostCache) {
        self.0.send_if_modified(|uses| uses.remove(cache.name()).is_some());
    }

    /// The time since the last use, ms; 0 if none is known.
    pub(crate) fn idle_ms(&self, cache: &HostCache) -> u64 {
        self.0.borrow().get(cache.name()).map_or(0, |at| wall_ms().saturating_sub(*at))
    }

    /// Keeps only what the Engine has. What this worker never used counts as used now: it may be another one's.
    pub(crate) fn set_present(&self, present: &[HostCache]) {
        self.0.send_if_modified(|uses| {
            let entry =
                |cache: &HostCache| (cache.name().to_owned(), uses.get(cache.name()).copied().unwrap_or_else(wall_ms));
            let now: BTreeMap<_, _> = present.iter().map(entry).collect();
            let changed = now != *uses;
            *uses = now;
            changed
        });
    }
}
