//! Decides whether a pull request is trusted.

use longshore_documents::repositories::Tip;
use longshore_wire::repositories::trigger::{Pull, is_dependabots_branch};

/// What git and the Git host say about an open pull request.
pub(crate) struct Facts<'a> {
    pub(crate) number: u64,
    pub(crate) author: &'a str,
    pub(crate) branch: &'a str,
    pub(crate) base: &'a str,
    /// Whether the commit is on `branch` in the repository itself, to which only people with write access can push.
    pub(crate) is_on_own_branch: bool,
    pub(crate) author_may_write: bool,
    /// Whether the author works on the repository, or has had a change merged.
    pub(crate) author_is_known: bool,
}

/// Decides whether a pull request is trusted, which requires both a trusted commit and a trusted author. The author
/// matters because anybody with read access can open a pull request from `main`, and so choose when its steps run, with
/// which base and which title.
pub(crate) fn judge(facts: &Facts<'_>) -> Pull {
    // Do not treat Dependabot's pull requests as forks, so that they run in the repository's pools. Their runs are
    // recognised by the branch name, and get no secrets.
    let is_dependabots = facts.author == "dependabot[bot]" && is_dependabots_branch(facts.branch);
    let is_own = facts.is_on_own_branch && (facts.author_may_write || is_dependabots);
    Pull {
        number: facts.number,
        branch: if is_own { facts.branch.to_owned() } else { format!("{}:{}", facts.author, facts.branch) },
        base: facts.base.to_owned(),
        fork: !is_own,
        needs_approval: !is_own && !facts.author_is_known,
        approved_by: None,
    }
}

/// Whether an event already exists for this commit and base branch. `tip` is the pull request's stored position. If
/// `tip` has no base, it matches any base.
pub(crate) fn is_current(tip: Option<&Tip>, commit: &str, base: &str) -> bool {
    tip.is_some_and(|tip| tip.object == commit && tip.base.as_ref().is_none_or(|known| known == base))
}

/// Returns the pull request that a branch of GitHub's merge queue tests. Such a branch is named
/// `gh-readonly-queue/BASE/pr-NUMBER-COMMIT`. It is treated as a pull request, because the queue waits for the same
/// statuses that the base branch requires of pull requests.
pub(crate) fn in_merge_queue(reference: &str) -> Option<Pull> {
    let branch = reference.strip_prefix("refs/heads/")?;
    let (base, entry) = branch.strip_prefix("gh-readonly-queue/")?.rsplit_once('/')?;
    let (number, _) = entry.strip_prefix("pr-")?.split_once('-')?;
    Some(Pull {
        number: number.parse().ok()?,
        branch: branch.to_owned(),
        base: base.to_owned(),
        fork: false,
        needs_approval: false,
        approved_by: None,
    })
}
