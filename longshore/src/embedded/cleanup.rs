//! Removes the containers and temporary snapshots that local runs have left on the Docker Engine. A run is cleaned up
//! only if it belongs to this state directory and its process has died.

use std::collections::HashSet;

use longshore_engine::EngineError;
use longshore_engine::prelude::*;
use longshore_protocol::{EngineId, ExecutionId, RunId, SnapshotId, WorkerId};
use longshore_storage::store::StoreError;
use longshore_worker_docker::DockerEngine;

use super::engine::{FoundEngine, find_engine, with_store};
use crate::failure::Failure;
use crate::state_dir::{DeadRun, LockNote, RunLock, StateDir, unusable};

/// Cleans up after runs whose process has died, and returns the runs that were cleaned up completely. If a cleanup
/// fails, the run's lock file stays, so that the next run tries again.
pub(super) async fn clean_up(
    state: StateDir,
    engine: DockerEngine,
    id: EngineId,
    mut dead: Vec<DeadRun>,
) -> Vec<RunId> {
    match dead_before_upgrade(&state, &engine, &id).await {
        Ok(found) => dead.extend(found),
        Err(error) => tracing::warn!(%error, "cannot tell whether older runs left containers here"),
    }
    // Remove containers that older versions left behind after deleting their run's lock file. Remove only containers
    // that have exited, because a running container could belong to a copy of this state directory. An orphaned
    // container eventually exits by itself (P17).
    if let Err(error) = engine.remove_dead(|owner, has_exited| has_exited && state.has_ended(owner)).await {
        tracing::warn!(%error, "cannot remove the containers of older runs; the next run tries again");
    }
    if dead.is_empty() {
        return Vec::new();
    }
    let runs: Vec<_> = dead.iter().map(|dead| (dead.run, &dead.note)).collect();
    if let Err(error) = remove_all_of(&state, &engine, &runs, async {}).await {
        tracing::warn!(%error, "cannot remove the containers of interrupted runs; the next run tries again");
        return Vec::new();
    }
    let cleaned = dead.iter().map(|dead| dead.run).collect();
    for dead in dead {
        let run = dead.run;
        if let Err(error) = state.remove_dead(dead) {
            tracing::warn!(%run, %error, "cannot remove the lock of an interrupted run");
        }
    }
    cleaned
}

/// Cleans up after runs whose process has died, by calling [`clean_up`] for `longshore gc`. With `dry_run`, only lists
/// those runs. Connects to the Docker Engine only if there are any.
pub(crate) async fn interrupted(state: &StateDir, docker: Option<&str>, dry_run: bool) -> Result<Vec<RunId>, Failure> {
    let unreadable = |error| unusable(state.root(), &error);
    if state.dead_runs_where(|_| true).map_err(unreadable)?.is_empty() {
        return Ok(Vec::new());
    }
    let FoundEngine { engine, info } = find_engine(docker).await?;
    let dead = state.dead_runs(&info.id).map_err(unreadable)?;
    if dry_run {
        return Ok(dead.iter().map(|dead| dead.run).collect());
    }
    Ok(with_store(&engine, state, Box::pin(clean_up(state.clone(), engine.clone(), info.id, dead))).await)
}

/// Finds the runs whose process has died and whose containers are on this Docker Engine, although their lock file names
/// another Engine id. This happens when a Docker upgrade changes the id.
async fn dead_before_upgrade(
    state: &StateDir,
    engine: &DockerEngine,
    id: &EngineId,
) -> Result<Vec<DeadRun>, EngineError> {
    let elsewhere = state.dead_runs_elsewhere(id).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read the locks of older runs");
        Vec::new()
    });
    let here = engine.have_left(elsewhere.iter().map(|dead| state.owner(dead.run)).collect()).await?;
    Ok(elsewhere.into_iter().filter(|dead| here.contains(&state.owner(dead.run))).collect())
}

