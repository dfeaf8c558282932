//! Builds the views of runs, steps and workers that the API returns, from the core's state.

use std::collections::BTreeSet;

use longshore_protocol::capabilities::Capability;
use longshore_protocol::event::AttemptResult;
use longshore_protocol::features::Outputs;
use longshore_protocol::{Outcome, RunId, WorkerId};

use super::{
    AttemptView, RebuildView, RowsView, RunSummary, RunView, RunningStep, SnapshotView, StepPhase, StepView, WorkerView,
};
use crate::decide::Core;
use crate::journal::{End, LogGap};
use crate::state::{AttemptState, Run, Stage, Step, Worker};

impl Core {
    /// A run with its steps; `None` if it is not in memory.
    pub fn run_view(&self, run: RunId) -> Option<RunView> {
        let state = self.state.runs.get(&run)?;
        let steps = state.users_steps().map(|index| step_view(state, index)).collect();
        Some(RunView { summary: summary(run, state), steps })
    }

    /// Builds the view of the step at `index`. Returns `None` for a rebuild, and for a step of a data set row, which
    /// has a [row view](Self::row_view) instead.
    pub fn step_view(&self, run: RunId, index: usize) -> Option<StepView> {
        let run = self.state.runs.get(&run)?;
        run.steps.listed.get(index)?.rebuild_of.is_none().then(|| step_view(run, index))
    }

    /// Whether a step that this one waits for, directly or not, has failed, was lost or was cancelled. An allowed
    /// failure does not count.
    pub fn follows_failure(&self, run: RunId, index: usize) -> bool {
        let Some(run) = self.state.runs.get(&run) else { return false };
        let has_failed = |step: &usize| {
            !matches!(run.steps[*step].outcome, None | Some(Outcome::Skipped { .. })) && !run.counts_as_passed(*step)
        };
        let mut ahead: Vec<usize> = run.users_steps().filter(has_failed).collect();
        let mut reached = BTreeSet::new();
        while let Some(step) = ahead.pop() {
            ahead.extend(run.graph.dependents[step].iter().filter(|after| reached.insert(**after)));
        }
        reached.contains(&index)
    }

    /// Whether a computed matrix appended this step to its run.
    pub fn is_instance(&self, run: RunId, index: usize) -> bool {
        self.state.runs.get(&run).is_some_and(|run| run.graph.placeholder.contains_key(&index))
    }

    /// What each step of a run is doing, by its index.
    pub fn step_phases(&self, run: RunId) -> impl Iterator<Item = (usize, StepPhase)> {
        let run = self.state.runs.get(&run).into_iter();
        run.flat_map(|run| run.users_steps().map(|index| (index, phase(run, index))))
    }

    /// A run without its steps.
    pub fn run_summary(&self, run: RunId) -> Option<RunSummary> {
        self.state.runs.get(&run).map(|state| summary(run, state))
    }

    /// Every worker that ever joined, by id.
    pub fn workers(&self) -> Vec<WorkerView> {
        self.state.workers.iter().map(|(id, worker)| self.worker_view(id, worker)).collect()
    }

    /// One worker; `None` if the core does not know it.
    pub fn worker(&self, id: &WorkerId) -> Option<WorkerView> {
        Some(self.worker_view(id, self.state.workers.get(id)?))
    }

