//! What the Git hosts say about the jobs of workflows, and about their runners.

use jiff::Timestamp;
use longshore_protocol::secret::SecretValue;
use serde::Deserialize;

/// A job of a workflow's run.
#[derive(Clone, Debug, Deserialize)]
pub struct Job {
    /// The Git host's id of the job.
    pub id: u64,
    /// The id of the job's [`WorkflowRun`].
    pub run_id: u64,
    /// The job's name, with its matrix values.
    pub name: String,
    /// The page with the job's log.
    pub html_url: Option<String>,
    labels: Option<Vec<String>>,
    status: String,
    /// How the job has ended, such as `success`.
    pub conclusion: Option<String>,
    /// The runner that has taken the job.
    pub runner_id: Option<u64>,
    /// When a runner took the job.
    pub started_at: Option<Timestamp>,
}

/// One run of a workflow.
#[derive(Clone, Debug, Deserialize)]
pub struct WorkflowRun {
    /// The Git host's id of the run.
    pub id: u64,
    /// What started the run, such as `push`.
    pub event: String,
    /// The title of the commit or pull request.
    pub display_title: String,
    path: String,
    pub(super) head_branch: Option<String>,
    /// The commit that has the workflow.
    pub head_sha: String,
    /// How far the run is, such as `queued` or `in_progress`.
    pub status: Option<String>,
    /// Increases when the run is started again.
    pub run_attempt: Option<u64>,
}

/// The ref for which Gitea has started a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunRef {
    /// The branch with this name.
    Branch(String),
    /// The tag with this name.
    Tag(String),
    /// The head of the pull request with this number.
    Pull(u64),
    /// A bare commit, as for a review or a merge.
    Commit,
}

/// A runner for one job. Its credentials cannot register another.
pub struct Registration {
    /// The Git host's id of the runner.
    pub id: u64,
    /// What the host's runner program needs in order to connect.
    pub config: SecretValue,
}

/// A build of the runner program that a Git host offers.
#[derive(Clone, Deserialize)]
pub struct RunnerDownload {
    pub(super) os: String,
    pub(super) architecture: String,
    /// The address of the archive, which names its version.
    pub download_url: String,
    /// The bearer token that an Enterprise Server wants for the download.
    pub temp_download_token: Option<SecretValue>,
    /// The archive's SHA-256, in hex.
    pub sha256_checksum: Option<String>,
}

/// A page of a list that is wrapped in an object.
#[derive(Clone, Deserialize, derive_more::Into)]
pub(super) struct Page<T> {
    #[serde(alias = "jobs", alias = "workflow_runs", alias = "runners", alias = "repositories")]
    entries: Vec<T>,
}

impl Job {
    /// Whether the job waits for nothing but a runner.
    pub fn is_queued(&self) -> bool {
        self.status == "queued" && self.runner_id.unwrap_or(0) == 0
    }

    /// Whether the job has started, and not yet ended.
    pub fn is_running(&self) -> bool {
        self.status == "in_progress" && self.conclusion.is_none()
    }

    /// The job's labels, sorted.
    pub fn runs_on(&self) -> Vec<String> {
        let mut labels = self.labels.clone().unwrap_or_default();
        labels.sort();
        labels
    }
}

impl WorkflowRun {
    /// The name of the workflow's file.
    pub fn file(&self) -> &str {
        self.path.split('@').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default()
    }

    /// The run's ref on Gitea, where `path` is `FILE@REF`. The names of files, branches and tags may all contain `@`,
    /// so the other fields decide which kind of ref it is.
    pub fn gitea_ref(&self) -> RunRef {
        if let Some(branch) = self.head_branch.as_ref().filter(|branch| !branch.is_empty()) {
            return RunRef::Branch(branch.clone());
        }
        let found = if self.event.starts_with("pull_request") {
            let number = self.path.rsplit_once("@refs/pull/").and_then(|(_, rest)| rest.strip_suffix("/head"));
            number.and_then(|number| number.parse().ok()).map(RunRef::Pull)
        } else {
            self.path.split_once("@refs/tags/").map(|(_, tag)| RunRef::Tag(tag.to_owned()))
        };
        found.unwrap_or(RunRef::Commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_of_a_file_or_tag_passes_for_another_kind_of_ref() {
        for (event, branch, path, expected) in [
            (
                "push",
                "a@refs/heads/main",
                "ci.yaml@refs/heads/a@refs/heads/main",
                RunRef::Branch("a@refs/heads/main".into()),
            ),
            ("push", "", "ci.yaml@refs/tags/a@refs/pull/1/head", RunRef::Tag("a@refs/pull/1/head".into())),
            ("pull_request", "", "a@refs/tags/v1@refs/pull/1/head.yaml@refs/pull/2/head", RunRef::Pull(2)),
            ("pull_request_review_approved", "", "a@refs/pull/1/head.yaml@0123abcd", RunRef::Commit),
        ] {
            let run = serde_json::json!({
                "id": 1, "event": event, "display_title": "", "path": path, "head_branch": branch, "head_sha": "",
            });
            assert_eq!(serde_json::from_value::<WorkflowRun>(run).unwrap().gitea_ref(), expected, "{path}");
        }
    }
}