/// Removes whatever this process's run has left on the Docker Engine after its worker has stopped. The run's lock file
/// is deleted only if everything was removed.
pub(super) async fn leave(state: &StateDir, engine: &DockerEngine, run: RunId, note: &LockNote, lock: RunLock) {
    let removed = Box::pin(remove_all_of(state, engine, &[(run, note)], engine.close_store())).await;
    match removed {
        Ok(()) => {
            if let Err(error) = state.remove_worker_dir(run).and_then(|()| lock.remove()) {
                tracing::warn!(%error, "cannot remove the lock of this run");
            }
        }
        Err(error) => tracing::warn!(%error, "containers may be left on the Engine; the next run removes them"),
    }
}

/// Removes the containers and snapshots of these runs. The snapshots of steps with `snapshot: always` are kept, and
/// so are the answers that a retry would score again. `after_snapshots` runs before the helper containers are removed.
async fn remove_all_of(
    state: &StateDir,
    engine: &DockerEngine,
    runs: &[(RunId, &LockNote)],
    after_snapshots: impl Future<Output = ()>,
) -> Result<(), EngineError> {
    let owners: Vec<WorkerId> = runs.iter().map(|(run, _)| state.owner(*run)).collect();
    for container in engine.containers().await? {
        if owners.contains(&container.owner()) {
            engine.destroy(&container).await?;
        }
    }
    let snapshots = engine.snapshots().await?;
    for (run, note) in runs {
        for snapshot in temporary(state, *run, note, &snapshots).await {
            engine.remove_snapshot(snapshot).await?;
        }
    }
    after_snapshots.await;
    // Remove the workers' helper containers last, because the steps' containers and the snapshots need them.
    engine.remove_dead(|owner, _| owners.contains(owner)).await
}

/// Selects the run's [ephemeral snapshots](SnapshotId::ephemeral) that must be deleted when the run ends.
async fn temporary<'a>(state: &StateDir, run: RunId, note: &LockNote, all: &'a [SnapshotId]) -> Vec<&'a SnapshotId> {
    let owner = state.owner(run);
    let repository = format!("longshore/{owner}:");
    let mut temporary: Vec<_> = all.iter().filter(|snapshot| snapshot.as_str().starts_with(&repository)).collect();
    leave_out(&mut temporary, &note.lasting);
    if temporary.is_empty() {
        return temporary;
    }
    // The lock file's list of snapshots to keep lacks the matrix instances that were created at run time. Read the
    // run's store to find their snapshots too.
    let store = state.history().run_store(run);
    let read = async {
        let Some(past) = longshore_coordinator::past(&store, run, &owner).await? else { return Ok(None) };
        Ok(Some((longshore_coordinator::kept_answers(&store, run, &past.pipeline).await?, past.lasting)))
    };
    match read.await {
        Ok(Some((answers, lasting))) => {
            leave_out(&mut temporary, &lasting);
            temporary.retain(|snapshot| !answers.contains(snapshot));
        }
        Ok(None) | Err(StoreError::Missing(_)) => {}
        Err(error) => {
            tracing::warn!(%run, %error, "cannot read a run, so its snapshots stay until it is deleted");
            temporary.clear();
        }
    }
    temporary
}

/// Removes from the list the snapshots that belong to these executions or to their rows. The listed snapshots are
/// ephemeral, so their tags have the form `<execution>-<attempt>`.
fn leave_out<'a>(snapshots: &mut Vec<&SnapshotId>, executions: impl IntoIterator<Item = &'a ExecutionId>) {
    let executions: HashSet<ExecutionId> =
        executions.into_iter().flat_map(|step| [*step, ExecutionId::of_row(*step, 0)]).collect();
    snapshots.retain(|snapshot| {
        let tag = snapshot.as_str().rsplit_once(':').and_then(|(_, tag)| tag.split_once('-'));
        let execution = tag.and_then(|(execution, _)| execution.parse::<ExecutionId>().ok());
        execution.is_none_or(|it| !executions.contains(&it) && !executions.contains(&it.first_of_rows()))
    });
}
