//! Everything that CI needs from git and from a Git host, as one trait. `connected` implements it with a mirror and the
//! Git host's API, and the simulator with a repository in memory.

pub(crate) mod connected;
mod submodule_access;

use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_documents::repositories::Status;
use longshore_pipeline::Triggers;
use longshore_repositories::forges::{ForgeError, PullRequest};
use longshore_repositories::git::{CheckedOut, Commit, GitError, Refs};
use longshore_wire::repositories::trigger::Trigger;

/// Why a call to an [`Upstream`] failed.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// A git command has failed.
    #[error(transparent)]
    Git(#[from] GitError),
    /// The Git host's API has failed.
    #[error(transparent)]
    Forge(#[from] ForgeError),
}

/// The future that most methods of [`Upstream`] return.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, UpstreamError>>;

/// The settings of a repository that CI needs.
pub struct Description {
    /// The branch that a clone checks out; empty if there is none.
    pub default_branch: String,
    /// Whether the Git host hides the repository from anonymous visitors.
    pub is_private: bool,
}

/// Access to one repository. Only [`report`](Self::report) may run concurrently with another method. Any call may be
/// dropped, or repeated after a failure. Questions about commits are answered from what has been fetched.
pub trait Upstream: Send + Sync {
    /// Returns the repository's settings, which may be some minutes old unless they must be `fresh`.
    fn describe(&self, fresh: bool) -> Answer<'_, Description>;

    /// Fetches all branches and tags, and returns them. Fails if another repository has taken this one's name.
    fn fetch(&self) -> Answer<'_, Refs>;

    /// Fetches a commit that is on no branch. It is no error if the remote lacks it.
    fn fetch_commit<'a>(&'a self, id: &'a str) -> Answer<'a, ()>;

    /// Frees the disk space of Git objects that are no longer needed.
    fn collect_garbage(&self) -> BoxFuture<'_, ()>;

    /// Looks up a commit by its id. If `id` identifies a tag object, returns the tagged commit.
    fn commit<'a>(&'a self, id: &'a str) -> Answer<'a, Option<Commit>>;

    /// Returns whether `new` is `old` or one of its descendants; `false` if either is missing.
    fn leads_to<'a>(&'a self, old: &'a str, new: &'a str) -> Answer<'a, bool>;

    /// Returns the newest common ancestor of two commits or refs.
    fn merge_base<'a>(&'a self, one: &'a str, other: &'a str) -> Answer<'a, Option<String>>;

    /// Returns the paths that differ in the range `A..B` or `A...B`; `None` if they are unknown or too many.
    fn changed<'a>(&'a self, range: &'a str) -> Answer<'a, Option<Vec<String>>>;

    /// Returns the names of the files directly in a directory of a commit, each with its id. A symlink has no id.
    fn files_in<'a>(&'a self, commit: &'a str, dir: &'a str) -> Answer<'a, Vec<(String, Option<String>)>>;

    /// Returns the text of the file with this blob id. The inner error is a message that tells the file's author what
    /// is wrong with it.
    fn text<'a>(&'a self, id: &'a str) -> Answer<'a, Result<String, String>>;

    /// Checks out an event's commit according to the pipeline file's `checkout` settings. The checkout includes only
    /// content that the event is allowed to read.
    fn check_out<'a>(&'a self, trigger: &'a Trigger, on: &'a Triggers) -> Answer<'a, CheckedOut>;

    /// Lists the open pull requests. The list may be incomplete, so only [`pull`](Self::pull) proves that a pull
    /// request is closed.
    fn open_pulls(&self) -> Answer<'_, Vec<PullRequest>>;

    /// Returns a pull request, unless it was deleted.
    fn pull(&self, number: u64) -> Answer<'_, Option<PullRequest>>;

    /// Returns whether the author of a pull request may push to the repository.
    fn author_may_write<'a>(&'a self, pull: &'a PullRequest) -> Answer<'a, bool>;

    /// Returns whether the author of a pull request works on the repository, or has had a change merged.
    fn knows_author<'a>(&'a self, pull: &'a PullRequest) -> Answer<'a, bool>;

    /// Returns whether [`report`](Self::report) displays step summaries.
    fn shows_summaries(&self) -> bool;

    /// Sets a commit status on the Git host, replacing any earlier status with the same name. Returns whether the Git
    /// host has the commit.
    fn report<'a>(&'a self, status: &'a Status, link: &'a str, summaries: &'a str) -> Answer<'a, bool>;

    /// Returns the time until the next poll, which is longer than `wanted` if a rate limit requires that.
    fn poll_interval(&self, wanted: Duration, requests: u32) -> Duration;
}

impl std::fmt::Debug for dyn Upstream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Upstream")
    }
}
