//! Tracks which version of each shared data set a run reads (P39).

use longshore_protocol::features::{DatasetMount, DatasetVersion};
use longshore_protocol::{DatasetName, PoolName, RunId};

use super::check::{Checked, ensure};
use super::{JournalState, Run, is_of_row};

/// A data set as the steps of one pool name it.
pub(crate) type DatasetKey = (PoolName, DatasetName);

impl Run {
    /// Whether a step must read the run's pinned versions. That holds if its data goes into a cache key, or if it is a
    /// row, whose result is added to those of other rows. Any other step can read a directory that keeps changing.
    fn pins_datasets(&self, step: usize) -> bool {
        self.planned(step).is_in_cache_key || is_of_row(step)
    }

    /// The pinned version of one of a step's data sets, if the step needs one and the run has it.
    pub(crate) fn dataset_version(&self, step: usize, name: &DatasetName) -> Option<&DatasetVersion> {
        self.datasets.get(&(self.planned(step).spec.pool.clone(), name.clone())).filter(|_| self.pins_datasets(step))
    }

    pub(crate) fn dataset_names(&self, step: usize) -> impl Iterator<Item = &DatasetName> {
        self.planned(step).spec.features.shape.datasets.iter().map(|mount: &DatasetMount| &mount.name)
    }

    /// The data sets that the run must still pin for a step.
    pub(crate) fn unpinned_datasets(&self, step: usize) -> impl Iterator<Item = &DatasetName> {
        self.dataset_names(step)
            .filter(move |name| self.pins_datasets(step) && self.dataset_version(step, name).is_none())
    }
}

impl JournalState {
    pub(super) fn dataset_pinned(&mut self, run: RunId, key: DatasetKey, version: &DatasetVersion) -> Checked {
        let run = self.run(run)?;
        ensure(!run.datasets.contains_key(&key), "the data set is pinned")?;
        run.datasets.insert(key, version.clone());
        Ok(())
    }
}
