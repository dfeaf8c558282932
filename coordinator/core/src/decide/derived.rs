//! Updates the data that is derived from journal entries: timers, queues, waiting steps, fair shares, and the steps
//! that need a decision.

use std::sync::Arc;

use longshore_protocol::event::{AttemptId, AttemptResult};
use longshore_protocol::{Attempt, ExecutionId, RunId, SnapshotId, WorkerId};

use super::fill_queues::{group_member, run_group};
use super::images::forget_questions;
use super::{Core, Decision};
use crate::journal::{End, Entry, JobQueue, JournaledBase, Millis};
use crate::state::{AttemptKey, Run, Stage, is_of_row, member_of};

/// When a `for_each` step finishes, at most this many other `for_each` steps are woken to load more rows. A few are
/// enough, because each can load as many rows as the run allows. Waking all of them would be slow, since a matrix can
/// have thousands.
const HEADS_WOKEN: usize = 8;

/// Which user-visible views a journal entry has changed.
pub(super) enum Shown {
    Nothing,
    Run(RunId),
    /// One step, identified by its index in the run.
    Step(RunId, usize),
    Steps(RunId, Vec<usize>),
    RunAndSteps(RunId, Vec<usize>),
}

impl Shown {
    pub(super) fn note(self, out: &mut Decision) {
        match self {
            Self::Nothing => {}
            Self::Run(run) => {
                out.runs.insert(run);
            }
            Self::Step(run, step) => {
                out.touched.insert((run, step));
            }
            Self::Steps(run, steps) => out.touched.extend(steps.into_iter().map(|step| (run, step))),
            Self::RunAndSteps(run, steps) => {
                out.runs.insert(run);
                out.touched.extend(steps.into_iter().map(|step| (run, step)));
            }
        }
    }
}

impl Core {
    /// Updates timers, queues and other derived data after a journal entry was applied, either live or during replay.
    /// All consequences of an entry are handled here.
    pub(super) fn update_derived(&mut self, entry: &Entry, at: Millis) -> Shown {
        match entry {
            Entry::Submitted { run, .. } => self.submitted(*run),
            Entry::RetryAsked { run, steps, .. } => self.retry_asked(*run, steps),
            Entry::CancelAsked { run, .. } => self.cancel_asked(*run),
            Entry::ClockJumped { run, by_ms } => self.clock_jumped(*run, *by_ms),
            Entry::StepCancelAsked { run, execution } => self.step_changed(*run, execution),
            Entry::ApprovalAsked { run, execution } => {
                self.shown_with_run(*run, vec![self.state.runs[run].index(execution)])
            }
            Entry::Approved { run, execution, .. } => self.may_run(*run, vec![self.state.runs[run].index(execution)]),
            Entry::EventsProcessed { worker, .. } => self.events_processed(worker),
            Entry::Joined { worker, .. } => {
                self.fleet.joined(worker);
                self.worker_returned(worker)
            }
            Entry::WorkerReturned { worker } => {
                self.fleet.heard_now(worker);
                self.worker_returned(worker)
            }
            Entry::LeaseEnded { worker, .. } => {
                self.update_slots(worker);
                Shown::Nothing
            }
            Entry::Evaluated { run, execution, .. } => self.evaluated(*run, execution),
            Entry::Dispatched { run, execution, attempt, queue, .. } => {
                self.dispatched(self.key(*run, execution, *attempt), queue, at)
            }
            Entry::Accepted { run, execution, attempt, worker, .. } => {
                self.accepted(self.key(*run, execution, *attempt), worker, at)
            }
            Entry::Ended { run, execution, attempt, end } => self.ended(self.key(*run, execution, *attempt), end, at),
            Entry::Retried { run, execution, not_before_ms, .. } => self.retried(*run, execution, *not_before_ms),
            Entry::Settled { run, execution, outcome } => self.settled(*run, execution, outcome.is_passed()),
            Entry::RunSettled { run, .. } => self.run_settled(*run),
            Entry::LogClosed { run, execution, attempt, .. } => self.log_closed(self.key(*run, execution, *attempt)),
            Entry::RebuildStarted { run, rebuild, .. } => self.step_changed(*run, rebuild),
            Entry::Started { run, execution, attempt, .. } => self.started(self.key(*run, execution, *attempt), at),
            Entry::FilesLost { run, execution, .. } => self.shown(*run, self.state.runs[run].index(execution)),
            Entry::ImageResolved { run, found, row, .. } => {
                if let Some(found) = found {
                    let row = row.map(|row| self.state.runs[run].index(&row));
                    self.fleet.transfers.add_user(SnapshotId::of_image(found.image), *run, row);
                }
                Shown::Nothing
            }
            Entry::DatasetPinned { run, .. } => {
                self.dataset_users.entry(*run).or_default();
                Shown::Nothing
            }
            Entry::Followed { run, execution, attempt, log, .. } => {
                self.followed(self.key(*run, execution, *attempt), log)
            }
            Entry::Reused { run, execution, attempt, .. } => {
                self.stop_following(self.key(*run, execution, *attempt));
                self.step_changed(*run, execution)
            }
            Entry::Detached { run, execution, attempt } => {
                self.shares.ended(*run, self.key(*run, execution, *attempt).step, at);
                self.step_changed(*run, execution)
            }
            Entry::Transferred { worker, transfer, .. } => {
                self.note_copy(worker, transfer);
                Shown::Nothing
            }
            Entry::RowsPrepared { run, execution, .. } | Entry::RowsReopened { run, execution } => {
                self.rows_changed(*run, execution, None)
            }
            Entry::RowOpened { run, execution, opened } => {
                self.rows_changed(*run, execution, Some(&opened.steps[0].execution))
            }
            Entry::RowClosed { run, execution, row, .. } => self.rows_changed(*run, execution, Some(row)),
            Entry::SnapshotDropped { .. } | Entry::Released { .. } | Entry::WorkerLeft { .. } => Shown::Nothing,
        }
    }

