//! What the writer remembers across a repository's runs.

use longshore_storage::store::documents::{Collection, Kind};
use serde::{Deserialize, Serialize};

/// The number of each repository's newest run, by the repository's id.
pub struct RunNumbers;

impl Collection for RunNumbers {
    const KIND: Kind = Kind::RunNumber;
    type Value = u64;
    type Key<'a> = &'a str;

    fn id(repository: &str) -> String {
        repository.to_owned()
    }
}

/// The result of a pipeline's newest finished run on the default branch.
#[derive(Default, Serialize, Deserialize)]
pub struct BranchVerdict {
    /// The order of the run's event.
    pub order: u64,
    /// Whether the run failed.
    pub is_red: bool,
}

/// The verdicts by repository id, pipeline file and kind of event. A passing push does not fix a failing schedule.
pub struct BranchVerdicts;

impl Collection for BranchVerdicts {
    const KIND: Kind = Kind::BranchVerdict;
    type Value = BranchVerdict;
    type Key<'a> = [&'a str; 3];

    fn id([repository, file, event]: Self::Key<'_>) -> String {
        format!("{repository}/{event}/{}", blake3::hash(file.as_bytes()))
    }
}
