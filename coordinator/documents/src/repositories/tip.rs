//! Stores the commit or tag object to which each Git ref pointed when the ref last caused an event.

use std::collections::BTreeMap;

use longshore_core::journal::Millis;
use longshore_protocol::process::wall_ms;
use longshore_storage::store::documents::{Collection, DocumentChanges, Kind};
use serde::{Deserialize, Serialize};

/// How long the last position of a missing ref is kept in case the ref returns. This is longer than it takes to restore
/// a Git host from a backup.
const MISSING_KEEP_MS: Millis = 30 * 24 * 60 * 60 * 1000;

/// The Git object to which a branch, tag or pull request pointed when its last event was created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tip {
    /// The ref's full name.
    pub name: String,
    /// The id of the commit or tag object.
    pub object: String,
    /// The base branch of a pull request. `None` until the watcher has seen the pull request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// Whether the ref disappeared from the Git host at the same time as other refs, and so may come back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
}

/// Identifies a ref.
#[derive(Clone, Copy)]
pub struct TipKey<'a> {
    /// The repository's id.
    pub repository: &'a str,
    /// The ref's full name.
    pub name: &'a str,
}

/// The last known position of every ref.
pub struct Tips;

impl Collection for Tips {
    const KIND: Kind = Kind::Tip;
    type Value = Tip;
    type Key<'a> = TipKey<'a>;

    fn id(key: TipKey<'_>) -> String {
        format!("{}/{}", key.repository, &blake3::hash(key.name.as_bytes()).to_hex()[..32])
    }
}

impl Tip {
    /// The tip of an existing ref, without a base branch.
    pub fn new(name: &str, object: &str) -> Self {
        Self { name: name.to_owned(), object: object.to_owned(), base: None, missing: false }
    }

    /// The ref of a pull request.
    pub fn of_pull(number: u64) -> String {
        format!("refs/pull/{number}/head")
    }

    /// The number of the pull request with this ref. `None` for any other ref.
    pub fn pull_of(name: &str) -> Option<u64> {
        name.strip_prefix("refs/pull/")?.strip_suffix("/head")?.parse().ok()
    }

    /// Adds this ref's position to `changes`. If the ref is missing on the Git host, the stored position gets an expiry
    /// time.
    pub fn save(&self, repository: &str, changes: &mut DocumentChanges) {
        let expires = self.missing.then(|| wall_ms() + MISSING_KEEP_MS);
        changes.extend(Tips::put(TipKey { repository, name: &self.name }, self, expires));
    }

    /// Adds the deletion of a ref's tip to `changes`.
    pub fn remove(repository: &str, name: &str, changes: &mut DocumentChanges) {
        changes.extend(Tips::delete(TipKey { repository, name }));
    }

    /// Indexes tips by the names of their refs.
    pub fn by_name(tips: Vec<Self>) -> BTreeMap<String, Self> {
        tips.into_iter().map(|tip| (tip.name.clone(), tip)).collect()
    }
}
