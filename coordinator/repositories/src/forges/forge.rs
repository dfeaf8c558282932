//! The API of one repository, and the requests from which all calls to it are built.

use std::time::Duration;

use longshore_protocol::process::watch;
use longshore_protocol::secret::SecretValue;
use parking_lot::Mutex;
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::budget::Poller;
use super::client::{Client, ForgeError, Reusable};
use super::host::Host;
use super::identity::{Expected, LastAbout, Location};
use crate::git::Address;

/// The pages of one list that are read. A page has 100 entries; on Gitea, whose operator decides, usually 50.
const PAGES_MAX: u32 = 100;

/// The API of one repository. Its methods may run concurrently, and each may be repeated after a failure.
pub struct Forge {
    pub(super) client: Client,
    pub(super) host: Box<dyn Host>,
    /// Only [`about`](Self::about) changes it.
    pub(super) location: watch::Sender<Location>,
    /// `None` after a request for the description has failed without an answer about the repository.
    pub(super) last_about: Mutex<Option<LastAbout>>,
    poller: Poller,
}

impl Forge {
    pub(super) fn new(client: Client, host: Box<dyn Host>, address: Address, expected: Expected) -> Self {
        let location = watch::Sender::new(Location { address, expected });
        Self { poller: client.budget.poller(), client, host, location, last_about: Mutex::default() }
    }

    /// Returns the time until the next poll, which sends so many `requests`. That is longer than `wanted` if the polls
    /// of all repositories with our token would otherwise exceed the host's rate limit.
    pub fn poll_interval(&self, wanted: Duration, requests: u32) -> Duration {
        self.client.dialect.points_per_minute.map_or(wanted, |limit| self.poller.interval(wanted, requests, limit))
    }

    /// Whether our token reads no private repository but this one.
    pub fn has_narrow_token(&self) -> bool {
        self.host.has_narrow_token()
    }

    pub(super) async fn token(&self) -> Result<SecretValue, ForgeError> {
        self.host.token(self).await
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ForgeError> {
        self.call(Method::GET, path, None).await
    }

    /// `path` is below the repository's.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, ForgeError> {
        let path = self.location().path() + path;
        self.noting_refusal(self.client.call(method, &path, &self.token().await?, body).await)
    }

    /// Reads all pages of a list, by conditional requests. `path` ends with `?` or `&`.
    pub(super) async fn list<T: Reusable>(&self, path: &str) -> Result<Vec<T>, ForgeError> {
        let first = format!("{}{path}{}=100", self.location().path(), self.client.dialect.page_size_parameter);
        let mut full_page = self.client.dialect.full_page_min;
        let mut all = Vec::new();
        for page in 1..=PAGES_MAX {
            let answer = self.client.get_conditionally(&format!("{first}&page={page}"), &self.token().await?).await;
            let entries: Vec<T> = self.noting_refusal(answer)?;
            let count = entries.len();
            all.extend(entries);
            if count < full_page {
                break;
            }
            full_page = count;
        }
        Ok(all)
    }

    fn noting_refusal<T>(&self, answer: Result<T, ForgeError>) -> Result<T, ForgeError> {
        if let Err(ForgeError::Denied(_)) = answer {
            self.host.forget_token();
        }
        answer
    }
}