    fn key(&self, run: RunId, execution: &ExecutionId, attempt: Attempt) -> AttemptKey {
        AttemptKey { run, step: self.state.runs[&run].index(execution), attempt }
    }

    /// The view that changes when a step changes. A rebuild is shown with the step whose files it restores.
    fn shown(&self, run: RunId, step: usize) -> Shown {
        Shown::Step(run, self.state.runs[&run].original(step))
    }

    fn submitted(&mut self, run: RunId) -> Shown {
        let steps = (0..self.state.runs[&run].steps.listed.len()).collect();
        self.opened(run, steps)
    }

    fn retry_asked(&mut self, run: RunId, steps: &[ExecutionId]) -> Shown {
        let state = &self.state.runs[&run];
        let steps = steps.iter().map(|step| state.index(step)).collect();
        if !state.datasets.is_empty() {
            self.dataset_users.entry(run).or_default();
        }
        for step in state.users_steps().collect::<Vec<_>>() {
            self.use_files(run, step);
        }
        self.use_images(run);
        self.opened(run, steps)
    }

    fn clock_jumped(&mut self, id: RunId, by_ms: i64) -> Shown {
        self.move_timers(id, by_ms);
        if by_ms > 0 {
            return Shown::Nothing;
        }
        let run = &self.state.runs[&id];
        Shown::Steps(id, run.steps.iter().map(|(step, _)| run.original(step)).collect())
    }

    fn opened(&mut self, id: RunId, steps: Vec<usize>) -> Shown {
        self.use_kept_files(id);
        let run = &self.state.runs[&id];
        self.deadlines.extend(run.deadline().map(|at| (at, id)));
        if let Some(name) = run_group(run) {
            self.run_groups.join(name, id);
        }
        self.may_run(id, steps)
    }

    fn evaluated(&mut self, id: RunId, execution: &ExecutionId) -> Shown {
        let run = &self.state.runs[&id];
        let step = run.index(execution);
        let steps = run.instances_of(step).chain([step]).collect();
        self.may_run(id, steps)
    }

    /// Starts scheduling these steps. Each can run once its dependencies have passed.
    fn may_run(&mut self, id: RunId, steps: Vec<usize>) -> Shown {
        for &step in &steps {
            self.start_queue_timeout(id, step);
            if self.state.step(id, step).blockers == 0 {
                self.changed.insert((id, step));
            }
        }
        self.shown_with_run(id, steps)
    }

