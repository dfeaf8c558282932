//! A repository, and what we know of it.

use longshore_core::journal::Millis;
use longshore_protocol::secret::{Sealed, SecretValue};
use longshore_storage::store::documents::{Document, DocumentChanges, Kind};
use longshore_wire::repositories::{Access, Overview, Repository};
use serde::{Deserialize, Serialize};

use crate::secrets::SecretsKey;

/// How long a push waits without a webhook, by default.
pub const POLL_MS: Millis = 15_000;

/// Beside a webhook that works, polls only make up for lost deliveries.
pub const POLL_BESIDE_WEBHOOK_MS: Millis = 5 * 60_000;

/// Whether the deliveries of a repository's webhook arrive.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HookState {
    /// None has arrived since the webhook was registered.
    Untested,
    Working,
    /// A poll has found a push, and no delivery has arrived since.
    Silent,
}

/// What only a coordinator with the key of the secrets can read.
#[derive(Serialize, Deserialize)]
pub struct Credentials {
    pub access: Access,
    /// The forge signs its deliveries with it.
    pub webhook_secret: SecretValue,
}

/// The document of a repository.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredRepository {
    pub repository: Repository,
    sealed: Sealed,
}

impl StoredRepository {
    pub fn new(repository: Repository, credentials: &Credentials, key: &SecretsKey) -> Self {
        Self { sealed: key.seal_own(&repository.id, credentials), repository }
    }

    /// The error is for the operator.
    pub fn credentials(&self, key: Option<&SecretsKey>) -> Result<Credentials, &'static str> {
        let opened = key.and_then(|key| key.open_own(&self.repository.id, &self.sealed));
        opened.ok_or("its token was stored under another --secrets-key than the coordinator has; add it again")
    }
}

impl HookState {
    pub fn document(self, repository: &str) -> DocumentChanges {
        [((Kind::HookState, repository.to_owned()), Some(Document::of(&self, None)))].into()
    }
}

pub fn save_overview(overview: &Overview, repository: &str, changes: &mut DocumentChanges) {
    changes.insert((Kind::Overview, repository.to_owned()), Some(Document::of(overview, None)));
}
