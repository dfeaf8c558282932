//! Reads pull requests, and checks the permissions of their authors.

use super::budget::Purpose;
use super::error::ForgeError;
use super::forge::Forge;
use super::pull_request::PullRequest;
use crate::git::Address;

impl Forge {
    /// Lists the open pull requests. The list can be incomplete, so only [`pull`](Self::pull) proves that a pull
    /// request is no longer open.
    pub async fn open_pulls(&self) -> Result<Vec<PullRequest>, ForgeError> {
        self.list_pulls("state=open&").await
    }

    /// Returns a pull request, or `None` if it was deleted.
    pub async fn pull(&self, number: u64) -> Result<Option<PullRequest>, ForgeError> {
        let address = self.address();
        let pull = match self.get(&format!("/pulls/{number}")).await {
            Err(ForgeError::NotFound) => None,
            found => Some(found?),
        };
        if !pull.as_ref().is_some_and(|pull| self.is_base_of(pull)) {
            self.confirm(&address).await?;
        }
        Ok(pull)
    }

    /// The address of the fork that a pull request comes from, if that still exists.
    pub async fn fork_of(&self, number: u64) -> Result<Option<Address>, ForgeError> {
        let pull = self.pull(number).await?.filter(|pull| !pull.is_within_repository());
        Ok(pull.and_then(|pull| self.location().renamed(&pull.head.repo?.full_name?).ok()))
    }

    /// Whether the pull request's author may push to the repository. Returns `false` if the author is a GitHub App, or
    /// if the Git host does not reveal the author's permissions.
    pub async fn author_may_write(&self, pull: &PullRequest) -> Result<bool, ForgeError> {
        let address = self.address();
        let may_write = self.host.author_may_write(self, pull).await?;
        self.confirm(&address).await.map(|()| may_write)
    }

    /// Whether the author works on the repository, or has had a change merged.
    pub async fn knows_author(&self, pull: &PullRequest) -> Result<bool, ForgeError> {
        let address = self.address();
        let is_known = self.host.knows_author(self, pull).await?;
        self.confirm(&address).await.map(|()| is_known)
    }

    pub(super) async fn list_pulls(&self, query: &str) -> Result<Vec<PullRequest>, ForgeError> {
        let address = self.address();
        let pulls: Vec<_> =
            match self.list_in::<Vec<_>, Option<PullRequest>>(Purpose::Poll, &format!("/pulls?{query}")).await {
                // Treat "not found" as an empty list, because the repository might be empty or have pull requests disabled.
                Err(ForgeError::NotFound) => return self.confirm(&address).await.map(|()| Vec::new()),
                pulls => pulls?.into_iter().flatten().collect(),
            };
        if !pulls.iter().all(|pull| self.is_base_of(pull)) {
            self.confirm(&address).await?;
        }
        Ok(pulls)
    }

    /// Whether a pull request targets our repository. Ids are compared, because another repository could have taken
    /// over the name.
    fn is_base_of(&self, pull: &PullRequest) -> bool {
        pull.base.repo.as_ref().zip(self.identity()).is_some_and(|(base, ours)| base.id == ours.id)
    }
}
