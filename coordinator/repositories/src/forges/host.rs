//! The interface that each kind of Git host implements, in a folder of its own.

use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_documents::repositories::Status;
use longshore_protocol::secret::SecretValue;

use super::client::ForgeError;
use super::forge::Forge;
use super::pulls::PullRequest;

pub(super) type Answer<'a, T> = BoxFuture<'a, Result<T, ForgeError>>;

/// The facts about a host's API that hold for every repository and every token.
pub(super) struct Dialect {
    /// Derives the API's address from the address that browsers use. Neither ends with `/`.
    pub(super) api_url: fn(&str) -> String,
    /// Every request to the API carries these headers.
    pub(super) headers: &'static [(&'static str, &'static str)],
    /// A path below the API's address that only this kind of host answers.
    pub(super) probe_path: &'static str,
    /// The query parameter that sets the size of a list's pages.
    pub(super) page_size_parameter: &'static str,
    /// A page with fewer entries than this is the last one, however the host is configured.
    pub(super) full_page_min: usize,
    /// The OAuth scopes with which a person's token can read their name and their rights in repositories.
    pub(super) sign_in_scopes: Option<&'static str>,
    /// The points that one account may spend in a minute, if the host has such a limit.
    pub(super) points_per_minute: Option<u32>,
    /// How long the description of an idle repository is reused.
    pub(super) idle_about_age: Duration,
}

/// One kind of Git host, with our credentials for one repository there.
///
/// Only [`Forge`] calls these methods. It passes itself, so that they can send requests about its repository, and it
/// checks that the repository still has the name that those requests use. Any methods may run concurrently. A call that
/// fails or is dropped may have taken effect, and may be repeated.
pub(super) trait Host: Send + Sync {
    /// Returns a token for the API and for git, which does not expire within the next few minutes.
    fn token<'a>(&'a self, forge: &'a Forge) -> Answer<'a, SecretValue>;

    /// Returns whether that token reads no private repository but its own.
    fn has_narrow_token(&self) -> bool {
        false
    }

    /// Is called when the host has refused the token. An implementation that can get another one discards it.
    fn forget_token(&self) {}

    /// Returns whether the author of a pull request may push to the repository. The answer is `false` for a deleted
    /// account, for an App such as Dependabot, and whenever the host does not reveal the right.
    fn author_may_write<'a>(&'a self, forge: &'a Forge, pull: &'a PullRequest) -> Answer<'a, bool>;

    /// Returns whether the author of a pull request works on the repository, or has had a change merged into it.
    fn knows_author<'a>(&'a self, forge: &'a Forge, pull: &'a PullRequest) -> Answer<'a, bool>;

    /// Returns whether [`report`](Self::report) shows the summaries that it is given.
    fn shows_summaries(&self) -> bool {
        false
    }

    /// Shows a status on its commit, in place of an earlier one with the same context. Only `Passed` and `Skipped` may
    /// become something with which the host lets a commit into a protected branch.
    fn report<'a>(&'a self, forge: &'a Forge, status: &'a Status, link: &'a str, summaries: &'a str) -> Answer<'a, ()>;

    /// Fails if the credentials do not allow [`report`](Self::report). It leaves no trace in the repository.
    fn check_reporting<'a>(&'a self, forge: &'a Forge) -> Answer<'a, ()>;

    /// Creates an active webhook that delivers the events which [`Hint`](crate::forges::delivery::Hint) reads, as signed JSON. Each call
    /// creates another one, so the caller first removes those with this address.
    fn create_hook<'a>(&'a self, forge: &'a Forge, url: &'a str, secret: &'a SecretValue) -> Answer<'a, ()>;

    /// Has clicks on a status's Re-run button delivered to `url`. Returns `false`, and changes nothing, if statuses
    /// have such a button but its webhook is off or leads neither to `public_url` nor to `url`.
    fn route_reruns<'a>(
        &'a self,
        _forge: &'a Forge,
        _public_url: &'a str,
        _url: &'a str,
        _secret: &'a SecretValue,
    ) -> Answer<'a, bool> {
        Box::pin(async { Ok(true) })
    }
}
