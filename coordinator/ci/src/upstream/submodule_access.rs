//! Chooses the credentials for fetching a submodule. This needs care, because a commit can name any repository on its
//! Git host as a submodule.

use futures_util::future::BoxFuture;
use longshore_documents::repositories::{StoredRepositories, StoredRepository};
use longshore_repositories::Repositories;
use longshore_repositories::forges::{Connection, Forge, ForgeError};
use longshore_repositories::git::{self, Address, GitError, Remote, SubmoduleAccess};
use longshore_wire::repositories::Repository;

use super::UpstreamError;

const NOT_CONNECTED: &str =
    "an App reads a private submodule only if that is a connected repository of the same tenant";

/// Decides which submodules the commits of one repository may read.
pub(super) struct TenantAccess<'a> {
    pub(super) repositories: &'a Repositories,
    pub(super) repository: &'a Repository,
    pub(super) connection: &'a Connection,
    /// Whether the commit is from a fork's pull request, which is allowed to read only public submodules.
    pub(super) is_fork: bool,
}

impl SubmoduleAccess for TenantAccess<'_> {
    fn remote(&self, address: Address) -> BoxFuture<'_, Result<Remote, GitError>> {
        Box::pin(async move {
            self.choose(address).await.map_err(|problem| match problem {
                UpstreamError::Git(error) => error,
                UpstreamError::Forge(error @ (ForgeError::Denied(_) | ForgeError::NotFound | ForgeError::Replaced)) => {
                    GitError::Denied(error.to_string())
                }
                UpstreamError::Forge(passing) => GitError::Unavailable(passing.to_string()),
            })
        })
    }
}

impl TenantAccess<'_> {
    async fn choose(&self, address: Address) -> Result<Remote, UpstreamError> {
        if self.is_fork {
            return Ok(Remote { address, ..self.connection.anonymous() });
        }
        let with_own_token = Remote { address, ..self.connection.remote().await? };
        if !self.connection.forge.as_ref().is_some_and(Forge::has_narrow_token) {
            return Ok(with_own_token);
        }
        if let Some(sibling) = self.connected(&with_own_token.address.name()).await? {
            let connection = self.repositories.connection(&sibling).map_err(GitError::Denied)?;
            if let Some(forge) = &connection.forge {
                forge.about().await?;
            }
            return Ok(connection.remote().await?);
        }
        // Check access every time, because a mirror may remain from a time when the submodule was readable.
        match git::default_branch(&with_own_token).await {
            Ok(_) => Ok(with_own_token),
            Err(GitError::Denied(_)) => Err(GitError::Denied(NOT_CONNECTED.to_owned()).into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Finds the tenant's repository with this name. Former names count too, because old commits still use them.
    async fn connected(&self, name: &str) -> Result<Option<StoredRepository>, UpstreamError> {
        let all = self.repositories.service.store.list::<StoredRepositories>("").await;
        let mut all = all.map_err(|error| GitError::Unavailable(error.to_string()))?;
        all.retain(|it| it.repository.tenant == self.repository.tenant && it.repository.was_called(name));
        Ok(all.into_iter().max_by_key(|it| (it.repository.is_called(name), it.repository.added_at_ms)))
    }
}
