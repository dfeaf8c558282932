//! Where each ref was when it last made an event.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use serde::{Deserialize, Serialize};

/// How long a missing ref is expected back: longer than any restore.
const MISSING_KEEP_MS: Millis = 30 * 24 * 60 * 60 * 1000;

/// The object at which a branch, a tag or a pull request was when we last made an event of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tip {
    pub name: String,
    pub object: String,
    /// The branch that a pull request was for. `None` until the watcher has seen the pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// Whether the ref has vanished together with others, and may come back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
}

impl Tip {
    pub fn new(name: &str, object: &str) -> Self {
        Self { name: name.to_owned(), object: object.to_owned(), base: None, missing: false }
    }

    /// The ref of a pull request.
    pub fn of_pull(number: u64) -> String {
        format!("refs/pull/{number}/head")
    }

    pub fn pull_of(name: &str) -> Option<u64> {
        name.strip_prefix("refs/pull/")?.strip_suffix("/head")?.parse().ok()
    }

    /// The id of a ref's document.
    pub fn id(repository: &str, name: &str) -> String {
        format!("{repository}/{}", &blake3::hash(name.as_bytes()).to_hex()[..32])
    }

    pub fn save(&self, repository: &str, changes: &mut DocumentChanges) {
        let expires = self.missing.then(|| wall_ms() + MISSING_KEEP_MS);
        changes.insert((Kind::Tip, Self::id(repository, &self.name)), Some(Document::of(self, expires)));
    }

    pub fn remove(repository: &str, name: &str, changes: &mut DocumentChanges) {
        changes.insert((Kind::Tip, Self::id(repository, name)), None);
    }

    pub fn by_name(tips: Vec<Self>) -> BTreeMap<String, Self> {
        tips.into_iter().map(|tip| (tip.name.clone(), tip)).collect()
    }
}
