//! Decides the next action for each step whose state has changed, and repeats until no changed step is left.

use longshore_protocol::RunId;
use longshore_protocol::outcome::Outcome;

use super::{Core, Decision, split};
use crate::journal::Millis;
use crate::state::{AttemptKey, Stage};

impl Core {
    /// Keeps making decisions about changed steps until none needs a decision.
    pub(super) fn decide_rest(&mut self, now: Millis, out: &mut Decision) {
        let mut decided = Vec::new();
        loop {
            while let Some((run, step)) = self.changed.pop_first() {
                self.decide_step(run, step, now, out);
                decided.push((run, step));
            }
            if !self.fill_queues(now, out) && self.changed.is_empty() && !self.spread(now, out) {
                break;
            }
        }
        decided.retain(|step| !out.touched.contains(step));
        for &(run, step) in out.touched.iter().chain(&decided) {
            self.note_wait(run, step, now);
        }
    }

    fn decide_step(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let Some(run) = self.state.runs.get(&id) else { return };
        let Some(step) = run.steps.get(index) else { return };
        if step.stage == Stage::Settled {
            return self.close_row(id, index, now, out);
        }
        if run.rows.head_of(index).is_some() {
            return self.decide_member(id, index, now, out);
        }
        if run.graph.instances.contains_key(&index) {
            // A step with a computed matrix ends only after all its instances have ended, even if the run is cancelled.
            if step.blockers == 0 {
                self.settle_placeholder(id, index, now, out);
            }
            return;
        }
        let cancelled_by = run.cancelled_by(index);
        if cancelled_by.is_none() && self.expire(id, index, now, out) {
            return;
        }
        let step = self.state.step(id, index);
        match (step.stage, cancelled_by) {
            (Stage::Settled, _) | (Stage::Attempting, None) => {}
            (Stage::Attempting, Some(by)) => {
                self.cancel_attempt(AttemptKey { run: id, step: index, attempt: step.last() }, by, now, out);
            }
            (Stage::Ended, cancelled_by) => self.retry_or_settle(id, index, cancelled_by, now, out),
            (Stage::Waiting { .. }, Some(by)) => self.settle(id, index, Outcome::Cancelled { by }, now, out),
            (Stage::Waiting { not_before }, None) => {
                if step.blockers > 0 || now < not_before || self.run_before(id).is_some() {
                    return;
                }
                if self.state.runs[&id].awaits_evaluation(index) {
                    self.evaluate(id, index, now, out);
                } else if split::continues_empty_part(&self.state.runs[&id], index) {
                    self.settle(id, index, Outcome::Skipped { because: Outcome::EMPTY_PART.to_owned() }, now, out);
                } else if self.state.runs[&id].lacks_approval(index) {
                    self.ask_for_approval(id, index, now, out);
                } else {
                    self.make_ready(id, index, now, out);
                }
            }
        }
    }
}