    /// Returns the views to refresh when these steps change: the steps' own views and the run's summary. The summary is
    /// left out if a step belongs to a data set row, because the summary does not count rows.
    fn shown_with_run(&self, id: RunId, steps: Vec<usize>) -> Shown {
        let run = &self.state.runs[&id];
        let members = |step: &usize| run.rows.sets.get(step).into_iter().flat_map(|set| set.members.clone());
        if steps.iter().any(|step| is_of_row(*step)) {
            Shown::Steps(id, steps)
        } else {
            Shown::RunAndSteps(id, steps.iter().flat_map(members).chain(steps.iter().copied()).collect())
        }
    }

    /// Updates the derived data after the rows of the `for_each` step `head` have changed. If a row was loaded or has
    /// finished, `row` identifies that row's first step.
    fn rows_changed(&mut self, id: RunId, head: &ExecutionId, row: Option<&ExecutionId>) -> Shown {
        let run = &self.state.runs[&id];
        let head = run.index(head);
        let first = row.and_then(|row| run.find(row));
        let of_row = first.into_iter().flat_map(|first| run.steps_of_row(first));
        let shown = run.rows.sets[&head].members.iter().copied().chain(of_row).collect();
        self.changed.insert((id, head));
        if let Some(first) = first.filter(|first| run.rows.row_of(*first).is_some_and(|row| !row.is_closed)) {
            // Check all of the row's steps, not only the first, because the user may already have cancelled a later
            // step for all rows.
            for step in run.steps_of_row(first).collect::<Vec<_>>() {
                self.changed.insert((id, step));
                if self.state.runs[&id].is_kept(step) {
                    self.use_files(id, step);
                } else {
                    self.start_queue_timeout(id, step);
                }
            }
        }
        Shown::Steps(id, shown)
    }

    fn cancel_asked(&mut self, run: RunId) -> Shown {
        self.look_at_unsettled(run);
        Shown::Run(run)
    }

    pub(super) fn look_at_unsettled(&mut self, run: RunId) {
        self.changed.extend(self.state.runs[&run].unsettled().map(|step| (run, step)));
    }

    fn step_changed(&mut self, run: RunId, execution: &ExecutionId) -> Shown {
        let step = self.state.runs[&run].index(execution);
        self.changed.insert((run, step));
        self.shown(run, step)
    }

    fn events_processed(&mut self, worker: &WorkerId) -> Shown {
        let status = self.fleet.status(worker);
        status.sync_asked = None;
        status.behind_since = None;
        Shown::Nothing
    }

    /// Called when a lost worker returns. The worker may have files that steps are waiting for, or be able to rebuild
    /// them.
    fn worker_returned(&mut self, worker: &WorkerId) -> Shown {
        self.update_slots(worker);
        self.changed.append(&mut self.stranded);
        Shown::Nothing
    }

    fn dispatched(&mut self, key: AttemptKey, queue: &JobQueue, at: Millis) -> Shown {
        self.fleet.queues.put(queue.clone(), key, self.fleet.tick);
        if let JobQueue::Worker(worker) = queue {
            self.add_load(key, worker);
        }
        let run = &self.state.runs[&key.run];
        let pool = run.planned(key.step).spec.pool.clone();
        let tenant = Arc::clone(&run.tenant);
        let weight = self.config.weight(&tenant);
        let in_group = group_member(run, key.run, key.step);
        self.shares.dispatched(key, queue, &pool, &tenant, weight, at);
        self.leave_lane(key.run, key.step);
        if let Some((name, group_member)) = in_group {
            self.groups.hold(name, &group_member);
        }
        self.queue_changed(queue);
        self.lead_equal_steps(key);
        self.shown(key.run, key.step)
    }

    /// P26: lets waiting steps with the same cache key reuse this attempt's result instead of running.
    fn lead_equal_steps(&mut self, key: AttemptKey) {
        self.equal.stop_waiting(key.run, key.step);
        let run = &self.state.runs[&key.run];
        let Some(cache_key) = run.cache_key(key.step).filter(|_| run.steps[key.step].rebuild_of.is_none()) else {
            return;
        };
        for (run, step) in self.equal.runs(cache_key, key) {
            self.leave_lane(run, step);
            self.changed.insert((run, step));
        }
    }

