//! Decides with which credentials a submodule is fetched. A commit can name any repository of its forge as one.

use futures_util::future::BoxFuture;
use longshore_documents::repositories::StoredRepository;
use longshore_repositories::Repositories;
use longshore_repositories::forges::{Connection, Forge, ForgeError};
use longshore_repositories::git::{self, Address, GitError, Remote, SubmoduleAccess};
use longshore_storage::store::documents::{DocumentRange, Kind};
use longshore_wire::repositories::Repository;

use super::UpstreamError;

const NOT_CONNECTED: &str =
    "an App reads a private submodule only if that is a connected repository of the same tenant";

/// What the commits of one repository may read.
pub(super) struct TenantAccess<'a> {
    pub(super) repositories: &'a Repositories,
    pub(super) repository: &'a Repository,
    pub(super) connection: &'a Connection,
    /// A fork reads only what everybody can.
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
        // The forge is asked every time, because a mirror may be left from when the submodule could be read.
        match git::default_branch(&with_own_token).await {
            Ok(_) => Ok(with_own_token),
            Err(GitError::Denied(_)) => Err(GitError::Denied(NOT_CONNECTED.to_owned()).into()),
            Err(error) => Err(error.into()),
        }
    }

    /// The tenant's repository with this name, or else one that has had it: old commits have old names.
    async fn connected(&self, name: &str) -> Result<Option<StoredRepository>, UpstreamError> {
        let all = self.repositories.service.store.read_all(DocumentRange::first(Kind::Repository, u32::MAX)).await;
        let mut all: Vec<StoredRepository> = all.map_err(|error| GitError::Unavailable(error.to_string()))?;
        all.retain(|it| it.repository.tenant == self.repository.tenant && it.repository.was_called(name));
        Ok(all.into_iter().max_by_key(|it| (it.repository.is_called(name), it.repository.added_at_ms)))
    }
}
