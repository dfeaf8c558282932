//! Registers GitHub's just-in-time runners, and checks the branch of a run.

use longshore_protocol::http::percent_encoded;
use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use crate::forges::budget::Purpose;
use crate::forges::error::ForgeError;
use crate::forges::forge::Forge;
use crate::forges::job::{Registration, WorkflowRun};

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

#[derive(Clone, Deserialize)]
struct Commit {
    sha: String,
}

pub(super) async fn register(forge: &Forge, name: &str, labels: &[String]) -> Result<Registration, ForgeError> {
    let body = json!({ "name": name, "labels": labels, "runner_group_id": DEFAULT_GROUP });
    let generated: Generated = forge.call(Method::POST, "/actions/runners/generate-jitconfig", Some(body)).await?;
    Ok(Registration { id: generated.runner.id, config: generated.encoded_jit_config })
}

/// The push of a tag has the tag's name as its branch, so look for the commit among the branch's latest.
pub(super) async fn confirms_branch(forge: &Forge, run: &WorkflowRun, branch: &str) -> Result<bool, ForgeError> {
    let path = format!("/commits?sha=refs/heads/{}", percent_encoded(branch));
    let commits: Vec<Commit> = forge.get_conditionally(Purpose::Work, &path).await?;
    Ok(commits.iter().any(|commit| commit.sha == run.head_sha))
}
