//! A repository on the fake Git host.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use crate::git::GitRepository;

/// A repository on the fake Git host. Clones share their state.
#[derive(Clone)]
pub struct Hosted {
    /// The host's id of the repository.
    pub id: u64,
    /// The repository's commits and refs.
    pub git: GitRepository,
    root: String,
    state: Arc<Mutex<HostedState>>,
}

/// What the API says about a repository, and what clients have stored there. Each value has the API's JSON format.
#[derive(Default)]
pub struct HostedState {
    /// The response to `GET /repos/OWNER/NAME`. If `private` is true, git needs credentials.
    pub about: Value,
    /// Whether the repository was deleted.
    pub is_deleted: bool,
    /// The logins of the people who may push.
    pub writers: Vec<String>,
    /// The open and the closed pull requests.
    pub pulls: Vec<Value>,
    /// The webhooks.
    pub hooks: Vec<Value>,
    /// Every commit status that was set, oldest first, with its commit as `sha`.
    pub statuses: Vec<Value>,
    /// The current state of each of GitHub's checks.
    pub checks: Vec<Value>,
}

impl Hosted {
    pub(crate) fn new(id: u64, root: String, name: &str, git: GitRepository) -> Self {
        let about = json!({
            "id": id,
            "created_at": "2020-01-01T00:00:00Z",
            "full_name": name,
            "default_branch": "main",
            "private": false,
        });
        Self { id, git, root, state: Arc::new(Mutex::new(HostedState { about, ..HostedState::default() })) }
    }

    /// Locks the state for reading or changing it. The server waits while the lock is held.
    pub fn state(&self) -> MutexGuard<'_, HostedState> {
        self.state.lock()
    }

    /// The current name, `OWNER/NAME`.
    pub fn name(&self) -> String {
        self.state().about["full_name"].as_str().unwrap_or_default().to_owned()
    }

    /// The current clone URL.
    pub fn url(&self) -> String {
        format!("{}/{}.git", self.root, self.name())
    }

    /// Renames the repository. Its old name is free at once, and does not redirect.
    pub fn rename(&self, name: &str) {
        self.state().about["full_name"] = name.into();
    }

    /// Opens or updates a pull request into `main`, from a branch of the repository `head`.
    pub fn set_pull(&self, number: u64, author: &str, head: &Self, branch: &str, commit: &str) {
        // The same login always gets the same id.
        let author_id: u32 = author.bytes().map(u32::from).sum();
        let pull = json!({
            "number": number,
            "title": format!("Pull request {number}"),
            "state": "open",
            "user": { "id": author_id, "login": author },
            "head": { "ref": branch, "sha": commit, "repo": { "id": head.id, "full_name": head.name() } },
            "base": { "ref": "main", "sha": "", "repo": { "id": self.id, "full_name": self.name() } },
        });
        let mut state = self.state();
        state.pulls.retain(|other| other["number"] != number);
        state.pulls.push(pull);
    }

    /// Changes the JSON of an existing pull request.
    pub fn edit_pull(&self, number: u64, edit: impl FnOnce(&mut Value)) {
        edit(self.state().pulls.iter_mut().find(|pull| pull["number"] == number).expect("the pull request exists"));
    }

    /// The secret of the newest webhook.
    pub fn webhook_secret(&self) -> String {
        let state = self.state();
        let hook = state.hooks.last().expect("the repository has a webhook");
        hook["config"]["secret"].as_str().unwrap_or_default().to_owned()
    }
}
