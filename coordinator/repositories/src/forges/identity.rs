//! Follows a repository across renames. Git and most API routes identify a repository only by name, and anybody can
//! register the old name after the repository or its owner was renamed.

use std::time::Duration;

use longshore_wire::repositories::{Identity, Repository};
use tokio::time::{Instant, sleep};

use super::error::ForgeError;
use super::forge::Forge;
use super::location::{About, Expected, LastAbout, Location};
use crate::git::Address;

/// The longest time for which a repository is cached as missing. Each request for a missing repository counts against
/// GitHub's hourly limit, so a few deleted repositories could otherwise exhaust it for all the others.
const MISSING_AGE_MAX: Duration = Duration::from_mins(2);

/// This many requests of [`Forge::shared_about`] may follow each other without a gap, so that a few jobs never wait.
const SHARED_BURST: u32 = 12;

impl Forge {
    /// Requests the repository's metadata from the Git host. Never returns the metadata of a different repository that
    /// has taken over the name. If the repository was renamed or transferred, all later requests go to its new address.
    pub async fn about(&self) -> Result<About, ForgeError> {
        let asked_at = Instant::now();
        let before = self.location();
        *self.last_about.lock() = None;
        let about = before.find(&self.client, &self.token().await?).await.inspect_err(|error| {
            // Discard the token. After a transfer, the repository is hidden from a token that was issued for its old
            // owner.
            if matches!(error, ForgeError::Denied(_) | ForgeError::NotFound | ForgeError::Replaced) {
                self.host.forget_token();
            }
            // Cache that the repository is missing, unless we authenticate as a GitHub App. An App gets a new token for
            // its next request, which may then succeed.
            if matches!(error, ForgeError::NotFound | ForgeError::Replaced) && !self.has_narrow_token() {
                *self.last_about.lock() = Some(LastAbout { answer: Err(error.clone()), asked_at });
            }
        })?;
        let now = Location { address: before.renamed(&about.full_name)?, expected: Expected::Known(about.identity()) };
        if now != before {
            self.location.send_replace(now);
        }
        *self.last_about.lock() = Some(LastAbout { answer: Ok(about.clone()), asked_at });
        Ok(about)
    }

    /// Like [`about`](Self::about), but returns cached metadata if it is younger than `age_max`. A recent "not found"
    /// result is also returned from the cache.
    pub async fn about_within(&self, age_max: Duration) -> Result<About, ForgeError> {
        let last = self.last_about.lock().clone();
        let missing_age_max = self.idle_about_age().min(MISSING_AGE_MAX);
        match last {
            Some(LastAbout { answer: Ok(about), asked_at }) if asked_at.elapsed() < age_max => Ok(about),
            Some(LastAbout { answer: Err(error), asked_at }) if asked_at.elapsed() < missing_age_max => Err(error),
            _ => self.about().await,
        }
    }

    /// Like [`about`](Self::about), for what every job needs. The result comes from a request that was sent after this
    /// call began, but callers share that request. If there are many calls, they wait a few seconds for each other.
    pub async fn shared_about(&self) -> Result<About, ForgeError> {
        let called_at = Instant::now();
        let mut fit_at = self.shared_abouts_fit_at.lock().await;
        let last = self.last_about.lock().clone();
        if let Some(last) = last.filter(|last| last.asked_at > called_at) {
            return last.answer;
        }
        let gap = self.client.dialect.shared_about_gap;
        let wait = fit_at.saturating_duration_since(Instant::now()).saturating_sub(gap * SHARED_BURST);
        if !wait.is_zero() {
            sleep(wait).await;
        }
        *fit_at = Instant::now().max(*fit_at) + gap;
        self.about().await
    }

    /// How long the result of [`about`](Self::about) should be reused while nothing happens in the repository.
    pub fn idle_about_age(&self) -> Duration {
        self.client.dialect.idle_about_age
    }

    /// Checks that the address `used` still belongs to this repository. Call this before trusting data that was read
    /// from that address, because another repository could have taken over the name.
    pub async fn confirm(&self, used: &Address) -> Result<(), ForgeError> {
        self.about().await?;
        if self.address() == *used { Ok(()) } else { Err(ForgeError::Moved) }
    }

    /// The repository's last known address, which changes if the repository is renamed.
    pub fn address(&self) -> Address {
        self.location().address
    }

    /// The repository's permanent identity at the Git host. Returns `None` if no identity was stored and the Git host
    /// has not reported one yet.
    pub fn identity(&self) -> Option<Identity> {
        match self.location().expected {
            Expected::Known(identity) => Some(identity),
            Expected::Any | Expected::CreatedBefore(_) => None,
        }
    }

    /// Waits until `stored` is out of date, because the Git host has reported a new address or a previously unknown
    /// identity.
    pub async fn outdates(&self, stored: &Repository) {
        let expected = Expected::of(stored);
        let mut location = self.location.subscribe();
        location.wait_for(|now| now.expected != expected || now.address.url() != stored.url).await.ok();
    }

    pub(super) fn location(&self) -> Location {
        self.location.borrow().clone()
    }
}
