//! The timeouts that the coordinator enforces: the run's timeout, and the `queue_timeout` of a step that is waiting for
//! a worker. The worker enforces a command's timeout.
//!
//! Both deadlines follow from the journal: a run's time counts from its submission or last retry, a step's from when it
//! was ready. A data set row becomes ready long before it can run, so its time counts from when a worker last ran any
//! row of the same run. A jump of the clock, in either direction, does not count.

use longshore_pipeline::duration_text;
use longshore_protocol::RunId;
use longshore_protocol::outcome::CancelledBy;

use super::{Core, Decision, group_member};
use crate::journal::{End, Entry, Millis};
use crate::state::{AttemptKey, Run, Stage, Step, is_of_row};
use crate::view::WaitsFor;

impl Run {
    /// Returns the timestamp `duration_ms` after `start`, extended by any forward jumps of the clock in between.
    fn time_after(&self, start: Millis, duration_ms: u64) -> Millis {
        let skipped: u64 = self.clock_jumps.range(start + 1..).map(|(_, by_ms)| by_ms).sum();
        start + duration_ms + skipped
    }

    /// When the run exceeds its timeout.
    pub(super) fn deadline(&self) -> Option<Millis> {
        Some(self.time_after(self.timed_from, self.pipeline.timeout_ms?))
    }

    /// When a ready step exceeds its `queue_timeout`.
    fn queue_deadline(&self, index: usize) -> Option<Millis> {
        let step = &self.steps[index];
        if step.blockers > 0 || step.rebuild_of.is_some() || self.lacks_approval(index) {
            return None;
        }
        // The step has no queue deadline while its parent's files are being rebuilt.
        let parent = self.parent(index);
        if parent.is_some_and(|parent| self.open_rebuild(parent).is_some()) {
            return None;
        }
        let rebuilt =
            parent.and_then(|parent| self.steps[*self.steps[parent].rebuilds.last()?].attempts.last()?.ended_at);
        Some(self.time_after(step.ready_at.max(rebuilt.unwrap_or(0)), self.planned(index).queue_timeout_ms?))
    }
}

impl Core {
    /// Journals a jump of the clock, so that a later leader knows about the jump too. A forward jump matters only to
    /// the open runs that have a timeout. A backward jump would also prolong every backoff.
    pub(super) fn on_clock_jump(&mut self, by_ms: i64, now: Millis, out: &mut Decision) {
        let has_timeout = |run: &Run| {
            run.pipeline.timeout_ms.is_some() || run.pipeline.steps.iter().any(|step| step.queue_timeout_ms.is_some())
        };
        let affected = self.state.runs.values().filter(|run| run.outcome.is_none() && (by_ms < 0 || has_timeout(run)));
        for id in affected.map(|run| run.id).collect::<Vec<_>>() {
            if by_ms < 0 {
                self.leave_waiting_lines(id);
            }
            self.append(Entry::ClockJumped { run: id, by_ms }, now, out);
        }
    }

    /// Lets the waiting steps of a run line up again, because their lines are sorted by the time at which they were
    /// ready.
    fn leave_waiting_lines(&mut self, id: RunId) {
        let steps = self.state.runs[&id].steps.iter();
        let waiting = steps.filter(|(_, step)| matches!(step.stage, Stage::Waiting { .. })).map(|(index, _)| index);
        for step in waiting.collect::<Vec<_>>() {
            self.leave_lane(id, step);
            self.leave_group(id, step);
            self.deferrals.remove(&(id, step));
            self.changed.insert((id, step));
        }
    }

    /// Resets a run's timers after the clock has jumped. The steps' old timers can stay, because a step's deadline and
    /// backoff are checked again when a timer fires.
    pub(super) fn move_timers(&mut self, id: RunId, by_ms: i64) {
        let run = &self.state.runs[&id];
        if let Some(at) = run.deadline()
            && self.deadlines.remove(&(at.saturating_add_signed(-by_ms), id))
        {
            self.deadlines.insert((at, id));
        }
        self.timers.extend(run.unsettled().filter_map(|step| Some((run.queue_deadline(step)?, id, step))));
        if by_ms < 0 {
            self.row_ended_at.entry(id).and_modify(|at| *at = at.saturating_add_signed(by_ms));
            for (index, step) in run.steps.iter() {
                if let Stage::Waiting { not_before: at @ 1.. } = step.stage {
                    self.timers.insert((at, id, index));
                }
            }
        }
    }

    /// Starts the timer for a step's `queue_timeout`, if the step is ready and has such a timeout.
    pub(super) fn start_queue_timeout(&mut self, id: RunId, step: usize) {
        self.timers.extend(self.state.runs[&id].queue_deadline(step).map(|at| (at, id, step)));
    }

    /// Removes the timer of a settled step, so that a million rows do not leave a million timers.
    pub(super) fn end_queue_timeout(&mut self, id: RunId, step: usize) {
        if let Some(at) = self.state.runs[&id].queue_deadline(step) {
            self.timers.remove(&(at, id, step));
        }
    }

