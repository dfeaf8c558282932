//! What a step needs of a worker apart from resources: capabilities (P28) and shared data sets (P39).

use std::collections::BTreeMap;

use longshore_protocol::DatasetName;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::features::{DatasetVersion, ScanResult};

/// What a worker must have to get a step, whatever its size and load.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Abilities {
    pub(crate) capabilities: Capabilities,
    pub(crate) datasets: WantedDatasets,
}

impl From<Capabilities> for Abilities {
    fn from(capabilities: Capabilities) -> Self {
        Self { capabilities, datasets: WantedDatasets::new() }
    }
}

/// A step's data sets, each with its pinned version if it has one.
pub(crate) type WantedDatasets = BTreeMap<DatasetName, Option<DatasetVersion>>;

/// A worker's data sets, each with the result of its last scan. `None` means that the result is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OfferedDatasets(pub(crate) BTreeMap<DatasetName, Option<ScanResult>>);

/// How a worker's data sets compare with those of a step. The variants are ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DatasetMatch {
    /// The worker does not offer one of the data sets.
    Missing,
    /// The worker has another version, or cannot read the directory.
    Differs,
    /// The worker has not reported its version yet.
    Unknown,
    Equal,
}

impl OfferedDatasets {
    /// The worst match of any wanted data set.
    pub(crate) fn compare(&self, wanted: &WantedDatasets) -> DatasetMatch {
        let each = wanted.iter().map(|(name, version)| self.compare_one(name, version.as_ref()));
        each.min().unwrap_or(DatasetMatch::Equal)
    }

    pub(crate) fn compare_one(&self, name: &DatasetName, wanted: Option<&DatasetVersion>) -> DatasetMatch {
        match (self.0.get(name), wanted) {
            (None, _) => DatasetMatch::Missing,
            (Some(_), None) => DatasetMatch::Equal,
            (Some(None), Some(_)) => DatasetMatch::Unknown,
            (Some(Some(ScanResult::Version(own))), Some(wanted)) if own == wanted => DatasetMatch::Equal,
            (Some(Some(_)), Some(_)) => DatasetMatch::Differs,
        }
    }

    pub(crate) fn covers(&self, wanted: &WantedDatasets) -> bool {
        self.compare(wanted) == DatasetMatch::Equal
    }
}
