//! The versions of shared data sets that workers have reported (P39).

use std::collections::BTreeSet;

use longshore_protocol::features::ScanResult;
use longshore_protocol::{DatasetName, WorkerId};

use super::Fleet;
use crate::schedule::OfferedDatasets;

/// The last scan of one worker's copy of a data set.
#[derive(Debug)]
pub(crate) enum Scan {
    /// The worker was asked at this tick, and has not answered.
    Asked(u64),
    Done(ScanResult),
}

impl Fleet {
    /// Pairs the names of a worker's data sets with what it has reported about them.
    pub(crate) fn datasets_of(&self, worker: &WorkerId, names: &BTreeSet<DatasetName>) -> OfferedDatasets {
        let result = |name| match self.workers.get(worker)?.scans.get(name)? {
            Scan::Asked(_) => None,
            Scan::Done(result) => Some(result.clone()),
        };
        OfferedDatasets(names.iter().map(|name| (name.clone(), result(name))).collect())
    }
}
