//! Finds a repository by its identity. git and most of the API take only its name, which anybody can register once the
//! repository or its owner has been renamed.

use std::time::Duration;

use jiff::Timestamp;
use longshore_core::journal::Millis;
use longshore_protocol::secret::SecretValue;
use longshore_wire::repositories::{Identity, Repository};
use serde::Deserialize;
use tokio::time::Instant;

use super::client::{Client, ForgeError};
use super::forge::Forge;
use crate::git::Address;

/// For so long at most, a missing repository is not asked for again. GitHub counts each such request, so a few deleted
/// repositories would otherwise use up the hourly limit of all.
const MISSING_AGE_MAX: Duration = Duration::from_mins(2);

/// The last description of a repository, or the answer that the repository is missing.
#[derive(Clone)]
pub(super) struct LastAbout {
    answer: Result<About, ForgeError>,
    asked_at: Instant,
}

/// What a forge says about a repository.
#[derive(Clone, Deserialize)]
pub struct About {
    id: u64,
    created_at: Timestamp,
    /// `OWNER/NAME`.
    full_name: String,
    pub default_branch: String,
    private: bool,
    #[serde(default)]
    owner: Owner,
    /// The rights of the account that has asked.
    #[serde(default)]
    pub(super) permissions: Permissions,
}

#[derive(Clone, Default, Deserialize)]
struct Owner {
    /// Where owners can be hidden, their public repositories are hidden with them.
    visibility: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Permissions {
    pub(super) pull: bool,
    pub(super) push: bool,
}

/// Which repository a connection is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    /// Whichever is at the address, because an admin is adding it.
    Any,
    /// One that was connected at this time, and stored without its identity. A younger one has only taken its name.
    CreatedBefore(Millis),
    Known(Identity),
}

/// A repository, and where it was last seen.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) address: Address,
    pub(super) expected: Expected,
}

impl Forge {
    /// Describes the repository, and never another one that has taken its name. If the repository was renamed or
    /// transferred, all later requests go to its new address.
    pub async fn about(&self) -> Result<About, ForgeError> {
        let asked_at = Instant::now();
        let before = self.location();
        *self.last_about.lock() = None;
        let about = before.find(&self.client, &self.token().await?).await.inspect_err(|error| {
            // After a transfer, the repository is hidden from a token that was issued for its old owner.
            if matches!(error, ForgeError::Denied(_) | ForgeError::NotFound | ForgeError::Replaced) {
                self.host.forget_token();
            }
            // With another token, the answer may differ at once.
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

    /// Like [`about`](Self::about), but reuses a description that is younger than `age_max`, and a recent answer that
    /// the repository is missing.
    pub async fn about_within(&self, age_max: Duration) -> Result<About, ForgeError> {
        let last = self.last_about.lock().clone();
        let missing_age_max = self.idle_about_age().min(MISSING_AGE_MAX);
        match last {
            Some(LastAbout { answer: Ok(about), asked_at }) if asked_at.elapsed() < age_max => Ok(about),
            Some(LastAbout { answer: Err(error), asked_at }) if asked_at.elapsed() < missing_age_max => Err(error),
            _ => self.about().await,
        }
    }

    /// How long a description should be reused while nothing happens in the repository.
    pub fn idle_about_age(&self) -> Duration {
        self.client.dialect.idle_about_age
    }

    /// Fails unless the repository is still at `used`. What was read from an address counts only after this check.
    pub async fn confirm(&self, used: &Address) -> Result<(), ForgeError> {
        self.about().await?;
        if self.address() == *used { Ok(()) } else { Err(ForgeError::Moved) }
    }

    /// Where the repository was last seen.
    pub fn address(&self) -> Address {
        self.location().address
    }

    /// `None` until the first contact, if the identity was not stored.
    pub fn identity(&self) -> Option<Identity> {
        match self.location().expected {
            Expected::Known(identity) => Some(identity),
            Expected::Any | Expected::CreatedBefore(_) => None,
        }
    }

    /// Waits until the forge has named another address than `stored` has, or the identity that `stored` lacks.
    pub async fn outdates(&self, stored: &Repository) {
        let expected = Expected::of(stored);
        let mut location = self.location.subscribe();
        location.wait_for(|now| now.expected != expected || now.address.url() != stored.url).await.ok();
    }

    pub(super) fn location(&self) -> Location {
        self.location.borrow().clone()
    }
}

impl Location {
    /// Asks for the repository by its name, and by its id if the name no longer leads to it.
    pub(super) async fn find(&self, client: &Client, token: &SecretValue) -> Result<About, ForgeError> {
        let error = match client.get_conditionally(&self.path(), token).await {
            Ok(about) if self.expected.fits(&about) => return Ok(about),
            Ok(_) => ForgeError::Replaced,
            Err(error @ (ForgeError::NotFound | ForgeError::Denied(_))) => error,
            Err(error) => return Err(error),
        };
        let Expected::Known(Identity { id, .. }) = self.expected else { return Err(error) };
        match client.get_conditionally(&format!("/repositories/{id}"), token).await {
            Ok(about) if self.expected.fits(&about) => Ok(about),
            Ok(_) | Err(ForgeError::NotFound | ForgeError::Denied(_)) => Err(error),
            Err(error) => Err(error),
        }
    }

    /// `/repos/OWNER/NAME`.
    pub(super) fn path(&self) -> String {
        format!("/repos/{}", self.address.on_forge().unwrap_or_default().1)
    }

    /// The address under another `OWNER/NAME`. It stays on the same forge, whatever that forge answers.
    pub(super) fn renamed(&self, full_name: &str) -> Result<Address, ForgeError> {
        let (root, name) = self.address.on_forge().unwrap_or_default();
        if name.eq_ignore_ascii_case(full_name) {
            return Ok(self.address.clone());
        }
        Address::parse(&format!("{root}/{full_name}.git")).map_err(ForgeError::Unreadable)
    }
}

impl Expected {
    pub fn of(stored: &Repository) -> Self {
        stored.identity.map_or(Self::CreatedBefore(stored.added_at_ms), Self::Known)
    }

    pub fn allows(self, found: Identity) -> bool {
        match self {
            Self::Any => true,
            Self::CreatedBefore(added_at_ms) => found.created_at_ms <= added_at_ms,
            Self::Known(identity) => found == identity,
        }
    }

    fn fits(self, about: &About) -> bool {
        self.allows(about.identity())
    }
}

impl About {
    pub fn is_private(&self) -> bool {
        self.private || self.owner.visibility.as_ref().is_some_and(|it| it != "public")
    }

    fn identity(&self) -> Identity {
        Identity { id: self.id, created_at_ms: self.created_at.as_millisecond().try_into().unwrap_or_default() }
    }
}