    fn worker_view(&self, id: &WorkerId, worker: &Worker) -> WorkerView {
        let status = self.fleet.workers.get(id);
        WorkerView {
            worker: id.clone(),
            host: worker.hello.host.clone(),
            engine: worker.hello.engine.clone(),
            pool: worker.hello.pool.clone(),
            version: worker.hello.version.clone(),
            capabilities: worker.hello.all_capabilities(),
            datasets: worker.hello.datasets.clone(),
            slots: worker.hello.slots,
            capacity: worker.hello.capacity,
            slots_free: status.and_then(|status| status.slots_free).unwrap_or(0),
            running: u32::try_from(worker.owned.len() - self.live_sandboxes(id)).ok(),
            sandboxes: std::num::NonZeroUsize::new(self.live_sandboxes(id)),
            alive: worker.alive,
            left: worker.left,
            silent_ticks: u32::try_from(self.fleet.silence(id)).unwrap_or(u32::MAX),
            snapshots: status.map_or(0, |status| u32::try_from(status.snapshots.len()).unwrap_or(u32::MAX)),
            parked: status.map_or(0, |status| status.parked),
            spares: status.and_then(|status| status.spares),
            disk_free_bytes: status.and_then(|status| status.disk_free_bytes),
            disk_full: status.is_some_and(|status| status.disk_full),
            token_refused: status.is_some_and(|status| status.token_refused),
            draining: status.is_some_and(|status| status.draining),
        }
    }

    /// The steps that a worker has accepted and not yet finished.
    pub fn running(&self, id: &WorkerId) -> impl Iterator<Item = RunningStep> {
        self.state.workers.get(id).into_iter().flat_map(move |worker| {
            worker.owned.keys().filter(move |key| !worker.live_sandboxes.contains(key)).map(move |key| {
                let run = &self.state.runs[&key.run];
                RunningStep {
                    worker: id.clone(),
                    run: key.run,
                    name: run.pipeline.name.clone(),
                    tenant: run.tenant.to_string(),
                    step: run.log_name(key.step),
                    accepted_at_ms: self.state.attempt(*key).accepted_at,
                }
            })
        })
    }

    /// P30, P31: whether a worker is alive and understands `drain` and `debug`.
    pub fn takes_requests(&self, worker: &WorkerId) -> bool {
        self.state
            .workers
            .get(worker)
            .is_some_and(|worker| worker.alive && worker.hello.all_capabilities().has(Capability::Features))
    }

    /// The snapshots on the Engines of live workers, by name.
    pub fn snapshots(&self) -> Vec<SnapshotView> {
        let all = self.fleet.snapshots().map(|(snapshot, workers)| SnapshotView {
            snapshot: snapshot.clone(),
            workers: workers.iter().filter(|worker| self.slots.of_worker(worker).is_some()).cloned().collect(),
            needed: self.needs_snapshot(snapshot),
        });
        all.filter(|view| !view.workers.is_empty()).collect()
    }
}

fn summary(id: RunId, run: &Run) -> RunSummary {
    RunSummary {
        run: id,
        name: run.pipeline.name.clone(),
        tenant: run.tenant.to_string(),
        labels: run.pipeline.labels.clone(),
        submitted_at_ms: run.submitted_at,
        settled_at_ms: run.settled_at,
        retried_at_ms: run.retried_at,
        retries: run.retries,
        outcome: run.outcome,
        cancelling: run.ended_by().is_some() && run.outcome.is_none(),
        detached: run.is_detached(),
        interrupted: false,
        steps: u32::try_from(run.users_count()).unwrap_or(u32::MAX),
        steps_settled: run.tally.settled,
    }
}

pub(super) fn step_view(run: &Run, index: usize) -> StepView {
    let step = &run.steps[index];
    let end = step.attempts.last().and_then(|attempt| attempt.end.as_ref());
    StepView {
        step: run.planned(index).name.clone(),
        execution: step.execution,
        phase: phase(run, index),
        outcome: step.outcome.clone(),
        cancelling: step.cancelled && step.outcome.is_none(),
        awaits_approval: run.planned(index).approval.clone().filter(|_| run.is_asking(index)),
        failure_allowed: run.is_allowed_failure(index),
        cached: matches!(end, Some(End::Finished(AttemptResult { cached: true, .. }))),
        outputs: run.outputs(index).and_then(shown_outputs),
        attempts: attempt_views(step),
        rebuilds: step.rebuilds.iter().map(|rebuild| rebuild_view(run, *rebuild)).collect(),
        rows: rows_view(run, index).map(Box::new),
    }
}

