//! When the watcher polls, and how it follows its repository's identity.

use std::time::Duration;

use longshore_driver::queue::Consumer as _;
use longshore_fake_forge::Reply;
use longshore_repositories::forges::{ForgeError, Hint};
use longshore_wire::repositories::note::Topic;
use tokio::time::Instant;

use super::{Rig, assert_due, deadline_of, skip_time, too_large};
use crate::upstream::{Upstream as _, UpstreamError};
use crate::watcher::Watcher;

const FETCH: &str = "GET /acme/app.git/info/refs";

#[tokio::test]
async fn the_watcher_polls_only_when_that_is_due_and_wakes_at_least_twice_a_minute() {
    for (poll_secs, sleep_secs) in [(20, 20), (600, 30)] {
        let mut rig = Rig::gitea().await;
        rig.repository.poll_ms = poll_secs * 1000;
        let connection = rig.connection();
        let upstream = rig.upstream(&connection);
        let mut watcher = Watcher::load(rig.service(), &rig.repository, &upstream).await.unwrap();
        let start = Instant::now();
        assert_due(deadline_of(watcher.pass().await), start, Duration::from_secs(sleep_secs));
        rig.app.git.commit("main", &[]);
        watcher.pass().await;
        assert!(rig.events().await.is_empty());
        skip_time(Duration::from_secs(poll_secs)).await;
        watcher.pass().await;
        assert_eq!(rig.events().await.len(), 1);
    }
}

#[tokio::test]
async fn a_pull_request_whose_delivery_has_failed_is_polled_at_once() {
    let rig = Rig::gitea().await;
    let commit = rig.app.git.commit("main", &[]);
    let connection = rig.connection();
    let upstream = rig.upstream(&connection);
    let mut watcher = Watcher::load(rig.service(), &rig.repository, &upstream).await.unwrap();
    watcher.pass().await;
    rig.app.set_pull(1, "ada", &rig.app, "main", &commit);
    rig.host.answer("GET /repos/acme/app/pulls/1", Reply::status(500));
    for (number, events) in [(2, 1), (1, 2)] {
        rig.deliver(Hint::Pull(number)).await;
        watcher.pass().await;
        assert_eq!(rig.events().await.len(), events);
    }
}

#[tokio::test]
async fn an_oversized_repository_is_not_fetched_again_for_a_delivery() {
    let rig = Rig::gitea().await;
    rig.app.git.commit("main", &[("a", &too_large())]);
    let connection = rig.connection();
    let upstream = rig.upstream(&connection);
    let mut watcher = Watcher::load(rig.service(), &rig.repository, &upstream).await.unwrap();
    watcher.pass().await;
    assert!(rig.note(Topic::Fetch).await.contains("--repository-bytes"));
    let fetches = rig.host.requests(FETCH).len();
    rig.deliver(Hint::Pull(1)).await;
    watcher.pass().await;
    assert_eq!(rig.host.requests(FETCH).len(), fetches);
}

#[tokio::test]
async fn a_fetch_follows_a_rename_and_keeps_nothing_of_a_namesake() {
    let rig = Rig::gitea().await;
    let own = rig.app.git.commit("main", &[]);
    let connection = rig.connection();
    let upstream = rig.upstream(&connection);
    upstream.fetch().await.unwrap();
    rig.app.rename("acme/new");
    rig.host.create("acme/app").git.commit("main", &[]);
    assert_eq!(upstream.fetch().await.unwrap()["refs/heads/main"], own);

    let mirror = rig.dir.path().join(&rig.repository.id).join("mirror");
    rig.app.git.commit("main", &[]);
    rig.host.answer("GET /repos/acme/new", Reply::status(503));
    assert!(upstream.fetch().await.is_err() && mirror.exists(), "an outage must not cost the mirror");
    rig.host.remove_route("GET /repos/acme/new");
    upstream.fetch().await.unwrap();

    rig.app.state().is_deleted = true;
    rig.host.create("acme/new").git.commit("main", &[]);
    assert!(matches!(upstream.fetch().await, Err(UpstreamError::Forge(ForgeError::Replaced))));
    assert!(!mirror.exists());
}

#[tokio::test]
async fn an_idle_repository_on_github_costs_no_request_unless_its_visibility_is_needed() {
    let rig = Rig::github_app().await;
    rig.app.git.commit("main", &[]);
    let connection = rig.connection();
    let upstream = rig.upstream(&connection);
    upstream.fetch().await.unwrap();
    let requests = || rig.host.requests("GET /repos/acme/app").len();
    let before = requests();
    upstream.fetch().await.unwrap();
    upstream.describe(false).await.unwrap();
    assert_eq!(requests(), before);
    upstream.describe(true).await.unwrap();
    assert_eq!(requests(), before + 1);
}
