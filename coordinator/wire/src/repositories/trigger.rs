//! One event of a repository, such as a push, and the runs that it started.

use longshore_core::journal::Millis;
use longshore_pipeline::EventName;
use longshore_protocol::RunId;
use longshore_protocol::process::{ordered_id, wall_ms};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Something that has happened in a repository, and what came of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Trigger {
    /// Its id. Those of its runs follow from it, so a repeat starts none twice.
    pub id: Uuid,
    /// When we learned of it, in milliseconds since the Unix epoch.
    pub at_ms: Millis,
    /// Higher for a later event of its repository, whatever the clock did. 0 while a manual start is queued.
    #[serde(default)]
    pub order: u64,
    /// Its kind.
    pub event: EventName,
    /// `refs/heads/BRANCH`, `refs/tags/TAG` or `refs/pull/NUMBER/head`.
    #[serde(rename = "ref")]
    pub reference: String,
    /// Its commit. While it is queued, that may be the id of a tag, or empty.
    pub commit: String,
    /// Of a push: where the branch was before.
    pub before: Option<String>,
    /// Who wrote the commit, opened the pull request or started the run.
    pub author: String,
    /// The commit's first line, or the pull request's title.
    pub title: String,
    /// Its pull request.
    pub pull: Option<Pull>,
    /// The only file that it is for.
    pub file: Option<String>,
    /// The values of that file's parameters.
    pub parameters: Vec<(String, String)>,
    /// How far it is.
    pub state: TriggerState,
    /// What came of it, for each file that it was for.
    pub started: Vec<Started>,
    /// Why it was for none.
    pub reason: Option<String>,
    /// Whether the policy has refused a file of this stranger's pull request. An approval tries that file again.
    #[serde(default)]
    pub refused: bool,
}

/// A pull request, as the forge has described it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pull {
    /// Its number.
    pub number: u64,
    /// Its branch; for a fork `AUTHOR:BRANCH`, which no branch can be called.
    pub branch: String,
    /// The branch that it is for.
    pub base: String,
    /// Whether its commit is on no branch of the repository, or its author may not write there.
    pub fork: bool,
    /// Whether it must not run yet.
    pub needs_approval: bool,
    /// Who has approved this commit.
    pub approved_by: Option<String>,
}

/// How far an event is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TriggerState {
    /// Its runs are about to start.
    Queued,
    /// It waits for an approval.
    Waiting,
    /// Its runs have started, or none will.
    Done,
}

/// What came of one pipeline file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Started {
    /// Its name in `.longshore/`.
    pub file: String,
    /// Its run.
    pub run: Option<RunId>,
    /// Why it has none, a line for each error; else its warnings.
    pub messages: String,
}

impl Trigger {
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
        }
    }

    /// Whether its code is a stranger's.
    pub fn is_fork(&self) -> bool {
        self.pull.as_ref().is_some_and(|pull| pull.fork)
    }

    /// Whether it runs a branch of Dependabot without anybody having asked. Its code is that of a dependency's authors.
    pub fn is_dependabots(&self) -> bool {
        matches!(self.event, EventName::Push | EventName::PullRequest)
            && self.branch().is_some_and(is_dependabots_branch)
    }

    /// The run of one of its files: ordered by the event's time.
    pub fn run_of(&self, repository: &str, file: &str) -> RunId {
        let hash = blake3::hash(format!("{repository} {} {file}", self.id).as_bytes());
        let random = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        RunId(uuid::Builder::from_unix_timestamp_millis(self.at_ms, random).into_uuid())
    }

    /// The log has the newest first.
    pub fn id_in_log(repository: &str, id: Uuid) -> String {
        format!("{repository}/{:032x}", !id.as_u128())
    }

    /// Where the events of a commit wait for their approval.
    pub fn waiting_prefix(repository: &str, commit: &str) -> String {
        format!("{repository}/{commit}")
    }

    /// It has started nothing.
    pub fn dismissed(self, reason: impl Into<String>) -> Self {
        Self { state: TriggerState::Done, reason: Some(reason.into()), refused: false, ..self }
    }
}

/// Dependabot's settings choose the separator.
pub fn is_dependabots_branch(branch: &str) -> bool {
    branch.strip_prefix("dependabot").is_some_and(|rest| rest.starts_with(['/', '-', '_']))
}
