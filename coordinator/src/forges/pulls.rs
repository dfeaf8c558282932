//! Pull requests, and whether their authors are strangers.

use longshore_protocol::http::percent_encoded;
use serde::Deserialize;

use super::{Forge, ForgeError};

#[derive(Deserialize)]
pub(crate) struct PullRequest {
    pub(crate) number: u64,
    pub(crate) title: String,
    state: String,
    /// `None` if the account is gone.
    user: Option<User>,
    pub(crate) head: End,
    pub(crate) base: End,
    merged_at: Option<String>,
    /// GitHub's.
    author_association: Option<String>,
}

#[derive(Deserialize)]
struct User {
    login: String,
}

#[derive(Deserialize)]
pub(crate) struct End {
    #[serde(rename = "ref")]
    pub(crate) branch: String,
    #[serde(rename = "sha")]
    pub(crate) commit: String,
    /// `None` if the fork is gone.
    repo: Option<Repository>,
}

#[derive(Deserialize, PartialEq)]
struct Repository {
    id: u64,
}

#[derive(Deserialize)]
struct Permission {
    permission: String,
}

impl PullRequest {
    pub(crate) fn is_open(&self) -> bool {
        self.state == "open"
    }

    pub(crate) fn author(&self) -> &str {
        self.user.as_ref().map_or("ghost", |user| &user.login)
    }

    /// That is not enough for trust: on Gitea, whoever may read can open one without a fork.
    pub(crate) fn is_within_repository(&self) -> bool {
        self.head.repo.is_some() && self.head.repo == self.base.repo
    }
}

impl Forge {
    pub(crate) async fn open_pulls(&self) -> Result<Vec<PullRequest>, ForgeError> {
        self.list_pulls("state=open&").await
    }

    /// `None` if it was deleted, or the repository is hidden from us now.
    pub(crate) async fn pull(&self, number: u64) -> Result<Option<PullRequest>, ForgeError> {
        match self.get(&format!("/pulls/{number}")).await {
            Err(ForgeError::NotFound) => self.about().await.map(|_| None),
            found => found.map(Some),
        }
    }

    /// Whether its author works on the repository, or has had a change merged.
    pub(crate) async fn knows_author(&self, pull: &PullRequest) -> Result<bool, ForgeError> {
        let Some(User { login }) = &pull.user else { return Ok(false) };
        if !self.is_gitea() {
            let association = pull.author_association.as_deref();
            return Ok(matches!(association, Some("OWNER" | "MEMBER" | "COLLABORATOR" | "CONTRIBUTOR")));
        }
        let name = percent_encoded(login);
        match self.get(&format!("/collaborators/{name}/permission")).await {
            Ok(Permission { permission }) if matches!(&*permission, "write" | "admin" | "owner") => return Ok(true),
            // Only an admin of the repository may ask.
            Ok(_) | Err(ForgeError::Denied(_) | ForgeError::NotFound) => {}
            Err(error) => return Err(error),
        }
        // Older versions ignore `poster`.
        let closed = self.list_pulls(&format!("state=closed&poster={name}&")).await?;
        Ok(closed.iter().any(|other| other.merged_at.is_some() && other.author() == login))
    }

    async fn list_pulls(&self, query: &str) -> Result<Vec<PullRequest>, ForgeError> {
        match self.list::<Option<PullRequest>>(&format!("/pulls?{query}")).await {
            // Gitea says so of an empty repository, and of one that takes no pull requests.
            Err(ForgeError::NotFound) => self.about().await.map(|_| Vec::new()),
            pulls => Ok(pulls?.into_iter().flatten().collect()),
        }
    }
}
