//! Deletes the cache directories and built images of local runs. Each is deleted together with the last run that refers
//! to it.

use std::collections::BTreeSet;

use longshore_driver::retention::KeptRun;
use longshore_engine::HostCache;
use longshore_engine::prelude::*;
use longshore_protocol::RunId;

use super::engine::{engine_failure, find_engine};
use crate::failure::Failure;

/// The caches and images that only expired runs refer to.
pub(super) struct Unused {
    /// Each expired run, with all the caches and built images that it refers to.
    named: Vec<(RunId, BTreeSet<HostCache>)>,
    pub(super) caches: BTreeSet<HostCache>,
}

impl Unused {
    /// Finds the caches that only expired runs use. If some runs were unreadable (`all_read` is false), no cache counts
    /// as unused, because those runs could refer to any cache. In that case, an expired run is removed from `expired`
    /// if deleting it would leave a cache that no run refers to.
    pub(super) fn among(runs: &[KeptRun], user: u32, all_read: bool, expired: &mut BTreeSet<RunId>) -> Self {
        let named_by = |run| named_by(run, user);
        let (going, staying): (Vec<_>, Vec<_>) = runs.iter().partition(|run| expired.contains(&run.summary.run));
        let needed: BTreeSet<HostCache> = staying.into_iter().flat_map(named_by).collect();
        let named: Vec<(_, BTreeSet<_>)> = going.iter().map(|run| (run.summary.run, named_by(run).collect())).collect();
        let caches = named.iter().flat_map(|(_, caches)| caches - &needed).collect();
        let mut unused = Self { named, caches };
        if !all_read {
            unused.spare_runs(expired);
            unused.caches.clear();
        }
        unused
    }

    /// Removes the unused caches and returns them. A run whose caches could not all be removed is taken out of
    /// `expired`. Needs the Docker Engine only if there is something to remove.
    pub(super) async fn remove(mut self, expired: &mut BTreeSet<RunId>, docker: Option<&str>) -> BTreeSet<HostCache> {
        if self.caches.is_empty() {
            return BTreeSet::new();
        }
        let removed = self.remove_from_engine(docker).await.unwrap_or_else(|error| {
            tracing::warn!(error = error.into_text_and_hint().0, "cannot remove caches and built images");
            BTreeSet::new()
        });
        self.spare_runs(expired);
        removed
    }

    /// Removes the unused caches from the Docker Engine, and returns the removed ones. The caches that could not be
    /// removed stay in `self.caches`.
    async fn remove_from_engine(&mut self, docker: Option<&str>) -> Result<BTreeSet<HostCache>, Failure> {
        let engine = find_engine(docker).await?.engine;
        // Ask Docker which of the caches exist, because a step that never started has not created its caches.
        let mut present = engine.host_caches().await.map_err(|error| engine_failure(&error))?;
        present.retain(|cache| self.caches.contains(&cache.as_planned()));
        let mut removed = BTreeSet::new();
        for cache in &present {
            match engine.remove_host_cache(cache).await {
                Ok(true) => drop(removed.insert(cache.clone())),
                Ok(false) => tracing::warn!(?cache, "a container uses a cache or a built image"),
                Err(error) => tracing::warn!(?cache, %error, "cannot remove a cache or a built image"),
            }
        }
        self.caches = present.iter().filter(|cache| !removed.contains(cache)).map(HostCache::as_planned).collect();
        Ok(removed)
    }

    /// Removes a run from `expired` if it refers to a cache that was not deleted. The run must be kept, because it is
    /// the only record that the cache belongs to us.
    fn spare_runs(&self, expired: &mut BTreeSet<RunId>) {
        for (run, _) in self.named.iter().filter(|(_, named)| !named.is_disjoint(&self.caches)) {
            tracing::warn!(%run, "a run stays until its caches and built images can be removed");
            expired.remove(run);
        }
    }
}

/// Lists the cache volumes and built images that a run refers to. Volumes from before 0.3.0 are listed only if `user`
/// is root. All users shared those volume names, and root still uses them, so another user must not delete them.
fn named_by(run: &KeptRun, user: u32) -> impl Iterator<Item = HostCache> {
    let volumes = run
        .cache_keys
        .iter()
        .map(move |key| HostCache::volume(&run.summary.tenant, &HostCache::key_of_user(key, user)));
    volumes.chain(run.built_images.iter().cloned().map(HostCache::Image))
}
