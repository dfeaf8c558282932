//! What the writer remembers across a repository's runs.

use std::collections::BTreeMap;

use longshore_storage::store::documents::{Kind, StringKeyed};
use longshore_wire::repositories::trigger::{Started, Trigger};
use serde::{Deserialize, Serialize};

/// The number of each repository's newest run, by the repository's id.
pub struct RunNumbers;

impl StringKeyed for RunNumbers {
    const KIND: Kind = Kind::RunNumber;
    type Value = u64;
}

/// Which pipelines are failing on a repository's default branch.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchVerdict {
    branch: String,
    /// By the kind of event and the file. A passing push does not fix a failing schedule.
    pipelines: BTreeMap<String, Newest>,
}

/// A pipeline's newest result.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Newest {
    order: u64,
    is_red: bool,
    /// Whether the file has an error, and has started no run since.
    #[serde(default)]
    has_error: bool,
}

impl BranchVerdict {
    /// Records the result of a run whose event has this order. Returns whether the pipeline has changed its colour.
    pub fn record(&mut self, branch: &str, event: &str, file: &str, order: u64, is_red: bool) -> bool {
        self.set(branch, key_of(event, file), Newest { order, is_red, has_error: false })
    }

    /// Records what an event says about the files that got no run. Returns those that have changed their colour, each
    /// with its errors if it is red now.
    pub fn record_files(&mut self, branch: &str, trigger: &Trigger) -> Vec<(String, Option<String>)> {
        let event = trigger.event.word();
        let order = trigger.order;
        let mut turned = Vec::new();
        for Started { file, run, messages } in &trigger.started {
            let key = key_of(event, file);
            if run.is_some() {
                // That run decides whether the pipeline is green again.
                self.pipelines.entry(key).and_modify(|newest| newest.has_error &= order < newest.order);
            } else if self.set(branch, key, Newest { order, is_red: true, has_error: true }) {
                turned.push((file.clone(), Some(messages.clone())));
            }
        }
        // A repaired file needs no run if it is not for this event, and a deleted one neither.
        let prefix = key_of(event, "");
        let had_error = self.pipelines.iter().filter(|(_, it)| it.has_error && trigger.files_checked);
        let had_error: Vec<_> = had_error.filter_map(|(key, _)| key.strip_prefix(&prefix)).map(str::to_owned).collect();
        for file in had_error.into_iter().filter(|file| trigger.started.iter().all(|it| it.file != *file)) {
            if self.record(branch, event, &file, order, false) {
                turned.push((file, None));
            }
        }
        turned
    }

    /// Whether a file could not run for the last such event on the trigger's branch.
    pub fn has_error(&self, trigger: &Trigger, file: &str) -> bool {
        let newest = self.pipelines.get(&key_of(trigger.event.word(), file));
        trigger.branch() == Some(&self.branch) && newest.is_some_and(|newest| newest.has_error)
    }

    fn set(&mut self, branch: &str, key: String, result: Newest) -> bool {
        if self.branch != branch {
            *self = Self { branch: branch.to_owned(), pipelines: BTreeMap::new() };
        }
        let newest = self.pipelines.entry(key).or_default();
        // The run of an older commit may end later, or be retried.
        result.order >= newest.order && std::mem::replace(newest, result).is_red != newest.is_red
    }
}

fn key_of(event: &str, file: &str) -> String {
    format!("{event} {file}")
}

/// The verdicts, by repository id.
pub struct BranchVerdicts;

impl StringKeyed for BranchVerdicts {
    const KIND: Kind = Kind::BranchVerdict;
    type Value = BranchVerdict;
}
