//! Looks up repositories, since they decide who may see a run.

use longshore_documents::repositories::{Overviews, StoredRepositories, StoredRepository};
use longshore_wire::repositories::{Repository, id_of};

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// Finds a repository by id. A repository that the caller may not see is reported as not found.
    pub async fn repository(&self, caller: &Caller, id: &str) -> Result<StoredRepository, ServiceError> {
        let stored = self.store.get::<StoredRepositories>(id).await?;
        stored.filter(|stored| caller.sees_repository(&stored.repository)).ok_or(ServiceError::NotFound("repository"))
    }

    /// Finds a repository by the value of the repository label on its runs. If none matches, looks for a repository
    /// that has been renamed to `label`.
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

    /// Lists the repositories of all tenants, sorted by name.
    pub async fn all_repositories(&self) -> Result<Vec<Repository>, ServiceError> {
        let all = self.store.list::<StoredRepositories>("").await?;
        let mut all: Vec<_> = all.into_iter().map(|stored| stored.repository).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Whether anonymous visitors may read a repository. It must be marked as public here, and not be private on its
    /// Git host.
    pub async fn is_public(&self, id: &str) -> Result<bool, ServiceError> {
        let stored = self.store.get::<StoredRepositories>(id).await?;
        Ok(stored.is_some_and(|stored| stored.repository.public)
            && self.store.get::<Overviews>(id).await?.is_some_and(|overview| !overview.is_private))
    }
}
