//! One event of a repository, such as a push, and the runs that it started.

use longshore_core::journal::Millis;
use longshore_pipeline::EventName;
use longshore_protocol::RunId;
use longshore_protocol::process::{ordered_id, wall_ms};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A repository event, such as a push, and the runs that it started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Trigger {
    /// The event's id. The ids of its runs are derived from it, so processing the event again starts no run twice.
    pub id: Uuid,
    /// When the coordinator learned of the event, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// A number that increases with each event of the repository, even if the clock jumps. For a manually started
    /// event, it is 0 while the event is still queued.
    #[serde(default)]
    pub order: u64,
    /// The kind of event.
    pub event: EventName,
    /// The event's Git ref: `refs/heads/BRANCH`, `refs/tags/TAG` or `refs/pull/NUMBER/head`.
    #[serde(rename = "ref")]
    pub reference: String,
    /// The event's commit. While the event is queued, this may be the id of a tag, or empty.
    pub commit: String,
    /// For a push: the commit to which the branch pointed before.
    pub before: Option<String>,
    /// Who wrote the commit, opened the pull request or started the run.
    pub author: String,
    /// The first line of the commit message, or the pull request's title.
    pub title: String,
    /// The event's pull request, if any.
    pub pull: Option<Pull>,
    /// The pipeline file to which the event is limited, if any.
    pub file: Option<String>,
    /// The values of the parameters of `file`.
    pub parameters: Vec<(String, String)>,
    /// How far the event has been processed.
    pub state: TriggerState,
    /// The result for each pipeline file that the event matched.
    pub started: Vec<Started>,
    /// Why the event matched no pipeline file.
    pub reason: Option<String>,
    /// Whether the policy has refused a pipeline file of this untrusted pull request. If the commit is then approved,
    /// the coordinator tries to start that pipeline again.
    #[serde(default)]
    pub refused: bool,
    /// Whether the commit's pipeline files were checked. If so, a file that `started` does not list has no error.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub files_checked: bool,
}

/// A pull request, as the Git host has described it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pull {
    /// The pull request's number.
    pub number: u64,
    /// The source branch. For a fork this is `AUTHOR:BRANCH`, which cannot be the name of a real branch.
    pub branch: String,
    /// The target branch.
    pub base: String,
    /// Whether the pull request counts as untrusted: its commit is on no branch of the repository, or its author has no
    /// write access.
    pub fork: bool,
    /// Whether the pull request must be approved before it runs.
    pub needs_approval: bool,
    /// Who has approved this commit.
    pub approved_by: Option<String>,
}

/// How far the event has been processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TriggerState {
    /// The event's runs are about to start.
    Queued,
    /// The event is waiting for approval.
    Waiting,
    /// The event's runs have started, or the event starts no runs.
    Done,
}

/// The result of an event for one pipeline file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Started {
    /// The pipeline file's name in `.longshore/`.
    pub file: String,
    /// The run that was started, if any.
    pub run: Option<RunId>,
    /// If no run started, one line for each error. Otherwise, the file's warnings.
    pub messages: String,
}

impl Trigger {
    /// Creates a queued event with a new id and the current time.
    pub fn new(event: EventName, reference: String, commit: String) -> Self {
        Self {
            id: ordered_id(),
            at_ms: wall_ms(),
            order: 0,
            event,
            reference,
            commit,
            before: None,
            author: String::new(),
            title: String::new(),
            pull: None,
            file: None,
            parameters: Vec::new(),
            state: TriggerState::Queued,
            started: Vec::new(),
            reason: None,
            refused: false,
            files_checked: false,
        }
    }

    /// Whether the event is a pull request with untrusted code.
    pub fn is_fork(&self) -> bool {
        self.pull.as_ref().is_some_and(|pull| pull.fork)
    }

    /// Whether the event automatically runs a Dependabot branch. Such a branch runs code by a dependency's authors.
    pub fn is_dependabots(&self) -> bool {
        matches!(self.event, EventName::Push | EventName::PullRequest)
            && self.branch().is_some_and(is_dependabots_branch)
    }

    /// Derives the run id for one of the event's pipeline files. The ids sort by the event's time.
    pub fn run_of(&self, repository: &str, file: &str) -> RunId {
        let hash = blake3::hash(format!("{repository} {} {file}", self.id).as_bytes());
        let random = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        RunId(uuid::Builder::from_unix_timestamp_millis(self.at_ms, random).into_uuid())
    }

    /// Marks the event as done without starting a run.
    #[must_use]
    pub fn dismissed(self, reason: impl Into<String>) -> Self {
        Self { state: TriggerState::Done, reason: Some(reason.into()), refused: false, ..self }
    }
}

/// Whether a branch name is Dependabot's. The separator after `dependabot` depends on Dependabot's settings.
pub fn is_dependabots_branch(branch: &str) -> bool {
    branch.strip_prefix("dependabot").is_some_and(|rest| rest.starts_with(['/', '-', '_']))
}
