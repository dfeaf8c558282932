//! What the writer remembers across a repository's runs.

use std::collections::BTreeMap;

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

/// Which pipelines are failing on a repository's default branch.
#[derive(Default, Serialize, Deserialize)]
pub struct BranchVerdict {
    branch: String,
    /// By the kind of event and the file. A passing push does not fix a failing schedule.
    pipelines: BTreeMap<String, Newest>,
}

/// The result of a pipeline's newest finished run.
#[derive(Default, Serialize, Deserialize)]
struct Newest {
    order: u64,
    is_red: bool,
}

impl BranchVerdict {
    /// Records the result of a run whose event has this order. Returns whether the pipeline has changed its colour.
    pub fn record(&mut self, branch: &str, event: &str, file: &str, order: u64, is_red: bool) -> bool {
        if self.branch != branch {
            *self = Self { branch: branch.to_owned(), pipelines: BTreeMap::new() };
        }
        let newest = self.pipelines.entry(format!("{event} {file}")).or_default();
        // The run of an older commit may end later, or be retried.
        order >= newest.order && std::mem::replace(newest, Newest { order, is_red }).is_red != is_red
    }
}

/// The verdicts, by repository id.
pub struct BranchVerdicts;

impl Collection for BranchVerdicts {
    const KIND: Kind = Kind::BranchVerdict;
    type Value = BranchVerdict;
    type Key<'a> = &'a str;

    fn id(repository: &str) -> String {
        repository.to_owned()
    }
}
