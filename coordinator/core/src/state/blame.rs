//! Says whether an attempt's problem counts as its row's failure, and when a control has to decide that (P37). The
//! worker weighs the evidence, because only the worker sees it.

use longshore_protocol::features::RowFault;

use super::{AttemptState, Run, StartSnapshot, is_of_row};
use crate::journal::{End, Verdict};

impl AttemptState {
    /// The verdict that a data set row would get from this attempt. `None` if the attempt has no outcome yet.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        self.outcome().map(|outcome| Verdict::of_row(&outcome, self.has_judged()))
    }

    /// Whether an error of this attempt is its row's fault. That needs no control if the command has run, or if the
    /// step lacks something that only the row could give it.
    pub(super) fn has_judged(&self) -> bool {
        let lacks_answer = matches!(self.end, Some(End::Unanswered { .. }))
            || self.result().is_some_and(|result| result.lacks_input_from.is_some());
        self.has_run() || lacks_answer || self.row_fault() == Some(RowFault::Certain)
    }

    /// Whether the attempt did not start, and only a control can tell why.
    pub(super) fn may_be_rows_fault(&self) -> bool {
        self.row_fault() == Some(RowFault::Possible) && !self.has_judged()
    }

    fn row_fault(&self) -> Option<RowFault> {
        self.result()?.row_fault
    }
}

impl Run {
    /// Whether a step's last attempt is the first one that has failed to start on its row's files.
    pub(crate) fn is_due_for_control(&self, step: usize) -> bool {
        let Some((last, earlier)) = self.steps[step].attempts.split_last() else { return false };
        self.has_control(step) && last.may_be_rows_fault() && !earlier.iter().any(AttemptState::may_be_rows_fault)
    }

    /// Whether the jobs of a step carry a control. A row's first step needs none, because no code of the row has run
    /// before it.
    pub(crate) fn has_control(&self, step: usize) -> bool {
        self.steps[step].attempts.iter().any(AttemptState::may_be_rows_fault)
            && self.parent(step).is_some_and(is_of_row)
    }

    /// The step outside the row whose files a step's control starts from.
    pub(crate) fn control_parent(&self, step: usize) -> Option<usize> {
        self.has_control(step).then(|| self.parent(self.rows.row_index(step))).flatten()
    }

    /// The snapshot that a host needs for a step's control: the one that the row's first step started from.
    pub(crate) fn control_snapshot(&self, step: usize) -> Option<StartSnapshot<'_>> {
        self.has_control(step).then(|| self.start_snapshot(self.rows.row_index(step))).flatten()
    }
}
