//! Pull requests, and whether their authors are strangers.

use serde::Deserialize;

use super::client::ForgeError;
use super::forge::Forge;
use crate::git::Address;

/// A pull request, as the API of a forge describes it.
#[derive(Clone, Deserialize)]
pub struct PullRequest {
    pub number: u64,
    pub title: String,
    state: String,
    /// `None` if the account is gone.
    pub(super) user: Option<User>,
    pub head: End,
    pub base: End,
    pub(super) merged_at: Option<String>,
    /// GitHub's.
    pub(super) author_association: Option<String>,
}

#[derive(Clone, Deserialize, PartialEq)]
pub(super) struct User {
    /// Gitea's built-in users have negative ids.
    pub(super) id: i64,
    pub(super) login: String,
}

#[derive(Clone, Deserialize)]
pub struct End {
    #[serde(rename = "ref")]
    pub branch: String,
    #[serde(rename = "sha")]
    pub commit: String,
    /// `None` if the fork is gone.
    repo: Option<Repository>,
}

#[derive(Clone, Deserialize)]
struct Repository {
    id: u64,
    full_name: Option<String>,
}

impl PullRequest {
    pub fn is_open(&self) -> bool {
        self.state == "open"
    }

    pub fn author(&self) -> &str {
        self.user.as_ref().map_or("ghost", |user| &user.login)
    }

    /// That is not enough for trust: on Gitea, whoever may read can open one without a fork.
    pub fn is_within_repository(&self) -> bool {
        self.head.repo.as_ref().zip(self.base.repo.as_ref()).is_some_and(|(head, base)| head.id == base.id)
    }
}

impl Forge {
    /// The list can miss a pull request, so only [`pull`](Self::pull) shows that one is no longer open.
    pub async fn open_pulls(&self) -> Result<Vec<PullRequest>, ForgeError> {
        self.list_pulls("state=open&").await
    }

    /// `None` if the pull request was deleted.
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

    /// Whether the author may push to the repository. `false` for Apps, and if the forge does not reveal it.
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
        let pulls: Vec<_> = match self.list::<Option<PullRequest>>(&format!("/pulls?{query}")).await {
            // The repository may be empty, or take no pull requests.
            Err(ForgeError::NotFound) => return self.confirm(&address).await.map(|()| Vec::new()),
            pulls => pulls?.into_iter().flatten().collect(),
        };
        if !pulls.iter().all(|pull| self.is_base_of(pull)) {
            self.confirm(&address).await?;
        }
        Ok(pulls)
    }

    /// Whether a pull request says that it is for our repository, and not for one that has taken its name.
    fn is_base_of(&self, pull: &PullRequest) -> bool {
        pull.base.repo.as_ref().zip(self.identity()).is_some_and(|(base, ours)| base.id == ours.id)
    }
}
