//! Tracks whether a person has approved a step that requires `approval`.

use longshore_protocol::{ExecutionId, RunId};

use super::check::{Checked, ensure};
use super::{JournalState, Run, Stage};
use crate::journal::Millis;

/// The state of a step's approval. An approval covers all attempts, until the user retries the step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Approval {
    NotAsked,
    Asked,
    Given,
}

impl JournalState {
    pub(super) fn approval_asked(&mut self, run: RunId, execution: ExecutionId) -> Checked {
        let (run, index) = self.of(run, execution)?;
        ensure(run.lacks_approval(index) && !run.awaits_evaluation(index), "the step needs no approval now")?;
        let step = &mut run.steps[index];
        ensure(matches!(step.stage, Stage::Waiting { .. }) && step.blockers == 0, "the step is not ready")?;
        ensure(step.approval == Approval::NotAsked, "it was asked for before")?;
        step.approval = Approval::Asked;
        Ok(())
    }

    pub(super) fn approved(&mut self, run: RunId, execution: ExecutionId, at: Millis) -> Checked {
        let (run, index) = self.of(run, execution)?;
        ensure(run.is_asking(index), "the step does not wait for an approval")?;
        let step = &mut run.steps[index];
        step.approval = Approval::Given;
        step.ready_at = at;
        Ok(())
    }
}

impl Run {
    pub(crate) fn lacks_approval(&self, index: usize) -> bool {
        self.planned(index).approval.is_some() && self.steps[index].approval != Approval::Given
    }

    /// Whether a step is currently waiting for a person's approval.
    pub(crate) fn is_asking(&self, index: usize) -> bool {
        let step = &self.steps[index];
        step.approval == Approval::Asked && step.stage != Stage::Settled
    }
}
