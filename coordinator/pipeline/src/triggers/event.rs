//! The event that started a run.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::patterns::Patterns;

/// The value of `event` in templates. The default describes a pipeline file that a user submitted directly.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// The kind of event.
    pub name: EventName,
    /// The repository, as `HOST/OWNER/NAME`.
    pub repository: String,
    /// The Git ref: `refs/heads/BRANCH`, `refs/tags/TAG` or `refs/pull/NUMBER/head`.
    pub reference: String,
    /// Who wrote the commit, opened the pull request or started the run.
    pub author: String,
    /// The first line of the commit message, or the pull request's title.
    pub title: String,
    /// The number of the pull request.
    pub pull_request: Option<u64>,
    /// The pull request's target branch.
    pub base: String,
    /// Whether the pull request comes from a fork.
    pub fork: bool,
    /// The paths that have changed. `None` means that any path may have changed.
    pub changed: Option<Vec<String>>,
}

/// The kinds of events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventName {
    /// A branch or a tag has a new commit.
    Push,
    /// A pull request was opened, or has a new commit.
    PullRequest,
    /// A schedule is due.
    Schedule,
    /// A user started a repository's pipeline manually.
    Manual,
    /// A user submitted a pipeline file directly.
    #[default]
    Local,
}

impl EventName {
    /// The event's name as it is written in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Push => "push",
            Self::PullRequest => "pull_request",
            Self::Schedule => "schedule",
            Self::Manual => "manual",
            Self::Local => "local",
        }
    }
}

impl Event {
    /// The branch, if `reference` is one.
    pub fn branch(&self) -> Option<&str> {
        self.reference.strip_prefix("refs/heads/")
    }

    /// The tag, if `reference` is one.
    pub fn tag(&self) -> Option<&str> {
        self.reference.strip_prefix("refs/tags/")
    }

    pub(crate) fn touches(&self, paths: &Patterns) -> bool {
        self.changed.as_ref().is_none_or(|changed| changed.iter().any(|path| paths.matches(path)))
    }

    pub(crate) fn values(&self) -> BTreeMap<String, Json> {
        let number = self.pull_request.map_or_default(|number| number.to_string());
        let texts = [
            ("name", self.name.word()),
            ("repository", &self.repository),
            ("ref", &self.reference),
            ("author", &self.author),
            ("title", &self.title),
            ("pull_request", &number),
            ("base", &self.base),
        ];
        let texts = texts.into_iter().map(|(key, text)| (key, Json::from(text)));
        texts.chain([("fork", self.fork.into())]).map(|(key, value)| (key.to_owned(), value)).collect()
    }
}
