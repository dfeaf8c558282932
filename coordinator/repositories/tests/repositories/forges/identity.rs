//! A client stays with its repository across renames, and never takes another repository for it.

use std::time::Duration;

use futures_util::FutureExt as _;
use longshore_coordinator_repositories::forges::ForgeError;
use longshore_fake_forge::Reply;
use longshore_wire::repositories::Repository;
use serde_json::json;

use super::{ABOUT, CREATED_AT_MS, Client, connect, token};
use crate::skip_time;

#[tokio::test]
async fn a_renamed_repository_is_found_by_its_id_even_if_its_name_was_taken() {
    let client = Client::gitea().await;
    let old = client.forge().address();
    client.forge().confirm(&old).await.unwrap();
    assert!(client.forge().outdates(&client.stored).now_or_never().is_none());
    client.app.rename("other/new");
    client.host.create("acme/app");
    assert_fails!(client.forge().confirm(&old).await, ForgeError::Moved, "");
    assert_eq!(client.connection.address().url(), client.app.url());
    assert!(client.forge().outdates(&client.stored).now_or_never().is_some());
}

#[tokio::test]
async fn a_name_in_another_case_is_no_rename() {
    let client = Client::gitea().await;
    client.app.rename("Acme/App");
    client.forge().confirm(&client.forge().address()).await.unwrap();
}

#[tokio::test]
async fn a_repository_with_the_same_id_but_another_age_is_a_replacement() {
    let client = Client::gitea().await;
    client.app.state().about["created_at"] = "2019-01-01T00:00:00Z".into();
    assert_fails!(client.forge().about().await, ForgeError::Replaced, "");
    client.host.answer("GET /repositories/1", Reply::status(503));
    assert_fails!(client.forge().about().await, ForgeError::Unavailable(_), "");
}

#[tokio::test]
async fn a_record_without_an_identity_accepts_only_a_repository_that_existed_then() {
    let client = Client::gitea().await;
    for (added_at_ms, is_accepted) in [(CREATED_AT_MS, true), (CREATED_AT_MS - 1, false)] {
        let stored = Repository { identity: None, added_at_ms, ..client.stored.clone() };
        let forge = connect(&stored, token()).unwrap().forge.unwrap();
        assert_eq!(forge.about().await.is_ok(), is_accepted);
        assert_eq!(forge.identity(), client.stored.identity.filter(|_| is_accepted));
        assert_eq!(forge.outdates(&stored).now_or_never().is_some(), is_accepted);
    }
}

#[tokio::test]
async fn an_answer_is_reused_up_to_the_given_age() {
    let client = Client::github().await;
    let age = client.forge().idle_about_age();
    assert_eq!(age, Duration::from_mins(5));
    for (minutes, requests) in [(0, 1), (2, 1), (3, 2)] {
        skip_time(Duration::from_mins(minutes)).await;
        client.forge().about_within(age).await.unwrap();
        assert_eq!(client.host.requests(ABOUT).len(), requests);
    }
}

#[tokio::test]
async fn a_missing_repository_is_remembered_for_two_minutes_and_an_outage_is_not() {
    for (client, status, is_remembered) in [
        (Client::github().await, 404, true),
        (Client::github().await, 503, false),
        (Client::github_app().await, 404, false),
    ] {
        client.host.answer("GET /repositories/1", Reply::status(status));
        client.host.answer(ABOUT, Reply::status(status));
        assert!(client.forge().about().await.is_err());
        client.host.remove_route(ABOUT);
        assert_eq!(client.forge().about_within(Duration::MAX).await.is_err(), is_remembered);
        skip_time(Duration::from_mins(2)).await;
        assert!(client.forge().about_within(Duration::MAX).await.is_ok());
    }
}

#[tokio::test]
async fn the_settings_say_who_can_see_and_fork_a_repository() {
    let client = Client::gitea().await;
    let original = client.app.state().about.clone();
    for (settings, is_private, takes_forks) in [
        (json!({ "owner": { "visibility": "public" }, "allow_forking": false }), false, true),
        (json!({ "owner": { "visibility": "limited" } }), true, true),
        (json!({ "private": true }), true, true),
        (json!({ "private": true, "allow_forking": false }), true, false),
        (json!({ "has_pull_requests": false }), false, false),
    ] {
        let mut about = original.clone();
        about.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        client.app.state().about = about;
        let about = client.forge().about().await.unwrap();
        assert_eq!((about.is_private(), about.takes_forks()), (is_private, takes_forks), "{settings}");
    }
}
