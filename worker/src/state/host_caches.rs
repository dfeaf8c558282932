//! When this worker last used the Engine's caches, built images, and the images that it has pulled itself.
//! [`host_cache_watch`](crate::process::host_cache_watch) saves these times, and removes whatever was used least
//! recently.

use std::collections::{BTreeMap, BTreeSet};

use longshore_engine::HostCache;
use longshore_protocol::ImageHash;
use longshore_protocol::heartbeat::IMAGES_MAX;
use longshore_protocol::process::{wall_ms, watch};
use longshore_protocol::pull::ImageKey;
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct HostCacheUses {
    /// The time of each cache's or image's last use, in ms since the Unix epoch, keyed by [`HostCache::name`].
    pub(crate) times: watch::Sender<BTreeMap<String, u64>>,
    /// The images that this process has found on the Engine, whoever has put them there. Each tag has the keys
    /// that go when it is evicted: its own, its family's and its digest's.
    found: Mutex<BTreeMap<ImageKey, BTreeSet<ImageKey>>>,
}

impl HostCacheUses {
    /// Records the result of looking for an image.
    pub(crate) fn note_lookup(&self, reference: &str, is_here: bool) {
        let tag = ImageKey::of(reference.split_once('@').map_or(reference, |(tag, _)| tag));
        let mut found = self.found.lock();
        if is_here && found.len() < IMAGES_MAX {
            found.entry(tag).or_default().extend([ImageKey::of(reference), ImageKey::of_family(reference)]);
        } else if !is_here {
            found.remove(&tag);
        }
    }

    /// The images and families to list in a heartbeat.
    pub(crate) fn images(&self) -> Vec<ImageKey> {
        let key = |name: &String| match HostCache::parse(name) {
            Some(built @ HostCache::Image(_)) => Some(ImageKey::of(built.as_planned().name())),
            _ => HostCache::parse_pulled(name).map(|(reference, _)| ImageKey::of(reference)),
        };
        let mut all: BTreeSet<_> = self.found.lock().values().flatten().copied().collect();
        all.extend(self.times.borrow().keys().filter_map(key));
        all.into_iter().take(IMAGES_MAX).collect()
    }

    /// Records that a cache or image was just used. It does not have to exist.
    pub(crate) fn note_use(&self, cache: &HostCache) {
        self.times.send_modify(|uses| {
            uses.insert(cache.name().to_owned(), wall_ms());
        });
    }

    /// Records that an image was just used. Does nothing unless this worker pulled the image.
    pub(crate) fn note_image(&self, image: ImageHash) {
        let prefix = image.to_string();
        self.times.send_if_modified(|uses| {
            let names = uses.range_mut(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix));
            names.map(|(_, at)| *at = wall_ms()).count() > 0
        });
    }

    /// Whether this worker has pulled an image with this content.
    pub(crate) fn has_pulled(&self, image: ImageHash) -> bool {
        let prefix = image.to_string();
        self.times.borrow().range(prefix.clone()..).next().is_some_and(|(name, _)| name.starts_with(&prefix))
    }

    /// Forgets a cache or image that was removed.
    pub(crate) fn forget(&self, cache: &HostCache) {
        if let Some((reference, _)) = HostCache::parse_pulled(cache.name()) {
            self.note_lookup(reference, false);
        }
        self.times.send_if_modified(|uses| uses.remove(cache.name()).is_some());
    }

    /// The time since the last use, ms; 0 if none is known.
    pub(crate) fn idle_ms(&self, cache: &HostCache) -> u64 {
        self.times.borrow().get(cache.name()).map_or(0, |at| wall_ms().saturating_sub(*at))
    }

    /// Reconciles the last-use times with `present`, the caches and images that the Engine has listed. Times of missing
    /// items are deleted. The images that this worker has pulled are added to `present`, because the Engine does not
    /// track who pulled an image. An item without a time counts as just used, because another worker may be using it.
    pub(crate) fn set_present(&self, present: &mut Vec<HostCache>) {
        self.times.send_if_modified(|uses| {
            let pulled = uses.keys().filter(|name| HostCache::parse_pulled(name).is_some());
            present.extend(pulled.cloned().map(HostCache::Pulled));
            let entry =
                |cache: &HostCache| (cache.name().to_owned(), uses.get(cache.name()).copied().unwrap_or_else(wall_ms));
            let now: BTreeMap<_, _> = present.iter().map(entry).collect();
            let changed = now != *uses;
            *uses = now;
            changed
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_that_is_gone_takes_its_digest_along() {
        let uses = HostCacheUses::default();
        uses.note_lookup("python", true);
        uses.note_lookup("python:latest@sha256:1", true);
        assert!(uses.images().contains(&ImageKey::of("python:latest@sha256:1")));
        uses.note_lookup("python", false);
        assert_eq!(uses.images(), []);
    }
}
