//! The stored record of a repository, its credentials and the state of its webhook.

use longshore_core::journal::Millis;
use longshore_protocol::secret::{Sealed, SecretValue};
use longshore_storage::store::documents::{Kind, StringKeyed};
use longshore_wire::repositories::{Access, Overview, Repository};
use serde::{Deserialize, Serialize};

use crate::secrets::SecretsKey;

/// The default polling interval for a repository without a webhook.
pub const POLL_MS: Millis = 15_000;

/// The default polling interval while the webhook works. Polls then only make up for lost deliveries.
pub const POLL_BESIDE_WEBHOOK_MS: Millis = 5 * 60_000;

/// Whether the deliveries of a repository's webhook arrive.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HookState {
    /// No delivery has arrived since the webhook was registered.
    Untested,
    /// Deliveries are arriving.
    Working,
    /// The webhook seems to be broken: polling found a new push, and no webhook delivery has arrived since then.
    Silent,
}

/// A repository's credentials. They are stored encrypted with the coordinator's secrets key.
#[derive(Serialize, Deserialize)]
pub struct Credentials {
    /// How the coordinator authenticates to the Git host.
    pub access: Access,
    /// The key with which the Git host signs its webhook deliveries.
    pub webhook_secret: SecretValue,
}

/// A connected repository, as it is stored in the database.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredRepository {
    /// The repository's address and settings, without credentials.
    pub repository: Repository,
    sealed: Sealed,
}

impl StoredRepository {
    /// Creates the document, and encrypts the credentials with `key`.
    pub fn new(repository: Repository, credentials: &Credentials, key: &SecretsKey) -> Self {
        Self { sealed: key.seal_own(&repository.id, credentials), repository }
    }

    /// Decrypts the credentials. The error is a message for the operator.
    pub fn credentials(&self, key: Option<&SecretsKey>) -> Result<Credentials, &'static str> {
        let opened = key.and_then(|key| key.open_own(&self.repository.id, &self.sealed));
        opened.ok_or("its token was stored under another --secrets-key than the coordinator has; add it again")
    }
}

/// The connected repositories, by id.
pub struct StoredRepositories;

impl StringKeyed for StoredRepositories {
    const KIND: Kind = Kind::Repository;
    type Value = StoredRepository;
}

/// The repositories that were removed, by id and without their credentials.
pub struct RemovedRepositories;

impl StringKeyed for RemovedRepositories {
    const KIND: Kind = Kind::RemovedRepository;
    type Value = Repository;
}

/// The state of each repository's webhook, by the repository's id.
pub struct HookStates;

impl StringKeyed for HookStates {
    const KIND: Kind = Kind::HookState;
    type Value = HookState;
}

/// The overview of each repository's default branch, by the repository's id.
pub struct Overviews;

impl StringKeyed for Overviews {
    const KIND: Kind = Kind::Overview;
    type Value = Overview;
}
