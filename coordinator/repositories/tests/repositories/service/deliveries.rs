//! Deliveries to a repository's webhook.

use futures_util::FutureExt as _;
use longshore_coordinator_repositories::deliveries::{RawDelivery, Receipt};
use longshore_fake_forge::{Dialect, signature};
use longshore_memory_fleet::until;
use longshore_wire::repositories::note::Topic;
use longshore_wire::transport::DELIVERY_BYTES_MAX;
use serde_json::json;

use super::{World, path};
use crate::reading;

#[tokio::test]
async fn a_signed_delivery_is_accepted_once() {
    let world = World::start(Dialect::Gitea).await;
    let repository = world.connect(json!({})).await;
    let hook = path(&repository, "/deliveries");
    let secret = world.app.webhook_secret();
    for _ in 0..2 {
        let commit = world.app.git.commit("main", &[]);
        let push = json!({ "ref": "refs/heads/main", "after": commit }).to_string();
        assert_eq!(world.deliver(&hook, &secret, "push", &push).await, 202);
        let events = path(&repository, "/events");
        until("the push has an event", async || world.fleet.get(&events).await.text().contains(&commit)).await;
        assert_eq!(world.deliver(&hook, &secret, "push", &push).await, 200);
    }
    assert_eq!(world.note(&repository, Topic::Replay).await, "a delivery came again, and was ignored");
    for event in ["ping", "workflow_job"] {
        assert_eq!(world.deliver(&hook, &secret, event, "{}").await, 200, "{event}");
    }
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_refused_delivery_leaves_a_note() {
    let world = World::start(Dialect::Gitea).await;
    let repository = world.connect(json!({})).await;
    let hook = path(&repository, "/deliveries");
    let secret = world.app.webhook_secret();
    assert_eq!(world.deliver("/v1/repositories/unknown/deliveries", &secret, "ping", "{}").await, 404);
    assert_eq!(world.deliver(&hook, "wrong", "ping", "{}").await, 401);
    assert!(world.note(&repository, Topic::Signature).await.contains("a wrong signature"));
    assert_eq!(world.deliver(&hook, &secret, "push", "{}").await, 400);
    assert!(world.note(&repository, Topic::Delivery).await.contains("not valid JSON for its event"));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_delivery_that_is_too_large_leaves_a_note() {
    let world = World::start(Dialect::Gitea).await;
    let repository = world.connect(json!({})).await;
    let body = " ".repeat(DELIVERY_BYTES_MAX + 1);
    assert_eq!(world.deliver(&path(&repository, "/deliveries"), "", "push", &body).await, 413);
    assert!(world.note(&repository, Topic::Delivery).await.starts_with("a delivery of more than"));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn only_a_delivery_about_a_job_wakes_those_who_listen_for_jobs() {
    let world = World::start(Dialect::Gitea).await;
    let id = world.connect(json!({})).await.id;
    let repositories = reading(&world.fleet.site().database());
    let hints = repositories.job_hints(&id);
    let hints_of_other = repositories.job_hints("other");
    let signature = signature(&world.app.webhook_secret(), b"{}");
    let hook = repositories.hook(&id).await.unwrap();
    let receive = async |event| hook.receive(RawDelivery { event, signature: signature.as_bytes(), body: b"{}" }).await;
    assert_eq!(receive(b"ping").await.unwrap(), Receipt::Ignored);
    assert!(hints.notified().now_or_never().is_none());
    assert_eq!(receive(b"workflow_job").await.unwrap(), Receipt::Accepted);
    assert!(hints.notified().now_or_never().is_some() && hints_of_other.notified().now_or_never().is_none());

    drop(hints);
    repositories.job_hints("other");
    assert_eq!(receive(b"workflow_job").await.unwrap(), Receipt::Ignored, "nobody listens any more");
    world.fleet.check_and_stop().await;
}
