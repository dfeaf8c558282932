//! The cache directories and built images of runs on this machine. Each goes with the last run that names it.

use std::collections::BTreeSet;

use longshore_coordinator::core::view::RunSummary;
use longshore_coordinator::retention::KeptRun;
use longshore_coordinator::store::StoreError;
use longshore_protocol::RunId;
use longshore_worker::engine::{Keeps as _, Kept};

use super::engine::{engine_failure, find_engine};
use crate::failure::Failure;
use crate::state_dir::StateDir;

/// Removes what only expired runs name. What a container uses stays: that is somebody else's too. Needs the Engine only
/// if something goes.
pub(super) async fn remove_unused(
    state: &StateDir,
    runs: &[KeptRun],
    expired: &BTreeSet<RunId>,
    docker: Option<&str>,
) -> Result<(), Failure> {
    let unreadable = |error: StoreError| Failure::infra(format!("the store of a run cannot be read: {error}"));
    let (going, staying): (Vec<_>, Vec<_>) =
        runs.iter().map(|run| &run.summary).partition(|run| expired.contains(&run.run));
    let mut unused = BTreeSet::new();
    for run in going {
        unused.extend(named_by(state, run).await.map_err(unreadable)?);
    }
    for run in staying {
        if !unused.is_empty() {
            unused = &unused - &named_by(state, run).await.map_err(unreadable)?;
        }
    }
    if !unused.is_empty() {
        let engine = find_engine(docker).await?.engine;
        for kept in unused {
            engine.remove_kept(&kept).await.map_err(|error| engine_failure(&error))?;
        }
    }
    Ok(())
}

async fn named_by(state: &StateDir, RunSummary { run, tenant, .. }: &RunSummary) -> Result<BTreeSet<Kept>, StoreError> {
    let Some(past) = longshore_coordinator::past(&state.store(*run), *run, &state.owner(*run)).await? else {
        return Ok(BTreeSet::new());
    };
    let caches = past.pipeline.steps.iter().flat_map(|step| &step.spec.extras.shape.caches);
    let images = past.pipeline.builds().map(|build| Kept::Image(build.reference(tenant)));
    Ok(caches.map(|cache| Kept::cache(tenant, &cache.key)).chain(images).collect())
}
