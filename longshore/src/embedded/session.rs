//! A session is the time during which one process executes a run. A run that was interrupted or retried has several
//! sessions, one after the other.

use longshore_coordinator::PastRun;
use longshore_core::CoreConfig;
use longshore_core::view::RunView;
use longshore_engine::prelude::*;
use longshore_pipeline::{Pipeline, SnapshotRule};
use longshore_protocol::{EngineId, ExecutionId, RunId};

use super::engine::{FoundEngine, engine_failure};
use crate::failure::Failure;
use crate::state_dir::{LockNote, RunLock, StateDir, Takeover, unusable};

pub(crate) struct Session {
    pub(super) lock: RunLock,
    pub(super) note: LockNote,
    /// How many times the run's worker was started by earlier processes (P10).
    pub(super) starts_before: u64,
}

impl Session {
    /// Takes the lock of a new run.
    pub(crate) fn first(state: &StateDir, run: RunId, pipeline: &Pipeline, engine: &EngineId) -> Result<Self, Failure> {
        let note = LockNote { engine: engine.clone(), lasting: lasting_executions(run, pipeline, |_| 0) };
        let lock = state.lock(run, &note).map_err(|error| unusable(state.root(), &error))?;
        Ok(Self { lock, note, starts_before: 0 })
    }

    /// Locks an existing run in order to resume or retry it. If the run's previous process was killed, also takes over
    /// that process's containers.
    pub(crate) async fn next(
        state: &StateDir,
        past: &PastRun,
        view: &RunView,
        found: &FoundEngine,
    ) -> Result<Self, Failure> {
        let run = view.summary.run;
        let rebuilds = |step: usize| view.steps.get(step).map_or(0, |step| step.rebuilds.len());
        let lasting = lasting_executions(run, &past.pipeline, rebuilds);
        let mut note = LockNote { engine: found.info.id.clone(), lasting };
        let take = |note: &LockNote| state.take_over(run, note).map_err(|error| unusable(state.root(), &error));
        let mut takeover = take(&note)?;
        if let Takeover::OnAnotherEngine(before) = &takeover
            && found.engine.holds(&state.owner(run)).await.map_err(|error| engine_failure(&error))?
        {
            // The lock file names another Docker Engine id, but this Engine has the run's containers. An upgrade must
            // have changed the id, so try again with the old id.
            note.engine = before.clone();
            takeover = take(&note)?;
        }
        match takeover {
            Takeover::Taken(lock) => Ok(Self { lock, note, starts_before: past.last_start }),
            Takeover::Held => Err(still_running(run)),
            Takeover::OnAnotherEngine(other) => {
                Err(Failure::input(format!("the containers of run {run} are on another Docker Engine ({other})"))
                    .hint("name that Engine with --docker or DOCKER_HOST"))
            }
        }
    }
}

pub(crate) fn still_running(run: RunId) -> Failure {
    Failure::input(format!("run {run} is still running in another process"))
        .hint("wait until it ends, or stop it there with Ctrl-C")
}

/// Lists the step executions whose snapshots are kept after the run. These are the steps with `snapshot: always`, and
/// their past and possible future rebuilds (P20). Matrix instances that are created at run time are not included,
/// because they are not known yet.
fn lasting_executions(run: RunId, pipeline: &Pipeline, rebuilds: impl Fn(usize) -> usize) -> Vec<ExecutionId> {
    let lasting = pipeline.steps.iter().enumerate().filter(|(_, step)| step.snapshot == SnapshotRule::Always);
    lasting.flat_map(|(index, step)| with_rebuilds(ExecutionId::of_step(run, &step.name), rebuilds(index))).collect()
}

fn with_rebuilds(execution: ExecutionId, so_far: usize) -> impl Iterator<Item = ExecutionId> {
    let rebuilds = 1..=u32::try_from(so_far).unwrap_or(u32::MAX).saturating_add(CoreConfig::default().rebuilds_max);
    std::iter::once(execution).chain(rebuilds.map(move |n| ExecutionId::of_rebuild(execution, n)))
}
