//! Where each ref was when it last made an event.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use serde::{Deserialize, Serialize};

use crate::store::documents::{Document, DocumentChanges, Kind};

/// How long a missing ref is expected back: longer than any restore.
const MISSING_KEEP_MS: Millis = 30 * 24 * 60 * 60 * 1000;

/// The object at which a branch, a tag or a pull request was when we last made an event of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tip {
    pub(crate) name: String,
    pub(crate) object: String,
    /// The branch that a pull request was for. `None` until the watcher has seen the pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) base: Option<String>,
    /// Whether the ref has vanished together with others, and may come back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) missing: bool,
}

impl Tip {
    pub(crate) fn new(name: &str, object: &str) -> Self {
        Self { name: name.to_owned(), object: object.to_owned(), base: None, missing: false }
    }

    /// The ref of a pull request.
    pub(crate) fn of_pull(number: u64) -> String {
        format!("refs/pull/{number}/head")
    }

    pub(crate) fn pull_of(name: &str) -> Option<u64> {
        name.strip_prefix("refs/pull/")?.strip_suffix("/head")?.parse().ok()
    }

    /// The id of a ref's document.
    pub(crate) fn id(repository: &str, name: &str) -> String {
        format!("{repository}/{}", &blake3::hash(name.as_bytes()).to_hex()[..32])
    }

    pub(crate) fn save(&self, repository: &str, changes: &mut DocumentChanges) {
        let expires = self.missing.then(|| wall_ms() + MISSING_KEEP_MS);
        changes.insert((Kind::Tip, Self::id(repository, &self.name)), Some(Document::of(self, expires)));
    }

    pub(crate) fn remove(repository: &str, name: &str, changes: &mut DocumentChanges) {
        changes.insert((Kind::Tip, Self::id(repository, name)), None);
    }

    pub(crate) fn by_name(tips: Vec<Self>) -> BTreeMap<String, Self> {
        tips.into_iter().map(|tip| (tip.name.clone(), tip)).collect()
    }
}
