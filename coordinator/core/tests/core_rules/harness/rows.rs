//! What the driver and the store do for rows: answer the core's questions, keep results, and shorten the journal.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{Entry, Millis, RowsAnswer, RowsQuestion, StoredRow};
use longshore_core::view::RowView;
use longshore_pipeline::{RowData, RowId, RowSource};
use longshore_protocol::{BlobHash, ExecutionId, RunId, StepName};

#[derive(Default)]
pub(crate) struct RowStore {
    /// The content of rows that a test has edited, by row number. All other rows of a range are `{"n": number}`.
    pub(crate) edited: BTreeMap<u64, String>,
    /// If set, the core's next request for rows gets this response instead of the real one.
    pub(crate) fault: Option<RowsAnswer>,
    pub(crate) results: BTreeMap<(RunId, StepName, RowId), RowView>,
    counts: BTreeMap<BlobHash, u64>,
}

impl RowStore {
    /// Each line has one byte.
    fn row(&self, number: u64) -> StoredRow {
        let json = self.edited.get(&number).cloned().unwrap_or_else(|| format!(r#"{{"n":{number}}}"#));
        StoredRow {
            number,
            key: number.to_string(),
            json,
            file: None,
            equal_before: 0,
            offset: number - 1,
            end: number,
        }
    }

    pub(super) fn answer(&mut self, run: RunId, question: &RowsQuestion) -> RowsAnswer {
        if let Some(fault) = self.fault.take() {
            return fault;
        }
        match question {
            RowsQuestion::Prepare { for_each, .. } => {
                let count = match for_each.source {
                    RowSource::Range { first, last } => last.abs_diff(first) + 1,
                    RowSource::File { .. } | RowSource::Output { .. } => 2,
                };
                let blob = BlobHash::of(&count.to_le_bytes());
                self.counts.insert(blob.clone(), count);
                RowsAnswer::Prepared(RowData::new(count, (blob, count)))
            }
            RowsQuestion::Next { blob, offset, limit } => {
                RowsAnswer::Next((offset + 1..=self.counts[blob]).take(*limit).map(|n| self.row(n)).collect())
            }
            RowsQuestion::Retried { members, verdicts, after, limit, .. } => {
                let covered = self.results.iter().filter(|((of, step, id), view)| {
                    *of == run
                        && members.contains(step)
                        && id > after
                        && view.verdict.is_some_and(|it| verdicts.contains(&it))
                });
                let ids: BTreeSet<RowId> = covered.map(|((.., id), _)| *id).collect();
                let earlier = |id| -> Vec<_> {
                    members.iter().map(|step| self.results[&(run, step.clone(), id)].as_earlier().unwrap()).collect()
                };
                let rows = ids.into_iter().take(*limit).map(|id| (self.row(id.number), id.repeat, earlier(id)));
                RowsAnswer::Retried(rows.collect())
            }
        }
    }
}

/// Removes the entries of closed rows, and the checkpoints that a newer one replaces.
pub(super) fn shorten(journal: &mut Vec<(Entry, Millis)>) {
    let mut gone = BTreeSet::<ExecutionId>::new();
    let mut newest = BTreeMap::new();
    let closed: BTreeSet<_> = journal
        .iter()
        .filter_map(|(entry, _)| if let Entry::RowClosed { row, .. } = entry { Some(*row) } else { None })
        .collect();
    let mut keeps = vec![true; journal.len()];
    for (at, (entry, _)) in journal.iter().enumerate() {
        match entry {
            Entry::RowOpened { opened, .. } if closed.contains(&opened.steps[0].execution) => {
                gone.extend(opened.steps.iter().map(|step| step.execution));
                keeps[at] = false;
            }
            Entry::RebuildStarted { execution, rebuild, .. } if gone.contains(execution) => drop(gone.insert(*rebuild)),
            Entry::RowClosed { execution, .. } => {
                newest.insert(*execution, at).into_iter().for_each(|at| keeps[at] = false);
            }
            Entry::Settled { execution, .. } => drop(newest.remove(execution)),
            _ => {}
        }
        keeps[at] &= !entry.execution().is_some_and(|execution| gone.contains(&execution));
    }
    let mut keeps = keeps.into_iter();
    journal.retain(|_| keeps.next().unwrap());
}
