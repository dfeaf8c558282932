//! Queues the [statuses](longshore_documents::repositories) of commits, in the transaction that opens or settles a run
//! or a step.

use std::collections::BTreeSet;

use longshore_core::journal::Entry;
use longshore_core::view::RunSummary;
use longshore_documents::repositories::Status;
use longshore_storage::store::batch::{Batch, StepRow};
use longshore_wire::repositories::labels::{STATUS, STEP_STATUSES, repository_of};

use super::Writer;
use super::changes::Changes;

impl Writer {
    /// Adds commit statuses to the batch. Call this after the batch's views were added.
    pub(super) fn add_statuses(&self, changes: &mut Changes) {
        let Batch { entries, runs, steps, documents, .. } = &mut changes.batch;
        let mut has_said = BTreeSet::new();
        for row in entries {
            let (Entry::Submitted { run, .. }
            | Entry::RetryAsked { run, .. }
            | Entry::ApprovalAsked { run, .. }
            | Entry::Approved { run, .. }
            | Entry::StepCancelAsked { run, .. }
            | Entry::Settled { run, .. }
            | Entry::RunSettled { run, .. }) = &row.entry
            else {
                continue;
            };
            // The batch contains the run's summary whenever the entry has changed anything that a commit status
            // reports.
            let found = runs.binary_search_by_key(run, |row| row.summary.run).map(|at| &runs[at].summary);
            let Some(run) = found.ok().filter(|run| run.labels.contains_key(STATUS)) else { continue };
            let Some(repository) = repository_of(run) else { continue };
            // The instances of a matrix request approval and are approved or rejected together, so one status covers
            // them all.
            if is_about_approval(&row.entry) && (run.outcome.is_some() || !has_said.insert(run.run)) {
                continue;
            }
            for (n, status) in self.statuses(&row.entry, run, steps).into_iter().flatten().enumerate() {
                documents.extend(status.queue_for_entry(&repository, row.seq, n, self.now));
            }
        }
    }

    fn statuses(&self, entry: &Entry, run: &RunSummary, changed: &[StepRow]) -> Vec<Option<Status>> {
        let all_steps = || self.core.run_view(run.run).map_or_default(|view| view.steps);
        let has_step_statuses = run.labels.contains_key(STEP_STATUSES);
        if let Entry::RunSettled { outcome, .. } = entry {
            return vec![Status::of_run(run, Some(*outcome), &all_steps())];
        }
        if is_about_approval(entry) {
            return vec![Status::of_run(run, None, &all_steps())];
        }
        if let Entry::Settled { execution, outcome, .. } = entry {
            // Look for the step among the changed step views. Snapshot rebuilds and data rows are not in that list, so
            // they get no commit status.
            let step = changed.iter().filter(|_| has_step_statuses).find(|row| row.view.execution == *execution);
            let Some(row) = step.filter(|row| row.index < Status::STEPS_MAX) else { return Vec::new() };
            return vec![Status::of_step(run, &row.view, Some(outcome), self.core.follows_failure(run.run, row.index))];
        }
        let mut opened = if has_step_statuses { all_steps() } else { Vec::new() };
        opened.truncate(Status::STEPS_MAX);
        if let Entry::RetryAsked { steps, .. } = entry {
            opened.retain(|step| steps.contains(&step.execution));
        }
        let of_steps = opened.iter().map(|step| Status::of_step(run, step, None, false));
        [Status::of_run(run, None, &[])].into_iter().chain(of_steps).collect()
    }
}

/// Whether the entry requests or decides an approval. Cancellations count too, because rejecting an approval cancels
/// the step.
fn is_about_approval(entry: &Entry) -> bool {
    matches!(entry, Entry::ApprovalAsked { .. } | Entry::Approved { .. } | Entry::StepCancelAsked { .. })
}
