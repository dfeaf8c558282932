//! [`Forge`] is the API client for one repository. It delegates whatever differs between Git hosts to a [`Host`].

use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_documents::repositories::Status;
use longshore_protocol::process::watch;
use longshore_protocol::secret::SecretValue;
use parking_lot::Mutex;
use reqwest::Method;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tokio::time::Instant;

use super::budget::{Poller, Purpose};
use super::client::{Client, Reusable};
use super::error::ForgeError;
use super::job::{Registration, WorkflowRun};
use super::location::{Expected, LastAbout, Location};
use super::pull_request::PullRequest;
use crate::git::Address;

pub(super) type Answer<'a, T> = BoxFuture<'a, Result<T, ForgeError>>;

/// A repository in the list of its organisation.
#[derive(Clone, serde::Deserialize)]
pub(super) struct Listed {
    pub(super) name: String,
    #[serde(default)]
    pub(super) archived: bool,
}

/// One kind of Git host, with our credentials for one repository there.
///
/// Only [`Forge`] calls these methods. It passes itself, so that they can send requests about its repository, and it
/// checks that the repository still has the name that those requests use. Any methods may run concurrently. A call that
/// fails or is dropped may have taken effect, and may be repeated.
pub(super) trait Host: Send + Sync {
    /// Returns a token for the API and for git, which does not expire within the next few minutes.
    fn token<'a>(&'a self, forge: &'a Forge) -> Answer<'a, SecretValue>;

    /// Returns whether the token is restricted to this repository, and cannot read other private repositories.
    fn has_narrow_token(&self) -> bool {
        false
    }

    /// Called when the host has rejected the token. An implementation that can get a new token discards the old one.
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

    /// Sets a status on its commit, replacing an earlier status with the same context. Only `Passed` and `Skipped` may
    /// map to a state that allows a merge into a protected branch.
    fn report<'a>(&'a self, forge: &'a Forge, status: &'a Status, link: &'a str, summaries: &'a str) -> Answer<'a, ()>;

    /// Fails if the credentials do not allow [`report`](Self::report). It leaves no trace in the repository.
    fn check_reporting<'a>(&'a self, forge: &'a Forge) -> Answer<'a, ()>;

    /// Registers an ephemeral runner for this repository alone.
    fn register_runner<'a>(&'a self, forge: &'a Forge, name: &'a str, labels: &'a [String])
    -> Answer<'a, Registration>;

    /// Returns whether a run that looks like a push to `branch` really is one.
    fn confirms_branch<'a>(&'a self, forge: &'a Forge, run: &'a WorkflowRun, branch: &'a str) -> Answer<'a, bool>;

    /// Lists the repositories of the organisation `owner`, which need not have the one of `forge`.
    fn repositories_of<'a>(&'a self, forge: &'a Forge, owner: &'a str) -> Answer<'a, Vec<Listed>> {
        Box::pin(forge.list_organisation(owner))
    }

    /// Creates an active webhook that delivers the events which [`Hint`](crate::forges::delivery::Hint) reads, and
    /// those in `also`, as signed JSON. Each call creates another webhook, so the caller first removes the webhooks
    /// with this URL.
    fn create_hook<'a>(
        &'a self,
        forge: &'a Forge,
        url: &'a str,
        secret: &'a SecretValue,
        also: &'a [&str],
    ) -> Answer<'a, ()>;

    /// Configures the Git host to send a webhook to `url` when somebody clicks a Re-run button. On a host with such
    /// buttons, the existing webhook must be enabled and must point to `public_url` or `url`. Otherwise this changes
    /// nothing and returns `false`.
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

/// The API of one repository. Its methods may run concurrently, and each may be repeated after a failure.
pub struct Forge {
    pub(super) client: Client,
    pub(super) host: Box<dyn Host>,
    /// The repository's current address and identity. Only [`about`](Self::about) changes them.
    pub(super) location: watch::Sender<Location>,
    /// The cached result of the last request for the repository's metadata ([`about`](Self::about)). It is `None` if
    /// that request failed in a way that does not tell whether the repository exists.
    pub(super) last_about: Mutex<Option<LastAbout>>,
    /// The time by which the requests of [`shared_about`](Self::shared_about) so far fit into their rate. Its callers
    /// take turns with this lock.
    pub(super) shared_abouts_fit_at: tokio::sync::Mutex<Instant>,
    poller: Poller,
}

