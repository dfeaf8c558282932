//! A pull request in the JSON format that GitHub and Gitea share.

use serde::Deserialize;

/// A pull request, as the API of a Git host describes it.
#[derive(Clone, Deserialize)]
pub struct PullRequest {
    /// The pull request's number within its repository.
    pub number: u64,
    /// The title, which the author chooses.
    pub title: String,
    state: String,
    /// The author, or `None` if the account was deleted.
    pub(super) user: Option<User>,
    /// The branch with the proposed changes.
    pub head: End,
    /// The branch into which the changes would be merged.
    pub base: End,
    pub(super) merged_at: Option<String>,
    /// The author's relationship to the repository. Only GitHub sends this field.
    pub(super) author_association: Option<String>,
}

#[derive(Clone, Deserialize, PartialEq)]
pub(super) struct User {
    /// The user's id. It is signed, because Gitea's built-in users have negative ids.
    pub(super) id: i64,
    pub(super) login: String,
}

/// One side of a pull request: its source branch (head) or its target branch (base).
#[derive(Clone, Deserialize)]
pub struct End {
    /// The branch's name, without `refs/heads/`.
    #[serde(rename = "ref")]
    pub branch: String,
    /// The full id of the branch's commit.
    #[serde(rename = "sha")]
    pub commit: String,
    /// The repository that has the branch, or `None` if it was a fork that has been deleted.
    pub(super) repo: Option<Repository>,
}

#[derive(Clone, Deserialize)]
pub(super) struct Repository {
    pub(super) id: u64,
    pub(super) full_name: Option<String>,
}

impl PullRequest {
    /// Whether the pull request is neither closed nor merged.
    pub fn is_open(&self) -> bool {
        self.state == "open"
    }

    /// The author's login, or `ghost` if the account was deleted.
    pub fn author(&self) -> &str {
        self.user.as_ref().map_or("ghost", |user| &user.login)
    }

    /// Whether the source and target branches are in the same repository. This alone does not make a pull request
    /// trusted: on Gitea, anybody with read access can open a pull request without a fork.
    pub fn is_within_repository(&self) -> bool {
        self.head.repo.as_ref().zip(self.base.repo.as_ref()).is_some_and(|(head, base)| head.id == base.id)
    }

    /// Whether the Git host says that the commit is on a branch of the repository itself. For a pull request that has
    /// no branch, Gitea names the pull request's own ref.
    pub fn names_own_branch(&self) -> bool {
        self.is_within_repository() && self.head.branch != format!("refs/pull/{}/head", self.number)
    }
}
