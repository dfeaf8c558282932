//! Applies one journal entry to the core's state, or rejects an entry that is invalid in that state.

use std::collections::BTreeMap;
use std::sync::Arc;

use longshore_pipeline::Pipeline;
use longshore_protocol::event::{AttemptId, Hello};
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::{ExecutionId, Incarnation, Outcome, RunId, WorkerId};

use super::attempt_state::Follows;
use super::check::{Checked, Illegal, ensure};
use super::compact::CompactPipeline;
use super::rows::Rows;
use super::steps::{Steps, is_of_row};
use super::{AttemptKey, AttemptState, Graph, JournalState, Run, Stage, Step, Tally, Worker, recipes};
use crate::journal::{Entry, LogGap, Millis, RunOutcome};

impl JournalState {
    /// Changes the state by one entry, written at `at`. A rejected entry changes nothing.
    pub fn apply(&mut self, entry: &Entry, at: Millis) -> Result<(), Illegal> {
        let checked = match entry {
            Entry::Submitted { run, tenant, pipeline } => self.submitted(*run, tenant, pipeline, at),
            Entry::CancelAsked { run, by } => self.cancel_asked(*run, by),
            Entry::RetryAsked { run, only, steps } => self.retry_asked(*run, only, steps, at),
            Entry::StepCancelAsked { run, execution } => self.step_cancel_asked(*run, *execution),
            Entry::ApprovalAsked { run, execution } => self.approval_asked(*run, *execution),
            Entry::Approved { run, execution, .. } => self.approved(*run, *execution, at),
            Entry::EventsProcessed { worker, incarnation, number } => self.heard(worker, *incarnation, *number),
            Entry::Joined { worker, incarnation, hello } => self.joined(worker, *incarnation, hello),
            Entry::WorkerReturned { worker } => self.set_alive(worker, true, false),
            Entry::WorkerLeft { worker } => self.worker_left(worker),
            Entry::LeaseEnded { worker, left } => self.set_alive(worker, false, *left),
            Entry::Evaluated { run, execution, evaluation } => self.evaluated(*run, *execution, evaluation, at),
            &Entry::Dispatched { run, execution, attempt, ref queue, ref base, .. } => {
                let new = AttemptState::new(Some(queue.clone()), Some(base.clone()), at);
                self.dispatched(&AttemptId { run, execution, attempt }, new)
            }
            &Entry::Accepted { run, execution, attempt, ref worker, number } => {
                self.accepted(&AttemptId { run, execution, attempt }, worker, number, at)
            }
            &Entry::Started { run, execution, attempt, ref container } => {
                self.started(&AttemptId { run, execution, attempt }, container, at)
            }
            &Entry::Ended { run, execution, attempt, ref end } => {
                self.ended(&AttemptId { run, execution, attempt }, end, at)
            }
            Entry::Retried { run, execution, because, not_before_ms } => {
                self.retried(*run, *execution, *because, *not_before_ms)
            }
            Entry::Settled { run, execution, outcome } => self.settled(*run, *execution, outcome, at),
            Entry::RunSettled { run, outcome } => self.run_settled(*run, *outcome, at),
            &Entry::LogClosed { run, execution, attempt, gap } => {
                self.log_closed(&AttemptId { run, execution, attempt }, gap)
            }
            Entry::SnapshotDropped { run, execution, .. } => self.snapshot_dropped(*run, *execution),
            Entry::Released { run, execution } => self.released(*run, *execution),
            Entry::FilesLost { run, execution, reason } => self.files_lost(*run, *execution, reason),
            Entry::RebuildStarted { run, execution, rebuild } => self.rebuild_started(*run, *execution, *rebuild, at),
            Entry::ClockJumped { run, by_ms } => self.run(*run).map(|run| run.clock_jumped(*by_ms, at)),
            Entry::Transferred { run, .. } => self.run(*run).map(drop),
            Entry::ImageResolved { run, name, found, row } => self.image_resolved(*run, name, found.as_ref(), *row, at),
            Entry::DatasetPinned { run, pool, dataset, version, .. } => {
                self.dataset_pinned(*run, (pool.clone(), dataset.clone()), version)
            }
            &Entry::Followed { run, execution, attempt, ref origin, ref log } => {
                let follows = Follows { origin: origin.clone(), log: log.clone(), sources: None, tried_again: false };
                self.followed(&AttemptId { run, execution, attempt }, follows, at)
            }
            &Entry::Reused { run, execution, attempt, ref shared } => {
                self.reused(&AttemptId { run, execution, attempt }, shared, at)
            }
            &Entry::Detached { run, execution, attempt } => self.detached(&AttemptId { run, execution, attempt }),
            Entry::RowsPrepared { run, execution, data } => self.rows_prepared(*run, *execution, data),
            Entry::RowOpened { run, execution, opened } => match &opened.kept {
                Some(kept) => self.row_reopened(*run, *execution, opened, kept, at),
                None => self.row_opened(*run, *execution, opened, at),
            },
            Entry::RowClosed { run, execution, row, checkpoint } => self.row_closed(*run, *execution, *row, checkpoint),
            Entry::RowsReopened { run, execution } => self.rows_reopened(*run, *execution),
        };
        checked.map_err(|why| Illegal { entry: entry.word(), of: entry.subject(), why })
    }