impl Forge {
    pub(super) fn new(client: Client, host: Box<dyn Host>, address: Address, expected: Expected) -> Self {
        let location = watch::Sender::new(Location { address, expected });
        Self {
            poller: client.budget.poller(),
            client,
            host,
            location,
            last_about: Mutex::default(),
            shared_abouts_fit_at: Instant::now().into(),
        }
    }

    /// Returns the time until the next poll, given that a poll sends `requests` requests. The time is longer than
    /// `wanted` if the polls of all repositories with our token would otherwise exceed the host's rate limit.
    pub fn poll_interval(&self, wanted: Duration, requests: u32) -> Duration {
        self.client.dialect.points_per_minute.map_or(wanted, |limit| self.poller.interval(wanted, requests, limit))
    }

    /// How long polls must wait from now on, so that the rate limits have room for runners and statuses.
    pub fn poll_pause(&self) -> Duration {
        self.client.dialect.points_per_minute.map_or_default(|limit| self.client.budget.poll_pause(limit))
    }

    /// Fails while the rate limit allows no request at all.
    pub fn check_not_limited(&self) -> Result<(), ForgeError> {
        self.client.budget.check_not_limited()
    }

    /// Whether our token is restricted to this repository, and cannot read other private repositories.
    pub fn has_narrow_token(&self) -> bool {
        self.host.has_narrow_token()
    }

    pub(super) async fn token(&self) -> Result<SecretValue, ForgeError> {
        self.host.token(self).await
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ForgeError> {
        self.call(Method::GET, path, None).await
    }

    /// Sends a request to `path`, which is relative to the repository's API path.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, ForgeError> {
        let path = self.location().path() + path;
        self.noting_refusal(self.client.call(method, &path, &self.token().await?, body).await)
    }

    /// Like [`get`](Self::get), by a conditional request. Use it for what is read repeatedly.
    pub(super) async fn get_conditionally<T: Reusable>(&self, purpose: Purpose, path: &str) -> Result<T, ForgeError> {
        let path = self.location().path() + path;
        self.noting_refusal(self.client.get_conditionally(purpose, &path, &self.token().await?).await)
    }

    /// Like [`call`](Self::call), for a request that creates or changes a status, a check or a webhook.
    pub(super) async fn write_content(&self, method: Method, path: &str, body: Value) -> Result<(), ForgeError> {
        let path = self.location().path() + path;
        let token = self.token().await?;
        let written = self.client.call_for::<IgnoredAny>(Purpose::Content, method, &path, &token, Some(body)).await;
        self.noting_refusal(written).map(drop)
    }

    /// Reads all pages of a list, by conditional requests. `path` ends with `?` or `&`.
    pub(super) async fn list<T: Reusable>(&self, path: &str) -> Result<Vec<T>, ForgeError> {
        self.list_in::<Vec<T>, T>(Purpose::Work, path).await
    }

    /// Like [`list`](Self::list), for pages of the type `P`.
    pub(super) async fn list_in<P: Reusable + Into<Vec<T>>, T>(
        &self,
        purpose: Purpose,
        path: &str,
    ) -> Result<Vec<T>, ForgeError> {
        let path = self.location().path() + path;
        self.noting_refusal(self.client.pages::<P, T>(purpose, &path, &self.token().await?).await)
    }

    fn noting_refusal<T>(&self, answer: Result<T, ForgeError>) -> Result<T, ForgeError> {
        if let Err(ForgeError::Denied(_)) = answer {
            self.host.forget_token();
        }
        answer
    }

    pub(super) async fn list_organisation(&self, owner: &str) -> Result<Vec<Listed>, ForgeError> {
        self.client.pages::<Vec<_>, _>(Purpose::Work, &format!("/orgs/{owner}/repos?"), &self.token().await?).await
    }
}
