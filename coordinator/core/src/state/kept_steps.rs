//! Restores the steps that a retried row keeps, and says which files a later retry will need (P32).

use std::collections::BTreeSet;

use longshore_protocol::{ExecutionId, RunId};

use super::check::{Checked, ensure};
use super::files::FilesStatus;
use super::steps::of_opening;
use super::{JournalState, Run, Stage};
use crate::journal::{Entry, KeptSteps, Millis, OpenedRow, Verdict};

impl JournalState {
    /// Opens a row in which some steps are settled already.
    pub(super) fn row_reopened(
        &mut self,
        id: RunId,
        head: ExecutionId,
        opened: &OpenedRow,
        kept: &KeptSteps,
        at: Millis,
    ) -> Checked {
        // Replay the entries in a copy, so that they change neither the workers nor anything else outside the row.
        let mut past = Self::default();
        past.runs.insert(id, self.run(id)?.without_rows());
        past.row_opened(id, head, opened, at)?;
        for (at, entry) in &kept.entries {
            past.restore(entry, *at)?;
        }
        let (past, head_index) = past.of(id, head)?;
        let first = of_opening(opened.cursor.opened, head_index);
        ensure(past.steps[first].stage == Stage::Settled, "the row's first step is not kept")?;
        ensure(past.logs_open == self.run(id)?.logs_open, "a kept step has an open log")?;

        self.row_opened(id, head, opened, at)?;
        let run = self.run(id)?;
        let steps: Vec<usize> = run.steps_of_row(first).collect();
        run.steps.of_rows.append(&mut past.steps.of_rows);
        run.rows.planned.append(&mut past.rows.planned);
        run.rows.executions.append(&mut past.rows.executions);
        run.rows.row_mut(first).image = past.rows.row_mut(first).image.take();
        for index in steps {
            let step = &mut run.steps[index];
            if step.stage == Stage::Settled {
                run.rows.row_mut(first).kept.insert(index, kept.last_lines.get(&step.execution).cloned());
            } else {
                step.ready_at = at;
            }
        }
        if let Some(parent) = run.parent(first) {
            run.steps[parent].children -= 1;
            run.steps[parent].files_needed_by -= u32::from(!run.steps[first].needs_parent);
        }
        Ok(())
    }

    fn restore(&mut self, entry: &Entry, at: Millis) -> Checked {
        // The rules for removing files held when the row's other steps were settled too, but they would not hold now.
        let (Entry::SnapshotDropped { run, execution, .. }
        | Entry::Released { run, execution }
        | Entry::FilesLost { run, execution, .. }) = entry
        else {
            return self.apply(entry, at).map_err(|illegal| illegal.why);
        };
        let (run, index) = self.of(*run, *execution)?;
        run.steps[index].files.as_mut().ok_or("the step has no files")?.status = FilesStatus::Dropped;
        Ok(())
    }
}

impl Run {
    /// A copy of the run without its rows in memory, which may be large.
    fn without_rows(&mut self) -> Self {
        let steps = std::mem::take(&mut self.steps.of_rows);
        let without = self.rows.without_rows();
        let rows = std::mem::replace(&mut self.rows, without);
        let copy = self.clone();
        self.steps.of_rows = steps;
        self.rows = rows;
        copy
    }

    /// Whether a step of a retried row has its result from before the retry.
    pub(crate) fn is_kept(&self, step: usize) -> bool {
        self.rows.row_of(step).is_some_and(|row| row.kept.contains_key(&step))
    }

    /// Whether a retry of a step's row would start from the step's files. Call this once the step's children are
    /// settled.
    pub(crate) fn retry_needs_files(&self, step: usize) -> bool {
        let Some(row) = self.rows.row_of(step) else { return false };
        // A cancel of the retry must not cost the answer either.
        let lacks_score = |step: usize| match self.verdict_of_row(step) {
            Verdict::Infra | Verdict::Unscored => true,
            Verdict::Cancelled => !row.kept.is_empty(),
            Verdict::Passed | Verdict::Failed | Verdict::Skipped => false,
        };
        let again = self.with_all_dependents(self.steps_of_row(step).filter(|step| lacks_score(*step)));
        !again.contains(&step) && again.iter().any(|child| self.parent(*child) == Some(step))
    }

    /// These steps, and all that depend on them, directly or not.
    pub(crate) fn with_all_dependents(&self, steps: impl Iterator<Item = usize>) -> BTreeSet<usize> {
        let mut ahead: Vec<usize> = steps.collect();
        let mut reached = BTreeSet::new();
        while let Some(step) = ahead.pop() {
            if reached.insert(step) {
                ahead.extend(self.dependents(step));
            }
        }
        reached
    }
}