    pub(super) fn run(&mut self, run: RunId) -> Result<&mut Run, &'static str> {
        self.runs.get_mut(&run).ok_or("there is no such run")
    }

    /// The run, and the index of the step.
    pub(super) fn of(&mut self, run: RunId, execution: ExecutionId) -> Result<(&mut Run, usize), &'static str> {
        let run = self.run(run)?;
        let step = run.find(&execution).ok_or("the run has no such execution")?;
        Ok((run, step))
    }

    fn submitted(&mut self, id: RunId, tenant: &str, pipeline: &Pipeline, at: Millis) -> Checked {
        ensure(!self.runs.contains_key(&id), "the run was submitted before")?;
        let graph = Graph::of(pipeline)?;
        let steps: Vec<Step> = (pipeline.steps.iter().enumerate())
            .map(|(index, planned)| {
                let execution = ExecutionId::of_step(id, &planned.name);
                let step = Step::new(execution, graph.blockers[index], graph.children[index], None);
                Step { ready_at: at, ..step }
            })
            .collect();
        let mut run = Run {
            id,
            tenant: Arc::from(tenant),
            pipeline: CompactPipeline::new(tenant, pipeline, recipes::of_steps(tenant, pipeline, &graph)),
            rows: Rows::of(pipeline, &graph),
            graph,
            submitted_at: at,
            settled_at: None,
            retried_at: None,
            timed_from: at,
            retries: 0,
            outcome: None,
            cancelled: false,
            stopped_by: None,
            cleanup_cancelled: false,
            failed_first: None,
            executions: steps.iter().map(|step| step.execution).collect(),
            steps: Steps { listed: steps, of_rows: BTreeMap::new() },
            hidden: 0,
            rendered_bytes: 0,
            tally: Tally::default(),
            rebuilds_open: 0,
            logs_open: 0,
            logs_detached: 0,
            datasets: BTreeMap::new(),
            images: BTreeMap::new(),
            clock_jumps: BTreeMap::new(),
        };
        for step in (0..pipeline.steps.len()).filter(|step| pipeline.steps[*step].is_cached()) {
            run.resolve_for_key(step);
        }
        self.runs.insert(id, run);
        Ok(())
    }

    fn cancel_asked(&mut self, run: RunId, by: &CancelledBy) -> Checked {
        let run = self.run(run)?;
        ensure(run.outcome.is_none(), "the run is settled")?;
        ensure(run.is_new_cancel(by), "it was cancelled before")?;
        match by {
            CancelledBy::User => {
                run.cleanup_cancelled = run.cancelled;
                run.cancelled = true;
            }
            CancelledBy::RunTimeout => {
                ensure(run.pipeline.timeout_ms.is_some(), "the run has no timeout")?;
                run.stopped_by = Some(by.clone());
            }
            CancelledBy::NewerRun => {
                ensure(run.pipeline.group.is_some(), "the run is in no group")?;
                run.stopped_by = Some(by.clone());
            }
            CancelledBy::Sibling(step) => run.failed_first = Some(step.clone()),
        }
        Ok(())
    }

    fn step_cancel_asked(&mut self, run: RunId, execution: ExecutionId) -> Checked {
        let (run, step) = self.of(run, execution)?;
        ensure(!is_of_row(step), "a row is cancelled with its step")?;
        let step = &mut run.steps[step];
        ensure(step.rebuild_of.is_none(), "a rebuild is not a step of the pipeline")?;
        ensure(step.stage != Stage::Settled, "the step is settled")?;
        ensure(!step.cancelled, "the user cancelled it before")?;
        step.cancelled = true;
        Ok(())
    }

    fn heard(&mut self, worker: &WorkerId, incarnation: Incarnation, number: u64) -> Checked {
        let worker = self.workers.get_mut(worker).ok_or("the worker never joined")?;
        ensure(worker.incarnation == incarnation, "another incarnation is current")?;
        ensure(worker.number < number, "the event was processed before")?; // P9
        worker.number = number;
        Ok(())
    }

    fn joined(&mut self, id: &WorkerId, incarnation: Incarnation, hello: &Hello) -> Checked {
        let known = self.workers.get(id);
        // P10: a lower start number is stale. The same start number with a different nonce means that the worker's disk
        // was copied.
        ensure(known.is_none_or(|known| known.incarnation.start < incarnation.start), "a later start is known")?;
        let known = self.workers.remove(id);
        let (mut owned, live_sandboxes, mut spooled) =
            known.map_or_default(|known| (known.owned, known.live_sandboxes, known.spooled));
        // Reset the attempts' event numbers to 0, so that even the restarted worker's first heartbeat is expected to
        // list all of them.
        owned.values_mut().chain(spooled.values_mut()).for_each(|number| *number = 0);
        let worker = Worker {
            incarnation,
            hello: hello.clone(),
            number: 0,
            alive: true,
            left: false,
            owned,
            live_sandboxes,
            spooled,
        };
        self.workers.insert(id.clone(), worker);
        Ok(())
    }

    fn set_alive(&mut self, worker: &WorkerId, alive: bool, left: bool) -> Checked {
        let worker = self.workers.get_mut(worker).ok_or("the worker never joined")?;
        ensure(worker.alive != alive, "nothing changes")?;
        worker.alive = alive;
        worker.left = left;
        Ok(())
    }

    fn worker_left(&mut self, worker: &WorkerId) -> Checked {
        let worker = self.workers.get_mut(worker).ok_or("the worker never joined")?;
        ensure(worker.alive && !worker.left, "the worker is gone already")?;
        worker.left = true;
        Ok(())
    }

    fn settled(&mut self, run: RunId, execution: ExecutionId, outcome: &Outcome, at: Millis) -> Checked {
        let (run, index) = self.of(run, execution)?;
        if outcome.is_passed() && run.graph.instances.contains_key(&index) {
            ensure(run.steps[index].stage != Stage::Settled, "the step is settled")?;
            let passed = |instance: usize| run.counts_as_passed(instance);
            ensure(run.instances_of(index).all(passed), "an instance of it has not passed")?;
        } else if run.rows.head_of(index).is_some() {
            run.member_may_settle(index, outcome)?;
        } else {
            may_settle(&run.steps[index], outcome)?;
        }
        let parent = run.parent(index);
        let step = &mut run.steps[index];
        step.stage = Stage::Settled;
        step.outcome = Some(outcome.clone());
        if let Some(parent) = parent {
            run.steps[parent].children -= 1;
        }
        if let Some(of) = run.steps[index].rebuild_of {
            // P20: give the rebuilt files to the original step. Nothing else about that step changes.
            let files = run.steps[index].files.take();
            run.rebuilds_open -= 1;
            if outcome.is_passed() {
                run.steps[of].files = files;
            } else {
                run.steps[of].rebuild_failed |= !matches!(outcome, Outcome::Cancelled { .. });
            }
            run.release_ancestors(of);
            return Ok(());
        }
        if !is_of_row(index) {
            run.tally.settled += 1;
            run.tally.failed += u32::from(outcome.is_users_failure() && !run.planned(index).allow_failure);
            run.tally.infra += u32::from(outcome.is_infra());
            run.tally.cancelled += u32::from(matches!(outcome, Outcome::Cancelled { .. }));
        }
        for dependent in run.unblocked_by(index) {
            run.steps[dependent].blockers -= 1;
            run.steps[dependent].ready_at = at;
        }
        run.release_ancestors(index);
        Ok(())
    }

    fn run_settled(&mut self, run: RunId, outcome: RunOutcome, at: Millis) -> Checked {
        let run = self.run(run)?;
        ensure(run.outcome.is_none(), "the run is settled")?;
        ensure(run.all_settled(), "a step is not settled")?;
        ensure(run.verdict() == outcome, "its steps ended otherwise")?;
        run.outcome = Some(outcome);
        run.settled_at = Some(at);
        Ok(())
    }

    fn log_closed(&mut self, claim: &AttemptId, gap: LogGap) -> Checked {
        let (run, index) = self.of(claim.run, claim.execution)?;
        let number = (claim.attempt.0 as usize).wrapping_sub(1);
        let closing = run.steps[index].attempts.get_mut(number).ok_or("there is no such attempt")?;
        ensure(closing.has_log(), "no worker wrote to this log")?;
        ensure(closing.end.is_some(), "the attempt has not ended")?;
        ensure(closing.log.is_none(), "the log is closed")?;
        closing.log = Some(gap);
        run.logs_open -= 1;
        run.logs_detached -= u32::from(closing.detached);
        let Some(owner) = closing.owner.clone() else { return Ok(()) };
        let worker = self.workers.get_mut(&owner).expect("an owner has joined");
        worker.spooled.remove(&AttemptKey { run: claim.run, step: index, attempt: claim.attempt });
        Ok(())
    }
}