/// The summary of a step's rows. `None` if the step has no rows.
fn rows_view(run: &Run, member: usize) -> Option<RowsView> {
    let head = run.rows.head_of(member)?;
    let set = &run.rows.sets[&head];
    let unopened = if run.steps[head].outcome.is_some() { 0 } else { set.unopened() };
    Some(RowsView {
        head: run.planned(head).name.clone(),
        repeat: set.for_each.repeat,
        min_passed_percent: set.for_each.min_passed_percent,
        total: set.total(),
        data: set.for_each.data.clone(),
        counts: set.checkpoint.counts[set.place(member)].clone(),
        open: set.open,
        began_at_ms: set.checkpoint.began_at,
        done: set.checkpoint.closed,
        left: set.open + unopened,
    })
}

fn rebuild_view(run: &Run, index: usize) -> RebuildView {
    let step = &run.steps[index];
    RebuildView {
        name: run.log_name(index),
        execution: step.execution,
        because: step.lost_because.clone(),
        phase: phase(run, index),
        outcome: step.outcome.clone(),
        attempts: attempt_views(step),
    }
}

fn attempt_views(step: &Step) -> Vec<AttemptView> {
    (1..).zip(&step.attempts).map(|(number, attempt)| attempt_view(number, attempt)).collect()
}

fn phase(run: &Run, index: usize) -> StepPhase {
    let step = &run.steps[index];
    let has_begun_rows =
        || run.rows.head_of(index).is_some_and(|head| run.rows.sets[&head].checkpoint.began_at.is_some());
    match (step.stage, step.attempts.last()) {
        (Stage::Settled, _) => StepPhase::Settled,
        _ if has_begun_rows() => StepPhase::Running,
        (Stage::Attempting, Some(AttemptState { started_at: Some(_), .. } | AttemptState { follows: Some(_), .. })) => {
            StepPhase::Running
        }
        (Stage::Attempting, Some(AttemptState { owner: Some(_), .. })) => StepPhase::Preparing,
        (Stage::Attempting, _) => StepPhase::Queued,
        (Stage::Waiting { .. } | Stage::Ended, _) => StepPhase::Waiting,
    }
}

fn attempt_view(number: u32, attempt: &AttemptState) -> AttemptView {
    let result = attempt.result();
    AttemptView {
        attempt: longshore_protocol::Attempt(number),
        worker: attempt.owner.clone(),
        container: attempt.container.clone(),
        dispatched_at_ms: attempt.dispatched_at,
        accepted_at_ms: attempt.accepted_at,
        started_at_ms: attempt.started_at,
        ended_at_ms: attempt.ended_at,
        outcome: attempt.outcome(),
        snapshot: result.and_then(|result| result.snapshot.clone()),
        output: result.filter(|_| attempt.log != Some(LogGap::EndUnknown)).map(|result| result.output),
        parked: result.is_some_and(|result| result.parked),
        phases: result.map(|result| result.phases),
        usage: result.and_then(|result| result.usage),
        observed: result.and_then(|result| result.observed.clone()),
        tests: result.and_then(|result| result.outputs.as_ref()?.tests.clone()).map(Box::new),
        log_closed: attempt.log.is_some() || (attempt.end.is_some() && !attempt.has_log()),
        origin: attempt.follows.as_ref().map(|follows| follows.origin.clone()),
        container_use: result.and_then(|result| result.container_use),
    }
}

/// The outputs that users see. The survey (the record of how the step changed its sources) is omitted, because only the
/// cache uses it.
fn shown_outputs(outputs: &Outputs) -> Option<Box<Outputs>> {
    let shown = Outputs { survey: None, ..outputs.clone() };
    (outputs.survey.is_none() || shown != Outputs::default()).then(|| Box::new(shown))
}
