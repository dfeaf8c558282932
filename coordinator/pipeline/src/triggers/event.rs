//! What has started a run.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::patterns::Patterns;

/// What templates know as `event`. The default is that of a file that somebody has submitted.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// Its kind.
    pub name: EventName,
    /// `HOST/OWNER/NAME`.
    pub repository: String,
    /// `refs/heads/BRANCH`, `refs/tags/TAG` or `refs/pull/NUMBER/head`.
    pub reference: String,
    /// Who wrote the commit, opened the pull request or started the run.
    pub author: String,
    /// The commit's first line, or the pull request's title.
    pub title: String,
    /// The number of the pull request.
    pub pull_request: Option<u64>,
    /// The branch that the pull request is for.
    pub base: String,
    /// Whether the pull request comes from a fork.
    pub fork: bool,
    /// The paths that have changed. `None`: any may have.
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
    /// Somebody has started a pipeline of a repository.
    Manual,
    /// Somebody has submitted a file.
    #[default]
    Local,
}

impl EventName {
    /// As in JSON.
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
        let number = self.pull_request.map(|number| number.to_string()).unwrap_or_default();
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