    fn followed(&mut self, key: AttemptKey, leader: &AttemptId) -> Shown {
        self.stop_waiting(key.run, key.step);
        self.equal.follow(leader, key);
        self.shown(key.run, key.step)
    }

    fn stop_following(&mut self, key: AttemptKey) {
        if let Some(follows) = &self.state.attempt(key).follows {
            self.equal.unfollow(&follows.log, key);
        }
    }

    fn stop_waiting(&mut self, id: RunId, step: usize) {
        self.leave_lane(id, step);
        self.leave_group(id, step);
        self.equal.stop_waiting(id, step);
        self.sources_checks.remove(&(id, step));
        self.deferrals.remove(&(id, step));
    }

    /// Called when an attempt's cache record is made, or will not be. The equal steps that have missed the cache look
    /// again, because their miss may be outdated (P25).
    fn stop_leading(&mut self, key: AttemptKey) {
        for (run, step) in self.equal.close(key) {
            self.equal.stop_waiting(run, step);
            self.leave_lane(run, step);
            self.changed.insert((run, step));
        }
    }

    /// P25: looks up a parent step in the cache again after its last child has finished. No step needs the parent's
    /// files any more, so a cached result can now be used even if its snapshot is gone.
    fn look_up_parent_again(&mut self, id: RunId, child: usize) {
        let run = &self.state.runs[&id];
        let Some(parent) = run.parent(child).filter(|parent| run.steps[*parent].children == 0) else { return };
        if run.cache_key(parent).is_some_and(|key| self.equal.has_missed(&key, id, parent)) {
            self.stop_waiting(id, parent);
            self.changed.insert((id, parent));
        }
    }

    fn log_closed(&mut self, key: AttemptKey) -> Shown {
        self.fleet.logs.close(key);
        self.stop_leading(key);
        self.changed.extend(is_of_row(key.step).then_some((key.run, key.step)));
        let run = &self.state.runs[&key.run];
        if run.is_detached() {
            Shown::RunAndSteps(key.run, vec![run.original(key.step)])
        } else {
            self.shown(key.run, key.step)
        }
    }

    fn accepted(&mut self, key: AttemptKey, worker: &WorkerId, at: Millis) -> Shown {
        self.fleet.queues.claimed(key, self.fleet.tick);
        self.fleet.logs.open(key, self.fleet.tick);
        self.add_load(key, worker);
        self.shares.accepted(key.run, key.step, at);
        if is_of_row(key.step) {
            // Check whether more data set rows can be loaded, because the pool might have gained workers since the last
            // check.
            self.changed.insert((key.run, member_of(self.state.runs[&key.run].rows.row_index(key.step))));
        }
        self.outdated_slots.insert(worker.clone());
        if let Some(queue) = self.state.attempt(key).queue.clone() {
            self.queue_changed(&queue);
        }
        self.shown(key.run, key.step)
    }

    fn started(&mut self, key: AttemptKey, at: Millis) -> Shown {
        if let Some(owner) = self.is_live_sandbox(key).then(|| self.state.attempt(key).owner.clone()).flatten() {
            // P34: a started sandbox holds no slot, so its tenant is no longer charged slot-time.
            self.shares.ended(key.run, key.step, at);
            self.outdated_slots.insert(owner);
        }
        self.shown(key.run, key.step)
    }

    fn ended(&mut self, key: AttemptKey, end: &End, at: Millis) -> Shown {
        self.fleet.queues.remove(key);
        self.loads.remove(key);
        if let End::Finished(AttemptResult { image, .. }) = end {
            self.fleet.logs.expect_rest(key, self.fleet.tick + u64::from(self.config.resend_ticks));
            if let (Some(JournaledBase::Image { reference }), Some(image)) = (&self.state.attempt(key).base, image) {
                self.fleet.learn_image(reference, *image);
            }
        }
        self.shares.ended(key.run, key.step, at);
        let run = &self.state.runs[&key.run];
        self.ready.refunded(&run.planned(key.step).spec.pool, &run.tenant, key.run);
        self.stop_waiting(key.run, key.step);
        self.stop_following(key);
        let result = self.state.attempt(key).result();
        let makes_record = result.is_some_and(|result| result.outcome.is_passed() || self.is_final_failure_of_row(key));
        if !makes_record {
            self.stop_leading(key);
        }
        let attempt = self.state.attempt(key);
        if let (Some(accepted), Some(demand)) = (attempt.accepted_at, self.demand_key(key.run, key.step)) {
            self.demands.sibling_ended(demand, at.saturating_sub(accepted), at);
        }
        let queue = attempt.queue.clone();
        let owner = attempt.owner.clone();
        if let Some(queue) = queue {
            self.queue_changed(&queue);
        }
        if let Some(owner) = owner {
            self.outdated_slots.insert(owner);
            self.row_ended_at.extend(is_of_row(key.step).then_some((key.run, at)));
        }
        self.changed.insert((key.run, key.step));
        self.shown(key.run, key.step)
    }

