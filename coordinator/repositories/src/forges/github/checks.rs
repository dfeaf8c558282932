//! Reports a status as a GitHub check, which can also show errors and summaries. Only an App may create checks.

use longshore_documents::repositories::{CommitState, Status};
use longshore_protocol::http::percent_encoded;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::forges::error::ForgeError;
use crate::forges::forge::Forge;
use crate::forges::statuses::{CONTEXT_CHARS_MAX, NO_COMMIT};
use crate::forges::text::cut;

/// GitHub limits a check's summary to 65,535 bytes.
const SUMMARY_BYTES_MAX: usize = 65_000;

#[derive(Deserialize)]
struct Checks {
    check_runs: Vec<Check>,
}

#[derive(Deserialize)]
struct Check {
    id: u64,
    external_id: Option<String>,
}

/// Updates or creates the check for a status. The check is found by the status's key, so we need not store its id.
pub(super) async fn set(forge: &Forge, status: &Status, link: &str, summaries: &str) -> Result<(), ForgeError> {
    let name = cut(&status.context, CONTEXT_CHARS_MAX);
    let query = format!("check_name={}&filter=all&per_page=100", percent_encoded(&name));
    let Checks { check_runs } = forge.get(&format!("/commits/{}/check-runs?{query}", status.commit)).await?;
    let output = json!({ "title": cut(&status.description, 250), "summary": summary(status, link, summaries) });
    let mut body = json!({ "name": name, "external_id": status.key, "details_url": link, "output": output });
    let (state, conclusion) = match status.state {
        CommitState::Waiting => ("queued", None),
        CommitState::Running => ("in_progress", None),
        CommitState::Passed => ("completed", Some("success")),
        CommitState::Failed => ("completed", Some("failure")),
        // Do not use `neutral`, which would allow an untested commit to be merged.
        CommitState::Infra => ("completed", Some("action_required")),
        CommitState::Cancelled => ("completed", Some("cancelled")),
        CommitState::Skipped => ("completed", Some("skipped")),
    };
    body["status"] = state.into();
    if let Some(conclusion) = conclusion {
        body["conclusion"] = conclusion.into();
    }
    let known = check_runs.iter().find(|check| check.external_id.as_ref() == Some(&status.key));
    let (method, path) = if let Some(Check { id, .. }) = known {
        (Method::PATCH, format!("/check-runs/{id}"))
    } else {
        body["head_sha"] = status.commit.as_str().into();
        (Method::POST, "/check-runs".to_owned())
    };
    forge.write_content(method, &path, body).await
}

/// Tests our permissions by creating a check for a commit that does not exist. This changes nothing, and works because
/// GitHub checks permissions before it looks for the commit.
pub(super) async fn set_for_no_commit(forge: &Forge) -> Result<(), ForgeError> {
    let body = json!({ "name": "longshore", "head_sha": NO_COMMIT });
    forge.call::<IgnoredAny>(Method::POST, "/check-runs", Some(body)).await.map(drop)
}

/// Builds the check's Markdown. Errors quote the pipeline file, whose text could close a fenced code block, so they go
/// into an indented block.
fn summary(status: &Status, link: &str, summaries: &str) -> String {
    let details = status.details.split(['\n', '\r']).filter(|line| !line.is_empty());
    let details: String = details.flat_map(|line| ["    ", line, "\n"]).collect();
    let mut text = format!("[Open in Longshore]({link})\n\n{details}\n{summaries}");
    if text.len() > SUMMARY_BYTES_MAX {
        text.truncate(text.floor_char_boundary(SUMMARY_BYTES_MAX));
        text.push_str("\n\n… The rest is in Longshore.");
    }
    text
}
