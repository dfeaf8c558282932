//! Interprets the differences between the tips (the stored positions of refs) and the remote's current branches and
//! tags.

use std::collections::BTreeMap;

use longshore_documents::repositories::Tip;
use longshore_repositories::git::Refs;

/// The branches and tags that the remote no longer has.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Gone {
    /// This single ref was deleted. Pushing it again is a new event, which is how people redo the release of a tag.
    Deleted(String),
    /// These refs disappeared at the same time, as happens while a repository is restored or migrated. If one of them
    /// reappears at the same commit, no event is created. The list may be empty.
    Missing(Vec<Tip>),
}

pub(crate) fn gone(tips: &BTreeMap<String, Tip>, refs: &Refs) -> Gone {
    let is_gone = |tip: &&Tip| !tip.missing && Tip::pull_of(&tip.name).is_none() && !refs.contains_key(&tip.name);
    match tips.values().filter(is_gone).collect::<Vec<_>>().as_slice() {
        [only] if !refs.is_empty() => Gone::Deleted(only.name.clone()),
        several => Gone::Missing(several.iter().map(|tip| Tip { missing: true, ..(*tip).clone() }).collect()),
    }
}

/// A commit that a webhook delivery names, and that is not the newest commit of its branch.
pub(crate) struct Delivered {
    pub(crate) commit: String,
    /// Whether the commit was already processed, which means that the branch's stored position is this commit or one of
    /// its descendants.
    pub(crate) is_handled: bool,
    pub(crate) is_on_branch: bool,
}

/// Returns the id of the Git object for a ref's next event, or `None` if there is no new event. `newest` is the ref's
/// current position. The commit that a webhook has `delivered` takes precedence over `newest`, so that each of several
/// quick pushes gets a run.
pub(crate) fn next_object<'a>(tip: Option<&Tip>, newest: &'a str, delivered: Option<&'a Delivered>) -> Option<&'a str> {
    let object = match delivered.filter(|delivered| delivered.is_on_branch) {
        Some(Delivered { is_handled: true, .. }) => return None,
        Some(Delivered { commit, .. }) => commit,
        None => newest,
    };
    tip.is_none_or(|tip| tip.object != object).then_some(object)
}
