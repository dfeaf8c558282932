//! Builds the views of data rows that the API returns, from the core's state.

use longshore_protocol::RunId;

use super::steps::step_view;
use super::{AttemptView, RowView};
use crate::decide::Core;
use crate::journal::{Counted, Earlier, Verdict};
use crate::state::{AttemptState, member_of};

impl Core {
    /// Builds the view of the step at `index`, or returns `None` if that step does not belong to a data set row. The
    /// caller fills in the [last line of output](RowView::last_line) of a step that has just run.
    pub fn row_view(&self, run: RunId, index: usize) -> Option<RowView> {
        let run = self.state.runs.get(&run)?;
        let step = run.steps.get(index)?;
        let row = run.rows.row_of(index)?;
        let member = member_of(index);
        let earlier = run.earlier_result(index);
        let host = |attempt: &AttemptState| Some(self.state.workers.get(attempt.owner.as_ref()?)?.hello.host.clone());
        let ended_as = |attempt: &AttemptState, verdict| attempt.verdict() == Some(verdict);
        let has_failed = step.attempts.iter().any(|attempt| ended_as(attempt, Verdict::Failed));
        Some(RowView {
            of: run.planned(member).name.clone(),
            id: row.id,
            key: row.row.key.clone(),
            offset: row.offset,
            fields: row.fields.clone(),
            verdict: row.is_closed.then(|| run.counted(index).verdict),
            host: step.attempts.last().and_then(host),
            earlier_attempts: earlier.map_or(0, |earlier| earlier.attempts).saturating_add(row.restarts),
            flaky: step.has_passed() && (has_failed || earlier.is_some_and(|earlier| earlier.failed)),
            tried_again: run.was_tried_again(index),
            restarted: run.was_restarted(index),
            infra_hosts: step.attempts.iter().filter(|it| ended_as(it, Verdict::Infra)).filter_map(host).collect(),
            last_line: row.kept.get(&index).cloned().flatten(),
            view: step_view(run, index),
        })
    }
}

impl RowView {
    /// The parts of the row's result that a retry needs. `None` if the row has not finished.
    pub fn as_earlier(&self) -> Option<Earlier> {
        let attempts = &self.view.attempts;
        let container = attempts.last().and_then(|attempt| attempt.container_use);
        let verdict = self.verdict?;
        let cached = self.view.cached;
        let exec_ms = self.exec_ms();
        let has_failed = |attempt: &AttemptView| {
            let has_judged = cached || attempt.started_at_ms.is_some() || verdict == Verdict::Failed;
            attempt.outcome.as_ref().is_some_and(|outcome| Verdict::of_row(outcome, has_judged) == Verdict::Failed)
        };
        Some(Earlier {
            counted: Counted { verdict, cached, container, exec_ms, restarted: self.restarted },
            attempts: self.earlier_attempts.saturating_add(u32::try_from(attempts.len()).unwrap_or(u32::MAX)),
            failed: self.flaky || self.tried_again || attempts.iter().any(has_failed),
        })
    }
}
