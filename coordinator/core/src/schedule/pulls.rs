//! Tracks which worker pulls the image for each waiting row that names its own image. The assignment is only a
//! preference: any worker can still get the row.

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::{RunId, WorkerId};

#[derive(Debug, Default)]
pub(crate) struct Pulls {
    worker_of: BTreeMap<(RunId, usize), Option<WorkerId>>,
    /// The rows assigned to each worker. INVARIANT: the exact reverse of `worker_of`.
    by_worker: BTreeSet<(Option<WorkerId>, RunId, usize)>,
    /// How often each row was next in line to be dispatched. INVARIANT: each of these rows is in `worker_of`.
    turns: BTreeMap<(RunId, usize), usize>,
}

impl Pulls {
    pub(crate) fn contains(&self, run: RunId, row: usize) -> bool {
        self.worker_of.contains_key(&(run, row))
    }

    /// Assigns a row to a worker. `None` means that no worker is pulling the row's image yet.
    pub(crate) fn put(&mut self, run: RunId, row: usize, worker: Option<WorkerId>) {
        if let Some(before) = self.worker_of.insert((run, row), worker.clone()) {
            self.by_worker.remove(&(before, run, row));
        }
        self.by_worker.insert((worker, run, row));
    }

    pub(crate) fn remove(&mut self, run: RunId, row: usize) {
        if let Some(worker) = self.worker_of.remove(&(run, row)) {
            self.by_worker.remove(&(worker, run, row));
            self.turns.remove(&(run, row));
        }
    }

    /// Records that this row was next in line, although another row may be dispatched instead. Returns how often that
    /// has happened.
    pub(crate) fn count_turn(&mut self, run: RunId, row: usize) -> usize {
        *self.turns.entry((run, row)).and_modify(|turns| *turns += 1).or_insert(1)
    }

    /// The rows of a run whose images this worker pulls, in dispatch order. If `worker` is `None`, returns the
    /// unassigned rows.
    pub(crate) fn rows_of(&self, worker: Option<&WorkerId>, run: RunId) -> impl Iterator<Item = usize> {
        let [first, last] = [0, usize::MAX].map(|row| (worker.cloned(), run, row));
        self.by_worker.range(first..=last).map(|(.., row)| *row)
    }

    /// Unassigns the rows of a worker that no longer takes steps, so that other workers can pull their images.
    pub(crate) fn release(&mut self, worker: &WorkerId) {
        let own = self.by_worker.iter().filter(|(of, ..)| of.as_ref() == Some(worker));
        for (run, row) in own.map(|(_, run, row)| (*run, *row)).collect::<Vec<_>>() {
            self.put(run, row, None);
        }
    }
}
