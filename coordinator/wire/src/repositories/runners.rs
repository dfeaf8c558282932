//! The jobs of GitHub Actions and Gitea Actions that the fleet runs for a repository.

use longshore_core::journal::Millis;
use longshore_protocol::RunId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the jobs of a repository get although it takes pull requests from forks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RunnerSettings {
    /// A Docker Engine, if their label has one. That makes a stranger root on the host.
    pub docker_for_forks: bool,
    /// The warm directories, which a stranger can then read.
    pub warm_for_forks: bool,
}

/// The response to `DELETE /v1/repositories/{id}/caches`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClearedCaches {
    /// How many entries of `actions/cache` were deleted.
    pub entries: u64,
    /// The total size of those entries.
    pub bytes: u64,
}

/// A job as its Git host describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobSummary {
    /// The job's name, with its matrix values.
    pub name: String,
    /// The address of the job's log at the Git host.
    pub url: String,
    /// When the job began to wait for a runner, in milliseconds since the Unix epoch.
    pub queued_at_ms: Millis,
}

/// A job that no runner has taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueuedJob {
    /// The job.
    pub job: JobSummary,
    /// Why the job waits.
    pub reason: String,
}

/// The state of a repository's runners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunnersView {
    /// The oldest queued jobs, at most 100.
    pub queued: Vec<QueuedJob>,
    /// How many runners have a job.
    pub busy: usize,
    /// Whether the repository takes pull requests from forks, so that every job counts as a stranger's.
    pub takes_forks: bool,
    /// Why the jobs cannot be listed.
    pub problem: Option<String>,
}

/// The job that a runner has taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TakenJob {
    /// The run of the runner's sandbox.
    pub run: RunId,
    /// The job.
    pub job: JobSummary,
    /// The name of the workflow's file.
    pub workflow: String,
    /// The title of the commit or pull request.
    pub title: String,
    /// The event that started the workflow, such as `push`.
    pub event: String,
    /// How long the job waited for its runner.
    pub waited_ms: Millis,
    /// Whether the job started with the warm directories.
    pub was_warm: bool,
}
