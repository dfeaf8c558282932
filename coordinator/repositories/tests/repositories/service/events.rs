//! Listing, starting and approving events.

use longshore_fake_forge::Dialect;
use longshore_memory_fleet::eventually;
use longshore_wire::repositories::requests::TriggerList;
use longshore_wire::repositories::trigger::{Trigger, TriggerState};
use serde_json::json;
use uuid::{Builder, Uuid};

use super::{World, assert_refused, path};

#[tokio::test]
async fn a_manual_event_takes_its_time_from_its_id_and_is_queued_once() {
    let world = World::start(Dialect::Gitea).await;
    let events = path(&world.connect(json!({})).await, "/events");
    let id = Builder::from_unix_timestamp_millis(1_700_000_000_123, &[0; 10]).into_uuid();
    let request = json!({ "id": id, "file": ".longshore/ci.yaml", "ref": "", "parameters": { "a": "1" } });
    let first: Trigger = world.fleet.post(&events, &request).await.ok().parse();
    assert_eq!((first.id, first.at_ms, &*first.reference), (id, 1_700_000_000_123, "main"));
    assert_eq!((first.file.as_deref(), &first.parameters[..]), (Some("ci.yaml"), &[("a".into(), "1".into())][..]));
    assert!(!first.author.is_empty());
    let again: Trigger = world.fleet.post(&events, &json!({ "id": id, "file": "other.yaml" })).await.ok().parse();
    assert_eq!(again.file, first.file);
    assert_refused(&world.fleet.post(&events, &json!({ "id": Uuid::new_v4(), "file": "a" })).await, "a UUID v7");

    let second: Trigger = world.fleet.post(&events, &json!({ "file": "a", "ref": "v1" })).await.ok().parse();
    assert_eq!(second.reference, "v1");
    let newest: TriggerList = world.fleet.get(&format!("{events}?limit=1")).await.ok().parse();
    let cursor = newest.next_cursor.unwrap();
    let oldest: TriggerList = world.fleet.get(&format!("{events}?limit=1&cursor={cursor}")).await.ok().parse();
    assert_eq!((newest.events[0].id, oldest.events[0].id, oldest.next_cursor), (second.id, first.id, None));
    world.fleet.check_and_stop().await;
}

#[tokio::test]
async fn an_approval_needs_the_full_id_of_a_waiting_commit_and_a_pool_for_forks() {
    let world = World::start(Dialect::Gitea).await;
    let repository = world.connect(json!({})).await;
    let file = "{name: ci, on: pull_request, steps: [{name: a, image: i, run: 'true'}]}";
    let commit = world.app.git.commit("refs/pull/1/head", &[(".longshore/ci.yaml", file)]);
    world.app.set_pull(1, "eve", &world.host.create("eve/app"), "topic", &commit);
    let opened = json!({ "action": "opened", "number": 1 }).to_string();
    world.deliver(&path(&repository, "/deliveries"), &world.app.webhook_secret(), "pull_request", &opened).await;
    let waiting = eventually("the event waits", async || world.view(&repository).await.waiting.pop()).await;

    let approve =
        async |commit: &str| world.fleet.post(&path(&repository, "/approvals"), &json!({ "commit": commit })).await;
    assert_refused(&approve(&commit[..39]).await, "all 40 digits");
    assert_refused(&approve(&"1".repeat(40)).await, "no such commit that waits");
    assert_refused(&approve(&commit).await, "no pool allows pull requests from forks");
    world.fleet.put("/v1/policy", &json!({ "pools": { "default": { "forks": true } } })).await.ok();
    let approved = approve(&commit).await.ok().parse::<TriggerList>().events.remove(0);
    let pull = approved.pull.unwrap();
    assert_eq!((approved.id, approved.state), (waiting.id, TriggerState::Queued));
    assert!(!pull.needs_approval && pull.approved_by.is_some());
    assert!(world.view(&repository).await.waiting.is_empty());
    world.fleet.check_and_stop().await;
}
