//! Reading pull requests.

use longshore_coordinator_repositories::forges::ForgeError;
use longshore_fake_forge::Reply;
use serde_json::Value;

use super::{ABOUT, Client};

#[tokio::test]
async fn a_pull_request_says_where_its_commit_is() {
    let client = Client::gitea().await;
    let fork = client.host.create("ada/app");
    for (head, branch, is_within, names_own_branch) in [
        (&client.app, "topic", true, true),
        (&client.app, "refs/pull/1/head", true, false),
        (&fork, "topic", false, false),
    ] {
        client.app.set_pull(1, "ada", head, branch, "abc");
        let pull = client.forge().pull(1).await.unwrap().unwrap();
        assert_eq!((pull.is_within_repository(), pull.names_own_branch()), (is_within, names_own_branch));
        let found = client.forge().fork_of(1).await.unwrap();
        assert_eq!(found.map(|it| it.url()), (!is_within).then(|| fork.url()));
    }
    assert!(client.host.requests(ABOUT).is_empty(), "a pull request into our repository proves its identity");
}

#[tokio::test]
async fn only_open_pull_requests_are_listed() {
    let client = Client::github().await;
    client.app.set_pull(1, "ada", &client.app, "a", "abc");
    client.app.set_pull(2, "bob", &client.app, "b", "abc");
    client.app.edit_pull(2, |pull| {
        pull["state"] = "closed".into();
        pull["user"] = Value::Null;
    });
    let open = client.forge().open_pulls().await.unwrap();
    assert_eq!(open.iter().map(|pull| (pull.author(), pull.is_open())).collect::<Vec<_>>(), [("ada", true)]);
    assert!(client.host.requests(ABOUT).is_empty());
    let closed = client.forge().pull(2).await.unwrap().unwrap();
    assert_eq!((closed.author(), closed.is_open()), ("ghost", false));
    assert!(client.forge().pull(3).await.unwrap().is_none());
    client.host.answer("GET /repos/acme/app/pulls", Reply::status(404));
    assert!(client.forge().open_pulls().await.unwrap().is_empty());
}

#[tokio::test]
async fn the_pull_requests_of_a_repository_that_has_taken_the_name_are_not_believed() {
    let client = Client::gitea().await;
    client.app.state().is_deleted = true;
    assert_fails!(client.forge().open_pulls().await, ForgeError::NotFound, "");
    let namesake = client.host.create("acme/app");
    namesake.set_pull(1, "eve", &namesake, "topic", "abc");
    assert_fails!(client.forge().open_pulls().await, ForgeError::Replaced, "");
    assert_fails!(client.forge().pull(1).await, ForgeError::Replaced, "");
}
