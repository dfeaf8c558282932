//! What the driver and the store do for rows: answer the core's questions, keep results, and shorten the journal.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::{Entry, Millis, RetriedRow, RowsAnswer, RowsQuestion, StoredRow};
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
    /// The entries of each closed row, by the execution of its first step.
    pub(crate) archive: BTreeMap<ExecutionId, Vec<(Millis, Entry)>>,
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
                let results = &self.results;
                let retried = |id: RowId| {
                    let views = || members.iter().map(move |step| &results[&(run, step.clone(), id)]);
                    RetriedRow {
                        row: self.row(id.number),
                        repeat: id.repeat,
                        earlier: views().map(|view| view.as_earlier().unwrap()).collect(),
                        last_lines: views().map(|view| view.last_line.clone()).collect(),
                        entries: self.archive[&views().next().unwrap().view.execution].clone(),
                    }
                };
                RowsAnswer::Retried(ids.into_iter().take(*limit).map(retried).collect())
            }
        }
    }
}

/// Moves the entries of closed rows to the archive, and removes the checkpoints that a newer one replaces.
pub(super) fn shorten(journal: &mut Vec<(Entry, Millis)>, store: &mut RowStore) {
    let mut row_of = BTreeMap::new();
    let mut open = BTreeMap::<ExecutionId, Vec<usize>>::new();
    let mut newest = BTreeMap::new();
    let mut keeps = vec![true; journal.len()];
    for (at, (entry, _)) in journal.iter().enumerate() {
        match entry {
            Entry::RowOpened { opened, .. } => {
                row_of.extend(opened.steps.iter().map(|step| (step.execution, opened.steps[0].execution)));
                open.insert(opened.steps[0].execution, vec![at]);
            }
            Entry::RowClosed { execution, row, .. } => {
                newest.insert(*execution, at).into_iter().for_each(|at| keeps[at] = false);
                if let Some(own) = open.remove(row) {
                    store.archive.insert(*row, own.iter().map(|at| (journal[*at].1, journal[*at].0.clone())).collect());
                    for at in own {
                        keeps[at] = false;
                    }
                }
            }
            Entry::Settled { execution, .. } => drop(newest.remove(execution)),
            _ => {}
        }
        if let Some(own) = entry.execution().and_then(|execution| open.get_mut(row_of.get(&execution)?)) {
            own.push(at);
        }
    }
    let mut keeps = keeps.into_iter();
    journal.retain(|_| keeps.next().unwrap());
}
