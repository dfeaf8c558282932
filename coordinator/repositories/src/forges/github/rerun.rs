//! Parses the event for a click on a Re-run button. GitHub sends this event only to the GitHub App's webhook, never to
//! a repository's webhook.

use longshore_protocol::RunId;
use serde::Deserialize;

/// A request to run checks again. GitHub offers the button only to people who may write.
pub(crate) struct Rerun {
    /// GitHub's id of the repository.
    pub(crate) repository: u64,
    /// The login of the person who has clicked.
    pub(crate) sender: String,
    pub(crate) target: RerunTarget,
}

pub(crate) enum RerunTarget {
    /// The check of this run, or of one of its steps.
    Check { run: RunId, has_passed: bool },
    /// All checks of this commit.
    Commit(String),
}

#[derive(Deserialize)]
struct Event {
    action: String,
    repository: Repository,
    sender: Sender,
    check_run: Option<CheckRun>,
    check_suite: Option<CheckSuite>,
}

#[derive(Deserialize)]
struct Repository {
    id: u64,
}

#[derive(Deserialize)]
struct Sender {
    login: String,
}

#[derive(Deserialize)]
struct CheckRun {
    /// The id that Longshore gave the check. It begins with the id of the check's run.
    external_id: Option<String>,
    conclusion: Option<String>,
}

#[derive(Deserialize)]
struct CheckSuite {
    head_sha: String,
}

impl Rerun {
    /// Parses a delivery. Returns `None` unless it reports a click on Re-run.
    pub(crate) fn read(event: &str, body: &[u8]) -> Result<Option<Self>, serde_json::Error> {
        if !matches!(event, "check_run" | "check_suite") {
            return Ok(None);
        }
        let Event { action, repository, sender, check_run, check_suite } = serde_json::from_slice(body)?;
        let target = match check_run {
            _ if action != "rerequested" => None,
            Some(check) => check.target(),
            None => check_suite.map(|suite| RerunTarget::Commit(suite.head_sha)),
        };
        Ok(target.map(|target| Self { repository: repository.id, sender: sender.login, target }))
    }
}

impl CheckRun {
    fn target(self) -> Option<RerunTarget> {
        let run = self.external_id?.split('/').next()?.parse().ok()?;
        Some(RerunTarget::Check { run, has_passed: self.conclusion.as_deref() == Some("success") })
    }
}
