//! The cache directories and built images of runs on this machine. Each goes with the last run that names it.

use std::collections::BTreeSet;

use longshore_coordinator::core::view::RunSummary;
use longshore_coordinator::retention::KeptRun;
use longshore_coordinator::store::StoreError;
use longshore_protocol::RunId;
use longshore_worker::engine::{Keeps as _, Kept};

use super::engine::find_engine;
use crate::state_dir::StateDir;

/// What only expired runs name.
pub(super) struct Unused {
    /// All that each of those runs names.
    named: Vec<(RunId, BTreeSet<Kept>)>,
    kept: BTreeSet<Kept>,
    /// Otherwise another run may name anything.
    all_read: bool,
}

/// Reads what the runs name. A run that cannot be read is taken out of `expired`.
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
        if let Some(kept) = read(state, run).await {
            named.push((run.run, kept));
        } else {
            expired.remove(&run.run);
            all_read = false;
        }
    }
    let mut unused: BTreeSet<Kept> = named.iter().flat_map(|(_, kept)| kept).cloned().collect();
    for run in staying {
        if !unused.is_empty() {
            let kept = read(state, run).await;
            all_read &= kept.is_some();
            unused = &unused - &kept.unwrap_or_default();
        }
    }
    Unused { named, kept: unused, all_read }
}

impl Unused {
    /// What [`remove`](Self::remove) would remove.
    pub(super) fn removable(self) -> BTreeSet<Kept> {
        if self.all_read { self.kept } else { BTreeSet::new() }
    }

    /// Returns what is gone. A run is taken out of `expired` if something of it stays, because nothing else knows that
    /// it is ours. Needs the Engine only if something goes.
    pub(super) async fn remove(self, expired: &mut BTreeSet<RunId>, docker: Option<&str>) -> BTreeSet<Kept> {
        let Self { named, kept, all_read } = self;
        let left = if all_read && !kept.is_empty() { remove(kept.clone(), docker).await } else { kept.clone() };
        for (run, _) in named.iter().filter(|(_, kept)| !kept.is_disjoint(&left)) {
            tracing::warn!(%run, "a run stays until its caches and built images can be removed");
            expired.remove(run);
        }
        &kept - &left
    }
}

/// Returns what is left.
async fn remove(unused: BTreeSet<Kept>, docker: Option<&str>) -> BTreeSet<Kept> {
    let engine = match find_engine(docker).await {
        Ok(found) => found.engine,
        Err(error) => {
            tracing::warn!(error = error.into_text_and_hint().0, "cannot remove caches and built images");
            return unused;
        }
    };
    let mut left = BTreeSet::new();
    for kept in unused {
        match engine.remove_kept(&kept).await {
            Ok(true) => continue,
            Ok(false) => tracing::warn!(?kept, "a container uses a cache or a built image"),
            Err(error) => tracing::warn!(?kept, %error, "cannot remove a cache or a built image"),
        }
        left.insert(kept);
    }
    left
}

async fn read(state: &StateDir, run: &RunSummary) -> Option<BTreeSet<Kept>> {
    let warn = |error: StoreError| tracing::warn!(run = %run.run, %error, "no cache or built image is removed while this cannot be read");
    named_by(state, run).await.map_err(warn).ok()
}

async fn named_by(state: &StateDir, RunSummary { run, tenant, .. }: &RunSummary) -> Result<BTreeSet<Kept>, StoreError> {
    let Some(past) = longshore_coordinator::past(&state.store(*run), *run, &state.owner(*run)).await? else {
        return Ok(BTreeSet::new());
    };
    let caches = past.pipeline.steps.iter().flat_map(|step| &step.spec.extras.shape.caches);
    let images = past.pipeline.builds().map(|build| Kept::Image(build.reference(tenant)));
    Ok(caches.map(|cache| Kept::cache(tenant, &cache.key)).chain(images).collect())
}
