//! Keeps each stored record tied to its original repository, across renames and when an address is added again.

use longshore_documents::repositories::{RemovedRepositories, StoredRepositories, StoredRepository};
use longshore_service::ServiceError;
use longshore_storage::store::documents::Collection as _;
use longshore_wire::repositories::{Identity, Repository, forge_of, id_of};

use crate::Repositories;
use crate::forges::{Expected, Forge};

/// Whether a repository that is being added reuses a stored record or gets a new one.
pub(crate) enum Record {
    /// The repository's current record, or the record that it had before it was removed.
    Own(Box<Repository>),
    /// The repository gets a new record. `label` will identify its runs, and is not used by any other repository.
    New { label: String },
}

impl Record {
    pub(crate) fn label(&self) -> &str {
        match self {
            Self::Own(repository) => repository.label(),
            Self::New { label } => label,
        }
    }
}

impl Repositories {
    /// Saves the address and the identity that the Git host has reported, unless the record has changed meanwhile.
    pub async fn save_location(&self, stored: &StoredRepository, forge: &Forge) -> Result<(), ServiceError> {
        let _alone = self.repository_edits.lock().await;
        let id = &stored.repository.id;
        let mut moved = stored.clone();
        let address = forge.address();
        moved.repository.move_to(address.name(), address.url());
        moved.repository.identity = forge.identity();
        if moved == *stored || self.service.store.get::<StoredRepositories>(id).await?.as_ref() != Some(stored) {
            return Ok(());
        }
        if moved.repository.name != stored.repository.name {
            tracing::info!(from = stored.repository.name, to = moved.repository.name, "a repository was renamed");
        }
        self.service.save(StoredRepositories::put(id, &moved, None)).await
    }

    /// Asks the Git host for a repository's current address, without waiting for the next poll. If the Git host gives
    /// no answer, the stored record is left unchanged.
    pub(crate) async fn relocate(&self, id: &str) -> Result<(), ServiceError> {
        let Some(stored) = self.service.store.get::<StoredRepositories>(id).await? else { return Ok(()) };
        match self.connection(&stored).ok().and_then(|connection| connection.forge) {
            Some(forge) if forge.about().await.is_ok() => self.save_location(&stored, &forge).await,
            _ => Ok(()),
        }
    }

    /// Finds the record for a repository that is being added. `typed` is the name that the admin entered, and `name` is
    /// the name that the Git host reports. `identity` is `None` for a plain Git remote. The caller must hold the
    /// `repository_edits` lock.
    pub(crate) async fn record_for(
        &self,
        typed: &str,
        name: &str,
        identity: Option<Identity>,
        reuse_name: bool,
    ) -> Result<Record, ServiceError> {
        let connected = self.service.all_repositories().await?;
        let mut known = connected.clone();
        known.extend(self.service.store.list::<RemovedRepositories>("").await?);
        let by_identity = |it: &&Repository| {
            identity.is_some() && it.identity == identity && forge_of(&it.name).eq_ignore_ascii_case(forge_of(name))
        };
        // A plain Git remote (`--forge git`) has no repository id, so it is matched with a connected repository by name
        // alone.
        let by_name = |it: &&Repository| {
            (it.is_called(typed) || it.is_called(name))
                && identity
                    .map_or(it.identity.is_none() || connected.contains(it), |found| Expected::of(it).allows(found))
        };
        if let Some(own) = known.iter().find(by_identity).or_else(|| known.iter().find(by_name)) {
            return Ok(Record::Own(Box::new(own.clone())));
        }
        // Refuse a name that belonged to another repository. An admin who only renews a token must not hand the
        // tenant's secrets to whoever has taken the name.
        if let Some(other) = known.iter().find(|it| !reuse_name && (it.was_called(typed) || it.was_called(name))) {
            let fate = if other.is_called(typed) { String::new() } else { format!(", which is now {}", other.name) };
            let verdict = if identity.is_some() {
                "is not"
            } else {
                "cannot be verified without its Git host's API, and may not be"
            };
            return Err(ServiceError::UnusableRepository(format!(
                "{typed} {verdict} the repository that was connected under this name{fate}; \
                 if you trust its owner, `--reuse-name` adds it as a new one"
            )));
        }
        let mut label = name.to_owned();
        let mut number = 1;
        while known.iter().any(|it| it.id == id_of(&label)) {
            number += 1;
            label = format!("{name}~{number}");
        }
        Ok(Record::New { label })
    }
}