    /// The queue deadline of a data set row, counted from when a worker last ran any row of the same run. So a row does
    /// not time out while the rows ahead of it are making progress.
    fn deadline_behind_rows(&self, run: &Run, index: usize, now: Millis) -> Option<Millis> {
        let is_claimed = |step: &Step| step.attempts.last().is_some_and(|it| it.owner.is_some() && it.end.is_none());
        let last = if run.steps.of_rows.values().any(is_claimed) { now } else { *self.row_ended_at.get(&run.id)? };
        Some(run.time_after(last, run.planned(index).queue_timeout_ms?))
    }

    /// A step's queue deadline, extended because a worker was pulling its images. Time spent waiting for a registry's
    /// rate limit does not extend the deadline.
    fn deadline_after_pulls(&self, run: &Run, index: usize, now: Millis) -> Option<Millis> {
        let is_pulling = self.awaited_image(run.id, index).is_some() && self.awaited_registry(run, index).is_none();
        let resolved = run.pulled_images(index).filter_map(|name| Some(run.image_named(index, &name)?.resolved_at));
        let last = if is_pulling || self.is_spreading(run, index) { now } else { resolved.max()? };
        Some(run.time_after(last, run.planned(index).queue_timeout_ms?))
    }

    pub(super) fn cancel_late_runs(&mut self, now: Millis, out: &mut Decision) {
        while let Some(&(at, run)) = self.deadlines.first()
            && at <= now
        {
            self.deadlines.pop_first();
            self.cancel(run, &CancelledBy::RunTimeout, now, out);
        }
    }

    /// Ends a step if no worker has accepted it within its `queue_timeout`. Returns whether the step was ended.
    pub(super) fn expire(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) -> bool {
        let run = &self.state.runs[&id];
        let step = &run.steps[index];
        if run.queue_deadline(index).is_none_or(|at| now < at) {
            return false;
        }
        let key = AttemptKey { run: id, step: index, attempt: step.last() };
        let unclaimed = || self.state.attempt(self.leader_of(key).unwrap_or(key)).owner.is_none();
        let is_waiting = matches!(step.stage, Stage::Waiting { .. });
        if !is_waiting && (step.stage != Stage::Attempting || !unclaimed()) {
            return false;
        }
        let later = is_of_row(index).then(|| self.deadline_behind_rows(run, index, now)).flatten();
        if let Some(at) = later.max(self.deadline_after_pulls(run, index, now)).filter(|at| now < *at) {
            self.timers.insert((at, id, index));
            return false;
        }
        let execution = step.execution;
        let attempt = step.last().next();
        let end = End::Expired { reason: self.why_expired(id, index) };
        if is_waiting {
            self.append(Entry::Ended { run: id, execution, attempt, end }, now, out);
        } else {
            self.end_attempt(key, end, now, out);
        }
        true
    }

    /// Explains to the user why a step exceeded its `queue_timeout`, with a hint.
    fn why_expired(&self, id: RunId, index: usize) -> String {
        let run = &self.state.runs[&id];
        let planned = run.planned(index);
        let pool = &planned.spec.pool;
        let slots = self.slots.of_pool(pool);
        let lacking = self.lacking(run, index).unwrap_or_default();
        let registry = self.awaited_registry(run, index).map(|(registry, _)| registry);
        let (because, hint) = match group_member(run, id, index) {
            _ if registry.is_some() => (
                format!("the registry {} was limiting the rate of pulls", registry.unwrap_or_default()),
                "log the workers in to it, use a mirror, or raise the timeout",
            ),
            _ if self.run_before(id).is_some() => {
                ("an older run of its concurrency group had not ended".to_owned(), "raise the timeout")
            }
            Some((name, _)) if !self.groups.holds(&name, id, index) => {
                (format!("concurrency group {} was full", name.1), "raise the group's `max` or the timeout")
            }
            _ if slots.workers == 0 => {
                (format!("pool {pool} has no live worker"), "start one with `--pool`, or name another pool")
            }
            _ if !lacking.is_empty() => (
                format!("the workers of pool {pool} are too old for this pipeline, which has {lacking}"),
                "upgrade one of them",
            ),
            _ if self.too_few_gpus(run, index).is_some() => {
                (format!("no worker of pool {pool} has enough GPUs"), "start one with `--gpus`, or name another pool")
            }
            _ if matches!(self.waits_for(id, index), Some(WaitsFor::Room { .. })) => {
                (format!("no worker had {} free", run.size(index)), "add workers, or raise the timeout")
            }
            _ => (
                format!("all {} slots of pool {pool} were busy or its workers take no steps", slots.slots),
                "add workers, or raise the step's priority or the timeout",
            ),
        };
        let waited = duration_text(planned.queue_timeout_ms.unwrap_or_default());
        format!("no worker claimed it within its queue_timeout of {waited}: {because}; {hint}")
    }
}
