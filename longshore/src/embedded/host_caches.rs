//! The cache directories and built images of runs on this machine. Each goes with the last run that names it.

use std::collections::BTreeSet;

use longshore_driver::retention::KeptRun;
use longshore_engine::HostCache;
use longshore_engine::prelude::*;
use longshore_protocol::RunId;

use super::engine::{engine_failure, find_engine};
use crate::failure::Failure;

/// What only expired runs name.
pub(super) struct Unused {
    /// All that each of those runs names.
    named: Vec<(RunId, BTreeSet<HostCache>)>,
    pub(super) caches: BTreeSet<HostCache>,
}

impl Unused {
    /// A run that cannot be read may name anything. So unless `all_read`, nothing is unused, and the runs that would take
    /// something with them are taken out of `expired`.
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

    /// Returns what it removed. Runs of which something stays are taken out of `expired`. Needs the Engine only if
    /// something goes.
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

    /// Leaves in `caches` what is still on the Engine.
    async fn remove_from_engine(&mut self, docker: Option<&str>) -> Result<BTreeSet<HostCache>, Failure> {
        let engine = find_engine(docker).await?.engine;
        // A step that never started has made nothing.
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

    /// Keeps the runs that name something of `caches`, because nothing else knows that it is ours.
    fn spare_runs(&self, expired: &mut BTreeSet<RunId>) {
        for (run, _) in self.named.iter().filter(|(_, named)| !named.is_disjoint(&self.caches)) {
            tracing::warn!(%run, "a run stays until its caches and built images can be removed");
            expired.remove(run);
        }
    }
}

/// Before 0.3.0 the caches of all users had the names that root's have. Those may be in use, so they stay.
fn named_by(run: &KeptRun, user: u32) -> impl Iterator<Item = HostCache> {
    let volumes = run
        .cache_keys
        .iter()
        .map(move |key| HostCache::volume(&run.summary.tenant, &HostCache::key_of_user(key, user)));
    volumes.chain(run.built_images.iter().cloned().map(HostCache::Image))
}
