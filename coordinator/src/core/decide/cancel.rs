//! Someone wants a run, a step or an attempt to end (P13).

use longshore_protocol::control::Control;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{ExecutionId, RunId};

use super::{Core, Decision};
use crate::core::journal::{End, Entry, Millis};
use crate::core::state::{AttemptKey, Stage};

impl Core {
    pub(super) fn cancel(&mut self, id: RunId, by: &CancelledBy, now: Millis, out: &mut Decision) {
        let Some(run) = self.state.runs.get(&id) else { return };
        let known = match by {
            CancelledBy::User => run.cancelled,
            CancelledBy::RunTimeout => run.cancelled || run.timed_out,
            CancelledBy::Sibling(_) => run.failed_first.is_some(),
        };
        if run.outcome.is_none() && !known {
            self.append(Entry::CancelAsked { run: id, by: by.clone() }, now, out);
        }
    }

    /// Steps that wait for a cancelled one are skipped, as after a failure. The rest of the run goes on.
    pub(super) fn cancel_steps(&mut self, id: RunId, steps: &[ExecutionId], now: Millis, out: &mut Decision) {
        for execution in steps {
            let Some(run) = self.state.runs.get(&id) else { return };
            let step = run.find(execution).map(|index| &run.steps[index]);
            let open = step.is_some_and(|step| {
                step.rebuild_of.is_none() && step.stage != Stage::Settled && !step.cancelled && !run.cancelled
            });
            if open {
                self.append(Entry::StepCancelAsked { run: id, execution: *execution }, now, out);
            }
        }
    }

    /// P11: an unclaimed job is withdrawn at once. An owned attempt ends when its owner reports so, or with its lease.
    pub(super) fn cancel_attempt(&mut self, key: AttemptKey, by: CancelledBy, now: Millis, out: &mut Decision) {
        if self.state.attempt(key).owner.is_some() && self.is_followed(key) {
            // P26
            let execution = self.state.step(key.run, key.step).execution;
            return self.append(Entry::Detached { run: key.run, execution, attempt: key.attempt }, now, out);
        }
        match self.state.attempt(key).owner.clone() {
            Some(owner) => {
                let claim = self.state.attempt_id(key);
                self.tell(&owner, Control::Cancel { claim, by }, out);
            }
            None => self.end_attempt(key, End::Withdrawn, now, out),
        }
    }
}
