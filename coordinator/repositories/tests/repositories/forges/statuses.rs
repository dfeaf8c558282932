//! Commit statuses, and the checks of a GitHub App.

use longshore_coordinator_repositories::forges::ForgeError;
use longshore_documents::repositories::{CommitState, Status};
use longshore_fake_forge::Reply;
use longshore_pipeline::EventName;
use longshore_wire::repositories::trigger::Trigger;
use serde_json::json;

use super::Client;

/// Each state, with its name as a commit status, and its status and conclusion as a check.
const STATES: [(CommitState, &str, &str, Option<&str>); 7] = [
    (CommitState::Waiting, "pending", "queued", None),
    (CommitState::Running, "pending", "in_progress", None),
    (CommitState::Passed, "success", "completed", Some("success")),
    (CommitState::Skipped, "success", "completed", Some("skipped")),
    (CommitState::Failed, "failure", "completed", Some("failure")),
    (CommitState::Infra, "error", "completed", Some("action_required")),
    (CommitState::Cancelled, "error", "completed", Some("cancelled")),
];

fn status(commit: &str, state: CommitState, text: &str) -> Status {
    let trigger = Trigger::new(EventName::Push, "refs/heads/main".to_owned(), commit.to_owned());
    Status::of_file("id", &trigger, "ci.yaml", state, text)
}

#[tokio::test]
async fn only_a_pass_or_a_skip_becomes_a_status_that_allows_a_merge() {
    for client in [Client::gitea().await, Client::github().await] {
        let commit = client.app.git.commit("main", &[]);
        assert!(!client.forge().shows_summaries() && !client.forge().has_narrow_token());
        for (state, name, ..) in STATES {
            assert!(client.forge().report(&status(&commit, state, "a € 🦀"), "link", "").await.unwrap());
            let expected = json!({
                "state": name, "context": "longshore/ci (push)", "description": "a € \u{fffd}", "target_url": "link",
                "sha": commit, "id": 1,
            });
            assert_eq!(client.app.state().statuses.pop(), Some(expected));
        }
    }
}

#[tokio::test]
async fn an_error_means_a_missing_commit_only_if_the_host_lacks_the_commit() {
    let client = Client::gitea().await;
    let commit = client.app.git.commit("main", &[]);
    client.host.answer("POST /repos/acme/app/statuses/*", Reply::status(500));
    assert!(!client.forge().report(&status(&"1".repeat(40), CommitState::Passed, ""), "", "").await.unwrap());
    assert_fails!(
        client.forge().report(&status(&commit, CommitState::Passed, ""), "", "").await,
        ForgeError::Failed(_),
        ""
    );
}

#[tokio::test]
async fn an_app_updates_the_check_that_has_the_key_of_the_status() {
    let client = Client::github_app().await;
    let commit = client.app.git.commit("main", &[]);
    assert!(client.forge().shows_summaries() && client.forge().has_narrow_token());
    let first = status(&commit, CommitState::Waiting, "Title");
    for (state, _, name, conclusion) in STATES {
        assert!(client.forge().report(&Status { state, ..first.clone() }, "link", "").await.unwrap());
        let checks = client.app.state().checks.clone();
        assert_eq!(
            (checks.len(), &checks[0]["status"], &checks[0]["conclusion"]),
            (1, &json!(name), &json!(conclusion))
        );
    }
    client.forge().report(&Status { key: "retried".to_owned(), ..first }, "link", "").await.unwrap();
    assert_eq!(client.app.state().checks[1]["external_id"], "retried");
}

#[tokio::test]
async fn a_check_indents_errors_and_fits_the_size_limit() {
    let client = Client::github_app().await;
    let commit = client.app.git.commit("main", &[]);
    let start = "[Open in Longshore](link)\n\n    first\n    ```\n\n";
    let longest = "s".repeat(65_000 - start.len());
    for (more, end) in [("", ""), ("s", "\n\n… The rest is in Longshore.")] {
        let failed = status(&commit, CommitState::Failed, "first\r\n\n```");
        client.forge().report(&failed, "link", &format!("{longest}{more}")).await.unwrap();
        let output = client.app.state().checks.pop().unwrap()["output"].take();
        assert_eq!(output, json!({ "title": "first", "summary": format!("{start}{longest}{end}") }));
    }
}
