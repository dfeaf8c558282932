//! Finds a repository at its Git host, and checks that it is the expected repository.

use jiff::Timestamp;
use longshore_core::journal::Millis;
use longshore_protocol::secret::SecretValue;
use longshore_wire::repositories::{Identity, Repository};
use serde::Deserialize;
use tokio::time::Instant;

use super::budget::Purpose;
use super::client::Client;
use super::error::ForgeError;
use crate::git::Address;

/// The cached result of the last request for a repository's metadata. It can be a "not found" error.
#[derive(Clone)]
pub(super) struct LastAbout {
    pub(super) answer: Result<About, ForgeError>,
    pub(super) asked_at: Instant,
}

/// What a Git host says about a repository.
#[derive(Clone, Deserialize)]
pub struct About {
    id: u64,
    created_at: Timestamp,
    /// The repository's name in the form `OWNER/NAME`.
    pub(super) full_name: String,
    /// The branch that a clone checks out.
    pub default_branch: String,
    private: bool,
    allow_forking: Option<bool>,
    has_pull_requests: Option<bool>,
    #[serde(default)]
    owner: Owner,
    /// The permissions of the account that sent the request.
    #[serde(default)]
    pub(super) permissions: Permissions,
}

#[derive(Clone, Default, Deserialize)]
struct Owner {
    /// The owner's visibility, on hosts that have this setting. Even the public repositories of a hidden owner are
    /// hidden.
    visibility: Option<String>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Permissions {
    pub(super) pull: bool,
    pub(super) push: bool,
}

/// How to check that the repository at an address is the one that was originally connected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expected {
    /// Any repository at the address is accepted, because an admin is adding it.
    Any,
    /// The repository was connected at this time, but its id was not stored. A repository that was created after this
    /// time must be a different one that has taken over the name.
    CreatedBefore(Millis),
    Known(Identity),
}

/// A repository's expected identity and its last known address.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) address: Address,
    pub(super) expected: Expected,
}

impl Location {
    /// Requests the repository's metadata by name. If the name no longer belongs to this repository, requests the
    /// metadata by id.
    pub(super) async fn find(&self, client: &Client, token: &SecretValue) -> Result<About, ForgeError> {
        let error = match client.get_conditionally(Purpose::Work, &self.path(), token).await {
            Ok(about) if self.expected.fits(&about) => return Ok(about),
            Ok(_) => ForgeError::Replaced,
            Err(error @ (ForgeError::NotFound | ForgeError::Denied(_))) => error,
            Err(error) => return Err(error),
        };
        let Expected::Known(Identity { id, .. }) = self.expected else { return Err(error) };
        match client.get_conditionally(Purpose::Work, &format!("/repositories/{id}"), token).await {
            Ok(about) if self.expected.fits(&about) => Ok(about),
            Ok(_) | Err(ForgeError::NotFound | ForgeError::Denied(_)) => Err(error),
            Err(error) => Err(error),
        }
    }

    /// The repository's API path, `/repos/OWNER/NAME`.
    pub(super) fn path(&self) -> String {
        format!("/repos/{}", self.address.on_forge().unwrap_or_default().1)
    }

    /// Returns the repository's address after a rename to `full_name` (`OWNER/NAME`). The result is always on the same
    /// Git host, whatever `full_name` contains.
    pub(super) fn renamed(&self, full_name: &str) -> Result<Address, ForgeError> {
        let (root, name) = self.address.on_forge().unwrap_or_default();
        if name.eq_ignore_ascii_case(full_name) {
            return Ok(self.address.clone());
        }
        Address::parse(&format!("{root}/{full_name}.git")).map_err(ForgeError::Unreadable)
    }
}

impl Expected {
    pub(crate) fn of(stored: &Repository) -> Self {
        stored.identity.map_or(Self::CreatedBefore(stored.added_at_ms), Self::Known)
    }

    pub(crate) fn allows(self, found: Identity) -> bool {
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
    /// Whether somebody who may only read the repository could open a pull request. Gitea cannot forbid forks.
    pub fn takes_forks(&self) -> bool {
        self.has_pull_requests != Some(false) && !(self.private && self.allow_forking == Some(false))
    }

    /// Whether the repository or its owner is hidden from anonymous visitors.
    pub fn is_private(&self) -> bool {
        self.private || self.owner.visibility.as_ref().is_some_and(|it| it != "public")
    }

    pub(super) fn identity(&self) -> Identity {
        Identity { id: self.id, created_at_ms: self.created_at.as_millisecond().try_into().unwrap_or_default() }
    }
}
