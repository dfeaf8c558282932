//! The steps that a retried row takes over from its previous opening (P32).

use std::collections::{BTreeMap, BTreeSet};

use longshore_protocol::{ExecutionId, SnapshotId, WorkerId};
use serde::{Deserialize, Serialize};

use super::attempt::End;
use super::entry::Entry;
use super::rows::{Earlier, StoredRow};
use super::time::Millis;

/// A finished row that the user's retry covers, as it is stored.
#[derive(Clone, Debug, PartialEq)]
pub struct RetriedRow {
    /// The row.
    pub row: StoredRow,
    /// The number of the repeat, counted from 1.
    pub repeat: u32,
    /// The result of each of the row's steps, in the pipeline's order.
    pub earlier: Vec<Earlier>,
    /// The last line that each of those steps has printed, if it did not pass.
    pub last_lines: Vec<Option<String>>,
    /// The entries of the row's last opening, from `RowOpened` on.
    pub entries: Vec<(Millis, Entry)>,
}

/// The steps of a retried row that do not run again. They keep their execution ids, and so their logs and snapshots.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeptSteps {
    /// The steps' journal entries, after a `Joined` entry for each of their workers. Replaying them restores the steps,
    /// so no second format for a step's state is needed.
    pub entries: Vec<(Millis, Entry)>,
    /// The last line that a step has printed, for the steps that did not pass.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_lines: BTreeMap<ExecutionId, String>,
}

impl Entry {
    /// The entries of the steps that this entry takes over from an earlier opening of a row, and then this entry.
    pub fn with_kept(&self, at: Millis) -> impl Iterator<Item = (Millis, &Self)> {
        let kept = if let Self::RowOpened { opened, .. } = self { opened.kept.as_ref() } else { None };
        let earlier = kept.into_iter().flat_map(|kept| &kept.entries);
        earlier.map(|(at, entry)| (*at, entry)).chain([(at, self)])
    }
}

/// The snapshots that the steps of one row have left on their hosts, apart from cached ones. Each comes with the
/// execution and the worker that have made it.
pub fn snapshots_left<'a>(
    entries: impl IntoIterator<Item = &'a Entry>,
) -> impl Iterator<Item = (ExecutionId, &'a WorkerId, &'a SnapshotId)> {
    let mut owners = BTreeMap::new();
    let mut snapshots = BTreeMap::new();
    let mut dropped = BTreeSet::new();
    for (_, entry) in entries.into_iter().flat_map(|entry| entry.with_kept(0)) {
        if let Entry::Accepted { execution, worker, .. } = entry {
            owners.insert(*execution, worker);
        } else if let Entry::Ended { execution, end: End::Finished(result), .. } = entry {
            snapshots.insert(*execution, result.snapshot.as_ref().filter(|_| !result.outcome.is_infra()));
        } else if let Entry::SnapshotDropped { snapshot, .. } = entry {
            dropped.insert(snapshot);
        }
    }
    snapshots.into_iter().filter_map(move |(execution, snapshot)| {
        let snapshot = snapshot.filter(|snapshot| snapshot.owner().is_some() && !dropped.contains(snapshot))?;
        Some((execution, *owners.get(&execution)?, snapshot))
    })
}
