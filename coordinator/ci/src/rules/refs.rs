//! What it means that a branch or a tag is no longer where its tip says.

use std::collections::BTreeMap;

use longshore_documents::repositories::Tip;
use longshore_repositories::git::Refs;

/// The branches and tags that the remote no longer has.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Gone {
    /// Somebody has deleted this one. Pushing it again is a new event, which is how people release a tag again.
    Deleted(String),
    /// These, if any, have vanished at once, as during a restore or a migration. One that returns unchanged is no event.
    Missing(Vec<Tip>),
}

pub(crate) fn gone(tips: &BTreeMap<String, Tip>, refs: &Refs) -> Gone {
    let is_gone = |tip: &&Tip| !tip.missing && Tip::pull_of(&tip.name).is_none() && !refs.contains_key(&tip.name);
    match tips.values().filter(is_gone).collect::<Vec<_>>().as_slice() {
        [only] if !refs.is_empty() => Gone::Deleted(only.name.clone()),
        several => Gone::Missing(several.iter().map(|tip| Tip { missing: true, ..(*tip).clone() }).collect()),
    }
}

/// A commit that a delivery names, and that is not the newest of its branch.
pub(crate) struct Delivered {
    pub(crate) commit: String,
    /// Whether the branch's tip is at this commit or beyond it.
    pub(crate) is_handled: bool,
    pub(crate) is_on_branch: bool,
}

/// The object that a ref's next event is for, if it has one. `newest` is where the ref is now. A delivery's commit comes
/// first, so that each of several quick pushes has its run.
pub(crate) fn next_object<'a>(tip: Option<&Tip>, newest: &'a str, delivered: Option<&'a Delivered>) -> Option<&'a str> {
    let object = match delivered.filter(|delivered| delivered.is_on_branch) {
        Some(Delivered { is_handled: true, .. }) => return None,
        Some(Delivered { commit, .. }) => commit,
        None => newest,
    };
    tip.is_none_or(|tip| tip.object != object).then_some(object)
}
