//! Cancels runs, steps and attempts (P13).

use longshore_protocol::control::Control;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{ExecutionId, RunId};

use super::fill_queues::run_group;
use super::{Core, Decision};
use crate::journal::{End, Entry, Millis};
use crate::state::{AttemptKey, Stage, is_of_row};

impl Core {
    pub(super) fn cancel(&mut self, id: RunId, by: &CancelledBy, now: Millis, out: &mut Decision) {
        let Some(run) = self.state.runs.get(&id) else { return };
        if run.outcome.is_none() && run.is_new_cancel(by) {
            self.append(Entry::CancelAsked { run: id, by: by.clone() }, now, out);
        }
    }

    /// Cancels some steps of a run. Steps that wait for a cancelled one are skipped, as after a failure. The rest of
    /// the run goes on.
    pub(super) fn cancel_steps(&mut self, id: RunId, steps: &[ExecutionId], now: Millis, out: &mut Decision) {
        let Some(run) = self.state.runs.get(&id) else { return };
        let named = steps.iter().filter_map(|execution| run.find(execution)).filter(|step| !is_of_row(*step));
        for index in named.flat_map(|step| run.instances_of(step).chain([step])).collect::<Vec<_>>() {
            let run = &self.state.runs[&id];
            let step = &run.steps[index];
            let open = step.rebuild_of.is_none() && step.stage != Stage::Settled;
            if open && run.cancelled_by(index) != Some(CancelledBy::User) {
                self.append(Entry::StepCancelAsked { run: id, execution: step.execution }, now, out);
            }
        }
        // Cancelling a `for_each` step also cancels its rows that are in progress.
        if self.state.runs[&id].rows.open() > 0 {
            self.look_at_unsettled(id);
        }
    }

    /// Cancels the older runs of the same kind in a new run's concurrency group, if the new run asks for that.
    pub(super) fn cancel_older_runs(&mut self, id: RunId, now: Millis, out: &mut Decision) {
        let run = &self.state.runs[&id];
        let cancels = run.pipeline.group.as_ref().is_some_and(|group| group.cancel);
        let Some(name) = run_group(run).filter(|_| cancels) else { return };
        let kind_of = |run: &RunId| self.state.runs.get(run)?.pipeline.group.as_ref()?.kind.as_ref();
        // Earlier releases did not record a run's kind. Treat such a run as having the same kind as the new run.
        let is_alike = |other: &RunId| kind_of(other).is_none() || kind_of(other) == kind_of(&id);
        for older in self.run_groups.runs(&name).filter(|other| *other != id && is_alike(other)).collect::<Vec<_>>() {
            self.cancel(older, &CancelledBy::NewerRun, now, out);
        }
    }

    pub(super) fn cancel_message(&self, key: AttemptKey, by: CancelledBy) -> Control {
        Control::Cancel { claim: self.state.attempt_id(key), by, at_once: self.state.runs[&key.run].cleanup_cancelled }
    }

    /// Cancels an attempt (P11). An unclaimed job is withdrawn at once. A claimed attempt ends when its worker reports
    /// the end, or when the worker's lease expires.
    pub(super) fn cancel_attempt(&mut self, key: AttemptKey, by: CancelledBy, now: Millis, out: &mut Decision) {
        if self.state.attempt(key).owner.is_some() && self.is_followed(key) {
            // P26: other steps are waiting to reuse this attempt's result, so the attempt keeps running.
            let execution = self.state.step(key.run, key.step).execution;
            return self.append(Entry::Detached { run: key.run, execution, attempt: key.attempt }, now, out);
        }
        match self.state.attempt(key).owner.clone() {
            Some(owner) => self.tell(&owner, self.cancel_message(key, by), out),
            None => self.end_attempt(key, End::Withdrawn, now, out),
        }
    }
}
