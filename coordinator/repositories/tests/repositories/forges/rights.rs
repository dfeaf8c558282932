//! Whether the author of a pull request may push, and whether the repository knows the author.

use longshore_coordinator_repositories::forges::{ForgeError, PullRequest};
use longshore_fake_forge::Reply;
use serde_json::{Value, json};

use super::Client;

const PERMISSION: &str = "GET /repos/acme/app/collaborators/*/permission";
const TEAMS: &str = "GET /repos/acme/app/teams";
const FEED: &str = "GET /repos/acme/app/activities/feeds";

impl Client {
    async fn may_write(&self, pull: &PullRequest) -> bool {
        self.forge().author_may_write(pull).await.unwrap()
    }

    /// Makes the author of pull request 1 an assignee, and returns the author.
    fn assign_author(&self) -> Value {
        let author = self.app.state().pulls[0]["user"].clone();
        self.host.answer("GET /repos/acme/app/assignees", Reply::json(json!([author])));
        author
    }
}

#[tokio::test]
async fn a_collaborator_may_write_if_the_host_says_so() {
    for client in [Client::gitea().await, Client::github().await] {
        let pull = client.pull_from(&client.app).await;
        for (permission, may_write) in [("write", true), ("admin", true), ("read", false)] {
            client.host.answer(PERMISSION, Reply::json(json!({ "permission": permission })));
            assert_eq!(client.may_write(&pull).await, may_write, "{permission}");
        }
        client.host.answer(PERMISSION, Reply::status(404));
        assert!(!client.may_write(&pull).await);
        client.host.answer(PERMISSION, Reply::status(503));
        assert_fails!(client.forge().author_may_write(&pull).await, ForgeError::Unavailable(_), "");
    }
}

#[tokio::test]
async fn an_app_on_github_may_never_write() {
    let client = Client::github().await;
    client.host.answer(PERMISSION, Reply::json(json!({ "permission": "write" })));
    client.app.set_pull(1, "dependabot[bot]", &client.app, "topic", "abc");
    assert!(!client.may_write(&client.forge().pull(1).await.unwrap().unwrap()).await);
}

#[tokio::test]
async fn an_assignee_on_gitea_may_write_unless_a_team_that_only_reads_could_be_the_reason() {
    let client = Client::gitea().await;
    let pull = client.pull_from(&client.host.create("ada/app")).await;
    client.host.answer(PERMISSION, Reply::status(403));
    client.host.answer(TEAMS, Reply::status(405));
    assert!(!client.may_write(&pull).await, "the author is no assignee yet");
    let author = client.assign_author();
    assert!(client.may_write(&pull).await, "the repository of a user has no teams");

    client.host.answer("GET /teams/1/members/ada", Reply::json(author));
    let team = |id: u64, mode: &str| json!({ "id": id, "units_map": { "repo.code": mode } });
    for (teams, may_write) in [
        (json!([]), false),
        (json!([team(2, "write"), team(3, "owner")]), true),
        (json!([team(1, "read"), team(2, "write")]), false),
        (json!([team(1, "write"), team(2, "read")]), true),
    ] {
        client.host.answer(TEAMS, Reply::json(teams.clone()));
        assert_eq!(client.may_write(&pull).await, may_write, "{teams}");
    }
    assert!(client.host.requests(FEED).is_empty(), "the feed says nothing about a fork");
}

fn push(author: &Value, kind: &str, branch: &str, commit: &str) -> Value {
    let content = json!({ "HeadCommit": { "Sha1": commit } }).to_string();
    let name = format!("refs/heads/{branch}");
    json!({ "op_type": kind, "act_user_id": author["id"], "ref_name": name, "content": content })
}

#[tokio::test]
async fn if_gitea_hides_the_teams_the_author_must_have_pushed_the_commit() {
    let client = Client::gitea().await;
    let pull = client.pull_from(&client.app).await;
    let author = client.assign_author();
    let mut feed = vec![
        push(&json!({ "id": 1 }), "commit_repo", "topic", "abc"),
        push(&author, "mirror_sync_push", "topic", "abc"),
        push(&author, "commit_repo", "other", "abc"),
        push(&author, "commit_repo", "topic", "older"),
    ];
    client.host.list(FEED, None, feed.clone());
    assert!(!client.may_write(&pull).await);
    assert_eq!(client.host.requests(FEED).len(), 3, "after a delay, the first page is read once more");

    feed.resize(60, feed[0].clone());
    feed.push(push(&author, "commit_repo", "topic", "abc"));
    client.host.list(FEED, None, feed);
    assert!(client.may_write(&pull).await);
}

#[tokio::test]
async fn gitea_knows_an_author_who_may_write_or_whose_change_was_merged() {
    let client = Client::gitea().await;
    let pull = client.pull_from(&client.app).await;
    for (author, merged_at, is_known) in
        [("ada", None, false), ("bob", Some("2020"), false), ("ada", Some("2020"), true)]
    {
        client.app.set_pull(2, author, &client.app, "old", "abc");
        client.app.edit_pull(2, |pull| {
            pull["state"] = "closed".into();
            pull["merged_at"] = merged_at.into();
        });
        assert_eq!(client.forge().knows_author(&pull).await.unwrap(), is_known, "{author} {merged_at:?}");
    }
    client.app.state().pulls.clear();
    client.app.state().writers.push("ada".to_owned());
    assert!(client.forge().knows_author(&pull).await.unwrap());
}

#[tokio::test]
async fn github_knows_an_author_by_the_association() {
    let client = Client::github().await;
    client.pull_from(&client.app).await;
    for (association, is_known) in [("CONTRIBUTOR", true), ("MEMBER", true), ("FIRST_TIME_CONTRIBUTOR", false)] {
        client.app.edit_pull(1, |pull| pull["author_association"] = association.into());
        let pull = client.forge().pull(1).await.unwrap().unwrap();
        assert_eq!(client.forge().knows_author(&pull).await.unwrap(), is_known, "{association}");
    }
}
