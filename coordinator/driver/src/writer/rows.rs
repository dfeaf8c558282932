//! Saves the results of data rows, and removes finished rows from the journal and from memory (P32).

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::Entry;
use longshore_protocol::event::AttemptId;
use longshore_storage::store::batch::ResultRow;

use super::Writer;
use super::changes::Changes;

impl Writer {
    /// Assigns a journal entry to its data row, if it has one. `seq` is the number that the entry is about to get.
    pub(super) fn note_row(&mut self, seq: u64, entry: &Entry, changes: &mut Changes) {
        if let Entry::LogClosed { run, execution, attempt, .. } = entry
            && self.rows.has(*execution)
        {
            let line = self.logs.last_line(&AttemptId { run: *run, execution: *execution, attempt: *attempt });
            self.last_lines.insert(*execution, line);
        }
        if let Some(mut closed) = self.rows.note(seq, self.now, entry) {
            changes.batch.archived.extend(closed.archived.drain(..));
            changes.closed_rows.insert(closed.execution, closed);
        }
    }

    /// Adds the current results of the changed data rows to the batch.
    pub(super) fn add_results(&mut self, changes: &mut Changes) {
        // Keep only the newest opening of a row, because Postgres would refuse a batch that has a row twice. A row opens
        // again when it is restarted, and a blob that was made by hand may repeat a row number.
        let mut results = BTreeMap::new();
        for (run, mut view) in changes.steps.iter().filter_map(|(run, at)| Some((*run, self.core.row_view(*run, *at)?)))
        {
            let execution = view.view.execution;
            if view.view.outcome.as_ref().is_some_and(|outcome| !outcome.is_passed()) {
                view.last_line = self.last_lines.get(&execution).cloned().flatten().or(view.last_line);
            }
            let closed = changes.closed_rows.get(&execution);
            let kept = view.verdict.is_none().then(|| self.rows.kept_steps(execution)).flatten();
            let keeps = kept.is_some() || closed.is_some_and(|it| it.keeps);
            let journal = kept.or_else(|| closed.map(|it| it.journal.clone()));
            results.insert((run, view.of.clone(), view.id), ResultRow { run, view, journal, keeps });
        }
        changes.batch.results = results.into_values().collect();
    }

    /// Frees the memory of finished data rows, and starts reading the rows that the core has requested. Call this after
    /// the batch is saved.
    pub(super) fn move_rows_on(&mut self, changes: &mut Changes) {
        for execution in changes.closed_rows.values().flat_map(|closed| &closed.executions) {
            self.last_lines.remove(execution);
        }
        let runs: BTreeSet<_> = changes.closed_rows.values().map(|closed| closed.run).collect();
        for run in runs {
            self.core.forget_closed_rows(run);
        }
        for wanted in changes.rows_wanted.drain(..) {
            self.row_reader.start(wanted, &self.shared, &self.tasks);
        }
    }
}
