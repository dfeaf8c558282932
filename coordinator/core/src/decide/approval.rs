//! Makes a step with `approval` wait for a person's approval once the step is otherwise ready. To refuse approval, the
//! person cancels the step.

use longshore_protocol::{ExecutionId, RunId};

use super::{Core, Decision};
use crate::journal::{Entry, Millis};
use crate::state::Approval;

impl Core {
    pub(super) fn ask_for_approval(&mut self, id: RunId, index: usize, now: Millis, out: &mut Decision) {
        let step = self.state.step(id, index);
        if step.approval == Approval::NotAsked {
            self.append(Entry::ApprovalAsked { run: id, execution: step.execution }, now, out);
        }
    }

    pub(super) fn approve(&mut self, id: RunId, steps: &[ExecutionId], by: &str, now: Millis, out: &mut Decision) {
        let Some(run) = self.state.runs.get(&id) else { return };
        for index in steps.iter().filter_map(|execution| run.find(execution)).collect::<Vec<_>>() {
            let run = &self.state.runs[&id];
            if run.is_asking(index) {
                let execution = run.steps[index].execution;
                self.append(Entry::Approved { run: id, execution, by: by.to_owned() }, now, out);
            }
        }
    }
}
