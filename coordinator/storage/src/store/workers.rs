//! Selects the journal's entries about some workers. An autoscaled fleet has ever more workers, and nobody needs the
//! entries of all of them.

use std::collections::{BTreeMap, BTreeSet};

use longshore_core::journal::Entry;
use longshore_protocol::WorkerId;

use super::recover::JournalRow;

/// The entries of some workers during a part of the journal. They can be replayed, because those of each worker begin
/// with a `Joined` entry, which replaces all that was known about the worker.
#[derive(Clone, Debug)]
pub struct WorkerEntries {
    /// The workers.
    pub workers: BTreeSet<WorkerId>,
    /// A worker's entries begin with its last `Joined` entry before this number. Without one, they begin with its first.
    pub from: u64,
    /// The entries end before this number. If it is `None`, they include each worker's newest `EventsProcessed` entry.
    pub before: Option<u64>,
}

impl WorkerEntries {
    /// The entries from which the current state of these workers follows.
    pub fn current(workers: BTreeSet<WorkerId>) -> Self {
        Self { workers, from: u64::MAX, before: None }
    }

    /// The entries that are needed to replay these entries of runs.
    pub fn needed_by(rows: &[JournalRow]) -> Self {
        let workers = workers_named_in(rows.iter().map(|row| &row.entry));
        let seq = |row: Option<&JournalRow>| row.map_or(0, |row| row.seq);
        Self { workers, from: seq(rows.first()), before: Some(seq(rows.last())) }
    }

    /// Selects the entries in memory, as [`Store::entries_of_workers`](super::Store::entries_of_workers) does in the
    /// database.
    pub fn among(&self, mut rows: Vec<JournalRow>) -> Vec<JournalRow> {
        let mut starts = BTreeMap::new();
        let mut heard = BTreeMap::new();
        for row in &rows {
            if let Entry::Joined { worker, .. } = &row.entry
                && row.seq < self.from
            {
                starts.insert(worker.clone(), row.seq);
            } else if let Entry::EventsProcessed { worker, .. } = &row.entry {
                heard.insert(worker.clone(), row.seq);
            }
        }
        rows.retain(|row| {
            let Some(worker) = row.entry.worker().filter(|worker| self.workers.contains(*worker)) else { return false };
            if matches!(row.entry, Entry::EventsProcessed { .. }) {
                return self.before.is_none() && heard[worker] == row.seq;
            }
            (starts.get(worker).copied().unwrap_or(0)..self.before.unwrap_or(u64::MAX)).contains(&row.seq)
        });
        rows
    }
}

/// The workers that have run an attempt or transferred a snapshot, according to these entries of runs.
pub fn workers_named_in<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> BTreeSet<WorkerId> {
    let named = entries.into_iter().flat_map(|entry| entry.with_kept(0)).filter_map(|(_, entry)| {
        let (Entry::Accepted { worker, .. } | Entry::Transferred { worker, .. }) = entry else { return None };
        Some(worker)
    });
    named.cloned().collect()
}

/// Puts rows of the journal in order, without duplicates.
pub fn in_order(mut rows: Vec<JournalRow>) -> Vec<JournalRow> {
    // Rows are large, and this sort moves each of them only once.
    rows.sort_by_cached_key(|row| row.seq);
    rows.dedup_by_key(|row| row.seq);
    rows
}