/// Checks that a step's final outcome is consistent with its last attempt.
fn may_settle(step: &Step, outcome: &Outcome) -> Checked {
    match step.stage {
        Stage::Settled => Err("the step is settled"),          // promise 1
        Stage::Attempting => Err("its attempt has not ended"), // P11
        Stage::Ended => {
            let last = step.attempts.last().and_then(AttemptState::outcome);
            let cancelled = matches!(outcome, Outcome::Cancelled { .. });
            let passed = last.as_ref().is_some_and(Outcome::is_passed);
            // Promise 2: a step passes if and only if the worker that owns its attempt reported a pass.
            ensure(outcome.is_passed() == passed, "its attempt ended otherwise")?;
            // Promise 5: allow the step's outcome to differ from its last attempt's if it is `poison` (too many workers
            // were lost while running the step). That outcome describes several attempts, not only the last.
            let poison = outcome.cause() == Some(InfraCause::Poison)
                && step.charged.lost > 0
                && last.as_ref().is_some_and(Outcome::is_infra);
            ensure(cancelled || poison || last.as_ref() == Some(outcome), "its attempt ended otherwise")
        }
        Stage::Waiting { .. } => {
            let never_begun = matches!(outcome, Outcome::Cancelled { .. } | Outcome::Skipped { .. });
            ensure(never_begun, "no attempt ended that way")
        }
    }
}
