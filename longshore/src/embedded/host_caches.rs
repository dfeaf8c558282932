//! The cache directories and built images of runs on this machine. Each goes with the last run that names it.

use std::collections::BTreeSet;

use longshore_coordinator::retention::KeptRun;
use longshore_coordinator::store::StoreError;
use longshore_core::view::RunSummary;
use longshore_engine::HostCache;
use longshore_engine::prelude::*;
use longshore_protocol::RunId;

use super::engine::{engine_failure, find_engine};
use crate::failure::Failure;
use crate::state_dir::StateDir;

/// What only expired runs name.
pub(super) struct Unused {
    /// All that each of those runs names.
    named: Vec<(RunId, BTreeSet<HostCache>)>,
    pub(super) caches: BTreeSet<HostCache>,
}

/// Reads what the runs name. A run that cannot be read may name anything, so then nothing is unused, and the runs that
/// would take something with them are taken out of `expired`.
pub(super) async fn unused(
    state: &StateDir,
    runs: &[KeptRun],
    mut all_read: bool,
    expired: &mut BTreeSet<RunId>,
) -> Unused {
    let (going, staying): (Vec<_>, Vec<_>) =
        runs.iter().map(|run| &run.summary).partition(|run| expired.contains(&run.run));
    let mut named = Vec::new();
    for run in going {
        if let Some(caches) = read(state, run).await {
            named.push((run.run, caches));
        } else {
            expired.remove(&run.run);
            all_read = false;
        }
    }
    let mut unused: BTreeSet<HostCache> = named.iter().flat_map(|(_, caches)| caches).cloned().collect();
    for run in staying {
        if !unused.is_empty() {
            let caches = read(state, run).await;
            all_read &= caches.is_some();
            unused = &unused - &caches.unwrap_or_default();
        }
    }
    let mut unused = Unused { named, caches: unused };
    if !all_read {
        unused.spare_runs(expired);
        unused.caches.clear();
    }
    unused
}

impl Unused {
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

    /// Leaves in `kept` what is still on the Engine.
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

    /// Keeps the runs that name something of `kept`, because nothing else knows that it is ours.
    fn spare_runs(&self, expired: &mut BTreeSet<RunId>) {
        for (run, _) in self.named.iter().filter(|(_, named)| !named.is_disjoint(&self.caches)) {
            tracing::warn!(%run, "a run stays until its caches and built images can be removed");
            expired.remove(run);
        }
    }
}

async fn read(state: &StateDir, run: &RunSummary) -> Option<BTreeSet<HostCache>> {
    let warn = |error: StoreError| tracing::warn!(run = %run.run, %error, "no cache or built image is removed while this cannot be read");
    named_by(state, run).await.map_err(warn).ok()
}

async fn named_by(
    state: &StateDir,
    RunSummary { run, tenant, .. }: &RunSummary,
) -> Result<BTreeSet<HostCache>, StoreError> {
    let Some(past) = longshore_coordinator::past(&state.store(*run), *run, &state.owner(*run)).await? else {
        return Ok(BTreeSet::new());
    };
    let caches = past.pipeline.steps.iter().flat_map(|step| &step.spec.extras.shape.caches);
    let images = past.pipeline.builds().map(|build| HostCache::Image(build.reference(tenant)));
    Ok(caches.map(|cache| HostCache::volume(tenant, &cache.key)).chain(images).collect())
}