    fn retried(&mut self, run: RunId, execution: &ExecutionId, not_before: Millis) -> Shown {
        let step = self.state.runs[&run].index(execution);
        self.start_queue_timeout(run, step);
        self.timers.insert((not_before, run, step));
        self.step_changed(run, execution)
    }

    fn run_settled(&mut self, run: RunId) -> Shown {
        self.shares.forget(run);
        self.row_ended_at.remove(&run);
        self.fleet.transfers.forget(run);
        self.dataset_users.remove(&run);
        forget_questions(&mut self.resolving, run);
        forget_questions(&mut self.to_resolve_again, run);
        if let Some(at) = self.state.runs[&run].deadline() {
            self.deadlines.remove(&(at, run));
        }
        if let Some(next) = run_group(&self.state.runs[&run]).and_then(|name| self.run_groups.leave(&name, run)) {
            self.look_at_unsettled(next);
        }
        Shown::Run(run)
    }

    fn settled(&mut self, id: RunId, execution: &ExecutionId, passed: bool) -> Shown {
        let step = self.state.runs[&id].index(execution);
        self.stop_waiting(id, step);
        self.end_queue_timeout(id, step);
        self.use_files(id, self.state.runs[&id].original(step));
        self.look_up_parent_again(id, step);
        self.changed.extend(is_of_row(step).then_some((id, step)));
        let run = &self.state.runs[&id];
        if run.rows.sets.contains_key(&step) && run.rows.open() > 0 {
            // Wake other `for_each` steps. A run can have only a limited number of rows in progress, and this step no
            // longer uses any of that allowance.
            self.changed.extend(
                run.rows.sets.iter().filter(|(_, set)| set.open > 0).take(HEADS_WOKEN).map(|(head, _)| (id, *head)),
            );
        }
        self.changed.extend(unneeded_rebuild(run, step).map(|step| (id, step)));
        let unblocked = if let Some(of) = run.steps[step].rebuild_of {
            // P20: wake the steps that were waiting for this rebuild. Either the files are back, or they cannot be
            // rebuilt.
            self.changed.extend(waiting_for_files(run, of).map(|step| (id, step)));
            if passed { run.unblocked_by(of) } else { Vec::new() }
        } else {
            let unblocked = run.unblocked_by(step);
            let ready = unblocked.iter().filter(|step| run.steps[**step].blockers == 0);
            self.changed.extend(ready.map(|step| (id, *step)));
            unblocked
        };
        for dependent in unblocked {
            self.start_queue_timeout(id, dependent);
        }
        self.shown_with_run(id, vec![self.state.runs[&id].original(step)])
    }
}

/// The steps that are ready to run as soon as the files of `step` are available.
fn waiting_for_files(run: &Run, step: usize) -> impl Iterator<Item = usize> {
    let of_rows = run.steps.of_rows.keys().copied().filter(move |it| run.control_parent(*it) == Some(step));
    run.children_of(step).chain(of_rows).filter(|child| {
        let child = &run.steps[*child];
        child.blockers == 0 && matches!(child.stage, Stage::Waiting { .. })
    })
}

/// Returns the rebuild of the parent's lost files if it has become unnecessary: `step` has finished, and no other step
/// is waiting for those files.
fn unneeded_rebuild(run: &Run, step: usize) -> Option<usize> {
    let parent = run.parent(step)?;
    if run.steps[parent].children > 0 { None } else { run.open_rebuild(parent) }
}
