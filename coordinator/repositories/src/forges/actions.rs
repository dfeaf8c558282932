//! The jobs and runners of GitHub Actions and Gitea Actions.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use longshore_protocol::http::percent_encoded;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::budget::Purpose;
use super::error::ForgeError;
use super::forge::Forge;
use super::job::{Job, Page, Registration, RunnerDownload, WorkflowRun};

#[derive(Clone, Deserialize)]
struct Runner {
    id: u64,
    name: String,
}

#[derive(Deserialize)]
struct Contents {
    content: Option<String>,
}

impl Forge {
    /// The text of a workflow file on Gitea, in this repository or in the one named `owner/name`.
    pub async fn workflow_file(
        &self,
        repository: Option<&str>,
        path: &str,
        revision: &str,
    ) -> Result<Option<String>, ForgeError> {
        // A stranger's workflow names these, and must not steer our token to another route.
        let is_plain =
            |part: &str| !part.contains("..") && !part.contains(['?', '#', '%', '&', '\\', '\t', '\n', '\r']);
        if !repository.into_iter().chain([path, revision]).all(is_plain) {
            return Ok(None);
        }
        let root = repository.map_or_else(|| self.location().path(), |name| format!("/repos/{name}"));
        let route = format!("{root}/contents/{path}?ref={revision}");
        match self.client.call::<Contents>(Method::GET, &route, &self.token().await?, None).await {
            Ok(file) => Ok(file.content.and_then(|it| String::from_utf8(BASE64_STANDARD.decode(it).ok()?).ok())),
            Err(ForgeError::NotFound | ForgeError::Denied(_) | ForgeError::Unreadable(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// All queued and running jobs on Gitea. GitHub lists jobs only by run, which [`open_runs`](Self::open_runs) finds.
    pub async fn open_jobs(&self) -> Result<Vec<Job>, ForgeError> {
        let path = "/actions/jobs?status=queued&status=in_progress&";
        let mut jobs: Vec<Job> = self.list_in::<Page<_>, _>(Purpose::Poll, path).await?;
        // A job appears twice if it moves to another page while the pages are read.
        jobs.sort_by_key(|job| job.id);
        jobs.dedup_by_key(|job| job.id);
        Ok(jobs)
    }

    /// The runs on GitHub that can have queued or running jobs. That includes a run that waits for an approval or for a
    /// concurrency group. A run appears twice if its status changes meanwhile, with the newer status last.
    pub async fn open_runs(&self) -> Result<Vec<WorkflowRun>, ForgeError> {
        let mut runs = Vec::new();
        for status in ["pending", "waiting", "queued", "in_progress"] {
            let path = format!("/actions/runs?status={status}&");
            runs.extend(self.list_in::<Page<_>, WorkflowRun>(Purpose::Poll, &path).await?);
        }
        Ok(runs)
    }

    /// The jobs of a run's latest attempt. A deleted run has none.
    pub async fn jobs_of(&self, run: u64) -> Result<Vec<Job>, ForgeError> {
        self.list_jobs(Purpose::Work, run).await
    }

    /// Like [`jobs_of`](Self::jobs_of), for a run that is not known to have changed. The requests count towards
    /// [`poll_pause`](Self::poll_pause).
    pub async fn poll_jobs_of(&self, run: u64) -> Result<Vec<Job>, ForgeError> {
        self.list_jobs(Purpose::Poll, run).await
    }

    async fn list_jobs(&self, purpose: Purpose, run: u64) -> Result<Vec<Job>, ForgeError> {
        match self.list_in::<Page<_>, _>(purpose, &format!("/actions/runs/{run}/jobs?")).await {
            Err(ForgeError::NotFound) => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// A job's current state.
    pub async fn job(&self, id: u64) -> Result<Job, ForgeError> {
        self.get_conditionally(Purpose::Work, &format!("/actions/jobs/{id}")).await
    }

    /// The newest runs, as many as fit on a page.
    pub async fn recent_runs(&self) -> Result<Vec<WorkflowRun>, ForgeError> {
        Ok(self.get_conditionally::<Page<_>>(Purpose::Poll, "/actions/runs?page=1").await?.into())
    }

    /// The run that a job belongs to.
    pub async fn run_of(&self, job: &Job) -> Result<WorkflowRun, ForgeError> {
        self.get_conditionally(Purpose::Work, &format!("/actions/runs/{}", job.run_id)).await
    }

    /// Whether a push to the default branch started a run.
    pub async fn is_push_to_default(&self, run: &WorkflowRun) -> Result<bool, ForgeError> {
        if run.event != "push" {
            return Ok(false);
        }
        let branch = self.shared_about().await?.default_branch;
        Ok(run.head_branch.as_ref() == Some(&branch) && self.host.confirms_branch(self, run, &branch).await?)
    }

    /// Whether this key of a workflow's `on` started a run. On Gitea, the run's own `event` does not say: a scheduled
    /// run shows `push`, and a run of `pull_request_target` shows `pull_request`.
    pub async fn has_trigger(&self, run: &WorkflowRun, trigger: &str) -> Result<bool, ForgeError> {
        let path = format!("/actions/runs?event={trigger}&head_sha={}&", percent_encoded(&run.head_sha));
        Ok(self.list_in::<Page<_>, WorkflowRun>(Purpose::Work, &path).await?.iter().any(|it| it.id == run.id))
    }

    /// Registers a runner for one job of this repository.
    pub async fn register_runner(&self, name: &str, labels: &[String]) -> Result<Registration, ForgeError> {
        let address = self.address();
        let registration = self.host.register_runner(self, name, labels).await?;
        // Another repository could have taken over the name.
        self.shared_about().await?;
        if self.address() == address { Ok(registration) } else { Err(ForgeError::Moved) }
    }

    /// The ids of the runners with this name.
    pub async fn runners_named(&self, name: &str) -> Result<Vec<u64>, ForgeError> {
        // GitHub filters by the name, and Gitea lists all runners.
        let path = format!("/actions/runners?name={}&", percent_encoded(name));
        let all: Vec<Runner> = self.list_in::<Page<_>, _>(Purpose::Work, &path).await?;
        Ok(all.iter().filter(|runner| runner.name == name).map(|runner| runner.id).collect())
    }

    /// Returns whether the runner existed. GitHub rejects this while the runner has a job, and Gitea does not.
    pub async fn remove_runner(&self, id: u64) -> Result<bool, ForgeError> {
        match self.call::<IgnoredAny>(Method::DELETE, &format!("/actions/runners/{id}"), None).await {
            Err(ForgeError::NotFound) => Ok(false),
            removed => removed.map(|_| true),
        }
    }

    /// GitHub's current runner program for Linux on `x64` or `arm64`.
    pub async fn runner_download(&self, architecture: &str) -> Result<Option<RunnerDownload>, ForgeError> {
        let all: Vec<RunnerDownload> = self.get("/actions/runners/downloads").await?;
        Ok(all.into_iter().find(|it| it.os == "linux" && it.architecture == architecture))
    }
}
