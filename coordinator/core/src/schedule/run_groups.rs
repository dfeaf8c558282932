//! Concurrency groups of whole runs. The runs of one group execute one after the other.

use std::collections::{BTreeMap, VecDeque};

use longshore_protocol::RunId;

use super::GroupName;

/// The unsettled runs of each group, in the order in which they were submitted or retried. INVARIANT: none is empty.
#[derive(Debug, Default)]
pub(crate) struct RunGroups(BTreeMap<GroupName, VecDeque<RunId>>);

impl RunGroups {
    pub(crate) fn join(&mut self, name: GroupName, run: RunId) {
        self.0.entry(name).or_default().push_back(run);
    }

    /// The group's runs, in order. Only the first may run now.
    pub(crate) fn runs(&self, name: &GroupName) -> impl Iterator<Item = RunId> {
        self.0.get(name).into_iter().flatten().copied()
    }

    /// Removes a run from its group, and returns the run whose turn it is now.
    pub(crate) fn leave(&mut self, name: &GroupName, run: RunId) -> Option<RunId> {
        let runs = self.0.get_mut(name)?;
        runs.remove(runs.iter().position(|other| *other == run)?);
        let next = runs.front().copied();
        if next.is_none() {
            self.0.remove(name);
        }
        next
    }
}
