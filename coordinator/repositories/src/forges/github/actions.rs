//! Lists GitHub's jobs, and registers its just-in-time runners.

use std::collections::BTreeSet;

use longshore_protocol::http::percent_encoded;
use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use crate::forges::error::ForgeError;
use crate::forges::forge::Forge;
use crate::forges::job::{Job, Page, Registration, WorkflowRun};

/// The runner group that every repository has.
const DEFAULT_GROUP: u64 = 1;

#[derive(Deserialize)]
struct Generated {
    runner: Runner,
    encoded_jit_config: SecretValue,
}

#[derive(Deserialize)]
struct Runner {
    id: u64,
}

#[derive(Deserialize)]
struct Commit {
    sha: String,
}

/// GitHub lists jobs only by run. A run that waits for an approval or a concurrency group can have queued jobs too.
pub(super) async fn open_jobs(forge: &Forge) -> Result<Vec<Job>, ForgeError> {
    let mut runs = BTreeSet::new();
    for status in ["pending", "waiting", "queued", "in_progress"] {
        let listed: Vec<WorkflowRun> = forge.list_in::<Page<_>, _>(&format!("/actions/runs?status={status}&")).await?;
        runs.extend(listed.iter().map(|run| run.id));
    }
    let mut jobs = Vec::new();
    for run in runs {
        jobs.extend(forge.jobs_of(run).await?);
    }
    Ok(jobs)
}

pub(super) async fn register(forge: &Forge, name: &str, labels: &[String]) -> Result<Registration, ForgeError> {
    let body = json!({ "name": name, "labels": labels, "runner_group_id": DEFAULT_GROUP });
    let generated: Generated = forge.call(Method::POST, "/actions/runners/generate-jitconfig", Some(body)).await?;
    Ok(Registration { id: generated.runner.id, config: generated.encoded_jit_config })
}

/// The push of a tag has the tag's name as its branch, so look for the commit among the branch's latest.
pub(super) async fn confirms_branch(forge: &Forge, run: &WorkflowRun, branch: &str) -> Result<bool, ForgeError> {
    let commits: Vec<Commit> = forge.get(&format!("/commits?sha=refs/heads/{}", percent_encoded(branch))).await?;
    Ok(commits.iter().any(|commit| commit.sha == run.head_sha))
}
