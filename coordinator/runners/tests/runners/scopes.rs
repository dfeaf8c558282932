//! Whose cache entries a job may restore.

use longshore_fake_forge::Dialect;
use serde_json::{Value, json};

use crate::cache::Cache;
use crate::world::World;

const KEYS: [&str; 5] = ["main", "base", "tag", "pull", "comment"];

/// Runs a job that saves an entry, if it has a key for one. Returns the keys that it could restore before.
async fn visible(world: &World, fields: Value, key: Option<&str>) -> String {
    let (job, runner) = world.begin(fields).await;
    let cache = Cache { world, runner: &runner };
    let mut found = Vec::new();
    for key in KEYS {
        found.extend(cache.find(key).await.map(|_| key));
    }
    if let Some(key) = key {
        cache.save(key, "archive").await;
    }
    world.finish(job, &runner, "failure").await;
    found.join(" ")
}

fn pull(number: u64, trigger: &str) -> Value {
    json!({ "event": "pull_request", "trigger": trigger, "head_branch": "", "path": format!("a@refs/pull/{number}/head") })
}

fn tag(event: &str) -> Value {
    json!({ "event": event, "head_branch": "", "path": "a@refs/tags/main" })
}

#[tokio::test]
async fn a_ref_sees_its_own_entries_and_those_of_the_default_branch_but_only_writers_save_for_it() {
    let world = World::start(Dialect::Gitea).await;
    assert_eq!(visible(&world, json!({}), Some("main")).await, "");
    assert_eq!(visible(&world, json!({ "head_branch": "base" }), Some("base")).await, "main");
    assert_eq!(visible(&world, tag("push"), Some("tag")).await, "main");
    assert_eq!(visible(&world, tag("release"), None).await, "main tag");
    assert_eq!(visible(&world, tag("issue_comment"), None).await, "");
    let comment = json!({ "event": "issue_comment", "head_branch": "base" });
    assert_eq!(visible(&world, comment, Some("comment")).await, "main base");
    assert_eq!(visible(&world, json!({ "event": "pull_request_review_approved" }), None).await, "");
    assert_eq!(visible(&world, json!({ "head_branch": "base" }), None).await, "main base");
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_pull_request_inherits_from_its_base_unless_it_comes_from_a_fork() {
    let world = World::start(Dialect::Gitea).await;
    world.hosted.set_pull(1, "writer", &world.hosted, "topic", "abc");
    world.hosted.edit_pull(1, |pull| pull["base"]["ref"] = "base".into());
    world.hosted.set_pull(2, "stranger", &world.forge.create("stranger/app"), "topic", "abc");
    visible(&world, json!({}), Some("main")).await;
    visible(&world, json!({ "head_branch": "base" }), Some("base")).await;
    assert_eq!(visible(&world, pull(1, "pull_request"), Some("pull")).await, "main base");
    assert_eq!(visible(&world, pull(1, "pull_request"), None).await, "main base pull");
    assert_eq!(visible(&world, pull(1, "pull_request_target"), None).await, "main base");
    assert_eq!(visible(&world, pull(2, "pull_request"), None).await, "");
    world.connect(json!({ "warm_for_forks": true })).await;
    assert_eq!(visible(&world, pull(2, "pull_request"), None).await, "main");
    world.check_and_stop().await;
}

#[tokio::test]
async fn the_address_of_an_entry_is_of_no_use_in_another_scope() {
    let world = World::start(Dialect::Gitea).await;
    let (job, runner) = world.begin(json!({ "head_branch": "topic" })).await;
    let cache = Cache { world: &world, runner: &runner };
    cache.save("key", "archive").await;
    let address = cache.find("key").await.unwrap();
    world.finish(job, &runner, "failure").await;

    let (_, runner) = world.begin(json!({})).await;
    assert_eq!(Cache { world: &world, runner: &runner }.get(&address).await.status, 404);
    world.check_and_stop().await;
}
