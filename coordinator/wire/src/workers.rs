//! Responses about workers.

use std::collections::BTreeMap;

use longshore_core::view::WorkerView;
use longshore_protocol::capabilities::Capabilities;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The response to `GET /v1/capabilities`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FleetCapabilities {
    /// The capabilities that all workers have. If they include `source_updates`, a run's sources may have `deltas`,
    /// which are archives of only the changed files.
    pub capabilities: Capabilities,
}

/// The response to `GET /v1/workers`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerList {
    /// The workers, sorted by id.
    pub workers: Vec<WorkerView>,
    /// Whether workers get secrets and blobs without proving who they are, even though the API requires tokens. See
    /// `--strict-workers`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trusts_any_worker: bool,
}

/// The names that people read instead of generated worker ids.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    by_id: BTreeMap<String, String>,
    are_local: bool,
}

impl Hosts {
    /// The names of these workers' hosts.
    pub fn of(workers: &[WorkerView]) -> Self {
        let named = workers.iter().filter(|it| !it.host.is_empty());
        let by_id = named.map(|it| (it.worker.to_string(), it.host.replace(char::is_control, ""))).collect();
        Self { by_id, are_local: false }
    }

    /// For the runs in a state directory.
    pub fn local() -> Self {
        Self { are_local: true, ..Self::default() }
    }

    /// The name of a worker's host.
    pub fn name<'a>(&'a self, id: &'a str) -> &'a str {
        let is_hex = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
        match id.split_at_checked(1).filter(|(_, digits)| is_hex(digits)) {
            Some(("e", _)) if id.len() == 50 => "this machine",
            Some(("w", _)) if id.len() == 17 && self.are_local => "this machine",
            Some(("w", _)) if id.len() == 17 => self.by_id.get(id).map_or(id, String::as_str),
            _ => id,
        }
    }

    /// Replaces the ids in a sentence.
    pub fn name_in(&self, text: &str) -> String {
        let ids = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| self.name(word) != *word);
        ids.fold(text.to_owned(), |text, id| text.replace(&format!("worker {id}"), id).replace(id, self.name(id)))
    }
}
