//! Starts a debug session (P31) on the worker that already has most of the step's files.

use std::collections::HashMap;

use longshore_core::lineage::lineage;
use longshore_core::view::{SnapshotView, WorkerView};
use longshore_driver::request::Request;
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::debug::{Lineage, PastStep};
use longshore_protocol::features::TrackedSources;
use longshore_protocol::process::blocking;
use longshore_protocol::{ExecutionId, PoolName, RunId, StepName, WorkerId};
use longshore_wire::audit::Action;

use crate::audit::Audited;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::runs::steps::step_of;
use crate::service::Service;

/// A step that is about to be debugged, and the workers that could serve the session, best first.
pub struct DebugTarget {
    run: RunId,
    step: StepName,
    pool: PoolName,
    workers: Vec<WorkerId>,
}

impl Service {
    /// Checks that a step may be debugged. Returns the lineage (the step and its ancestors) from which a worker
    /// restores the step's files, and the target to pass to [`start_debug`](Self::start_debug).
    pub async fn plan_debug(
        &self,
        caller: &Caller,
        run: RunId,
        step: StepName,
    ) -> Result<(Lineage, DebugTarget), ServiceError> {
        let found = self.own_run_of(caller, run).await?;
        let (step, view) = step_of(&found, step).await?;
        self.check_policy_again(run, &found.summary.tenant).await?;
        let snapshots = self.command(|reply| Request::Snapshots { reply }).await?;
        let entries = self.store.entries_of_step(run, &step).await?;
        let lineage = blocking(move || lineage(run, view.execution, &entries)).await.map_err(ServiceError::Internal)?;
        let workers = candidates(&lineage, &self.workers(), &snapshots);
        let pool = lineage.step.spec.pool.clone();
        Ok((lineage, DebugTarget { run, step, pool, workers }))
    }

    /// Tells the best available worker to attach to `session`, and returns that worker.
    pub async fn start_debug(
        &self,
        caller: &Caller,
        target: DebugTarget,
        session: ExecutionId,
    ) -> Result<WorkerId, ServiceError> {
        let DebugTarget { run, step, pool, workers } = target;
        let entry = Audited { action: Action::Debug, run: Some(run), subject: step.to_string() };
        let worker = self.audited(caller, entry, |reply| Request::Debug { workers, session, reply }).await?;
        let worker = worker.ok_or(ServiceError::NoWorker(pool))?;
        tracing::info!(%run, %step, %worker, tenant = caller.grant.tenant, "a debug session begins");
        Ok(worker)
    }
}

/// Returns the workers in the step's pool that could serve a debug session, best first. The best workers have the
/// step's own snapshot, or may still have its failed container. Next are workers with a snapshot of the step's nearest
/// ancestor. Then comes the worker that ran the step, because it has the image.
fn candidates(lineage: &Lineage, workers: &[WorkerView], snapshots: &[SnapshotView]) -> Vec<WorkerId> {
    let holders: HashMap<_, _> = snapshots.iter().map(|view| (&view.snapshot, &view.workers)).collect();
    let step = &lineage.step;
    let rank = |worker: &WorkerId| {
        let holds = |past: &PastStep| {
            past.snapshot.as_ref().and_then(|id| holders.get(id)).is_some_and(|all| all.contains(worker))
        };
        let ran_it = step.worker.as_ref() == Some(worker);
        let nearest = lineage.nearest_first().position(holds).unwrap_or(usize::MAX);
        (nearest != 0, !ran_it || step.passed, nearest, !ran_it)
    };
    let needs = lineage.nearest_first().fold(Capabilities::NONE, |needs, past| needs.union(past.spec.features.needs()));
    let needs_updates = lineage.nearest_first().any(|past| {
        let tracked = past.spec.features.tracked_sources.as_deref();
        past.spec.sources.iter().any(|source| !source.deltas.is_empty())
            || tracked.is_some_and(TrackedSources::changes_files)
    });
    let needs = needs.with_if(needs_updates, Capability::SourceUpdates);
    let able = workers.iter().filter(|view| view.pool == step.spec.pool && view.capabilities.covers(needs));
    let datasets = || lineage.nearest_first().flat_map(|past| &past.spec.features.shape.datasets);
    let able = able.filter(|view| datasets().all(|mount| view.datasets.contains(&mount.name)));
    let serving = able.filter(|view| !view.draining && !view.disk_full);
    let mut serving: Vec<WorkerId> = serving.map(|view| view.worker.clone()).collect();
    serving.sort_by_cached_key(rank);
    serving
}
