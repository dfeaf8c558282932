//! Groups the journal's entries by data row, so that a row's entries can be removed from the journal when the row
//! finishes (P32).

use std::collections::BTreeMap;

use longshore_core::journal::{End, Entry, Millis};
use longshore_protocol::{ExecutionId, RunId};
use longshore_storage::store::recover::JournalRow;
use longshore_storage::store::row_journal::RowJournal;

/// The data rows that are in progress. Each row is identified by the execution id of its first step.
#[derive(Debug, Default)]
pub(crate) struct OpenRows {
    /// Maps the execution id of each step, and of each snapshot rebuild, to the data row that it belongs to.
    rows: BTreeMap<ExecutionId, ExecutionId>,
    open: BTreeMap<ExecutionId, OpenRow>,
    /// For each unsettled step with `for_each`, the number of its newest `RowClosed` entry, which serves as a
    /// checkpoint. The last checkpoint before the step settles stays in the journal.
    checkpoints: BTreeMap<ExecutionId, u64>,
}

#[derive(Debug, Default)]
struct OpenRow {
    entries: Vec<JournalRow>,
    executions: Vec<ExecutionId>,
}

/// What must be saved and archived when a data row closes.
pub(crate) struct ClosedRow {
    pub(crate) run: RunId,
    /// The row's first step.
    pub(crate) execution: ExecutionId,
    /// The execution ids of all the row's steps, including steps that ran again to rebuild a snapshot.
    pub(crate) executions: Vec<ExecutionId>,
    pub(crate) journal: RowJournal,
    /// Whether the row refers to blobs or snapshots. The cleanup needs to know this, so that it does not delete them.
    pub(crate) keeps: bool,
    /// The numbers of the entries that the journal no longer needs.
    pub(crate) archived: Vec<u64>,
}

impl OpenRows {
    /// Whether the execution belongs to a data row that is in progress, either as a step or as a snapshot rebuild.
    pub(crate) fn has(&self, execution: ExecutionId) -> bool {
        self.rows.contains_key(&execution)
    }

    /// The `RowOpened` entry of the open row with this first step, if the row keeps steps from before a retry.
    ///
    /// The entry is stored with the row's result. A cleanup reads the journal first and the results later, and would
    /// otherwise miss the outputs of a row that was reopened in between.
    pub(crate) fn kept_steps(&self, row: ExecutionId) -> Option<RowJournal> {
        let opening = self.open.get(&row)?.entries.get(..1)?;
        matches!(&opening[0].entry, Entry::RowOpened { opened, .. } if opened.kept.is_some())
            .then(|| RowJournal::of(opening))
    }

    /// Assigns a journal entry to its data row, and returns the row if the entry closes it. Must be called for each
    /// journal entry that the core appends or replays.
    pub(crate) fn note(&mut self, seq: u64, at_ms: Millis, entry: &Entry) -> Option<ClosedRow> {
        let execution = entry.execution()?;
        let (row, new) = match entry {
            Entry::RowClosed { run, row, .. } => {
                let previous = self.checkpoints.insert(execution, seq);
                return self.close(*run, *row, previous);
            }
            Entry::RowOpened { opened, .. } => {
                (opened.steps.first()?.execution, opened.steps.iter().map(|step| step.execution).collect())
            }
            Entry::RebuildStarted { rebuild, .. } => (*self.rows.get(&execution)?, vec![*rebuild]),
            Entry::Settled { .. } if self.checkpoints.remove(&execution).is_some() => return None,
            _ => (*self.rows.get(&execution)?, Vec::new()),
        };
        self.rows.extend(new.iter().map(|execution| (*execution, row)));
        let open = self.open.entry(row).or_default();
        open.executions.extend(new);
        open.entries.push(JournalRow { seq, at_ms, entry: entry.clone() });
        None
    }

    /// Stops tracking a row and returns what to archive. Returns `None` during a replay, because the row's entries have
    /// already left the journal.
    fn close(&mut self, run: RunId, row: ExecutionId, previous_checkpoint: Option<u64>) -> Option<ClosedRow> {
        let OpenRow { entries, executions } = self.open.remove(&row)?;
        for execution in &executions {
            self.rows.remove(execution);
        }
        Some(ClosedRow {
            run,
            execution: row,
            executions,
            journal: RowJournal::of(&entries),
            keeps: entries.iter().any(|row| keeps_something(&row.entry)),
            archived: entries.iter().map(|row| row.seq).chain(previous_checkpoint).collect(),
        })
    }
}

fn keeps_something(entry: &Entry) -> bool {
    let result = match entry {
        Entry::Ended { end: End::Finished(result), .. } => result,
        Entry::Reused { shared, .. } => &shared.result,
        Entry::RowOpened { opened, .. } => return opened.row.file.is_some() || opened.kept.is_some(),
        Entry::Transferred { transfer, .. } => return transfer.snapshot.is_image(),
        _ => return false,
    };
    result.snapshot.is_some()
        || result.staged.is_some()
        || result.outputs.iter().any(|outputs| outputs.blobs().next().is_some())
}
