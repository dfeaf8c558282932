//! Looks up repositories, since they decide who may see a run.

use longshore_documents::repositories::StoredRepository;
use longshore_storage::store::documents::{DocumentRange, Kind};
use longshore_wire::repositories::{Overview, Repository, id_of};

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// One of another tenant does not exist for the caller.
    pub async fn repository(&self, caller: &Caller, id: &str) -> Result<StoredRepository, ServiceError> {
        let stored: Option<StoredRepository> = self.store.read(Kind::Repository, id).await?;
        stored.filter(|stored| caller.sees_repository(&stored.repository)).ok_or(ServiceError::NotFound("repository"))
    }

    /// The repository whose runs have this label, or else the one that has this name since it was renamed.
    pub(crate) async fn repository_labelled(
        &self,
        caller: &Caller,
        label: &str,
    ) -> Result<Option<Repository>, ServiceError> {
        if let Ok(stored) = self.repository(caller, &id_of(label)).await {
            return Ok(Some(stored.repository));
        }
        Ok(self.all_repositories().await?.into_iter().find(|it| it.is_called(label) && caller.sees_repository(it)))
    }

    /// Whoever their tenants are, by name.
    pub async fn all_repositories(&self) -> Result<Vec<Repository>, ServiceError> {
        let all: Vec<StoredRepository> = self.store.read_all(DocumentRange::first(Kind::Repository, u32::MAX)).await?;
        let mut all: Vec<_> = all.into_iter().map(|stored| stored.repository).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }
}

impl Service {
    pub async fn is_public(&self, id: &str) -> Result<bool, ServiceError> {
        let stored: Option<StoredRepository> = self.store.read(Kind::Repository, id).await?;
        Ok(stored.is_some_and(|stored| stored.repository.public)
            && self.store.read::<Overview>(Kind::Overview, id).await?.is_some_and(|overview| !overview.is_private))
    }
}
