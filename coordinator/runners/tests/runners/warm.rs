//! Which jobs renew the warm directories, and which jobs get them.

use longshore_fake_forge::Dialect;
use longshore_memory_fleet::until;
use longshore_protocol::process::wall_ms;
use serde_json::{Value, json};

use crate::world::World;

const RENEWAL: [&str; 4] = ["# survey", "# pack changed", "upload tar", "# unpack"];

/// Runs a job that makes this change, and returns the scripts and uploads at its end.
async fn renewal(world: &World, fields: Value, conclusion: &str, change: &str) -> Vec<String> {
    let (job, runner) = world.begin(fields).await;
    world.scripts.take_log();
    change.clone_into(&mut world.scripts.state().change);
    world.finish(job, &runner, conclusion).await;
    world.scripts.take_log()
}

/// The depth and the last change of each warm layer.
async fn layers(world: &World) -> Value {
    let mut layers = world.documents("runner_layer").await;
    layers.retain(|layer| layer["key"].as_str().unwrap().contains('/'));
    layers.iter().map(|layer| json!([layer["depth"], layer["last_change"]])).collect()
}

async fn is_warm(world: &World, label: &str) -> Value {
    world.run(json!({ "labels": [label] }), "failure").await.record["was_warm"].clone()
}

#[tokio::test]
async fn only_a_push_to_the_default_branch_that_passes_and_brings_something_new_renews_the_layer() {
    let world = World::start(Dialect::Gitea).await;
    assert!(renewal(&world, json!({ "head_branch": "topic" }), "success", "a").await.is_empty());
    assert!(renewal(&world, json!({}), "skipped", "a").await.is_empty());
    assert_eq!(renewal(&world, json!({}), "success", "").await, ["# survey"]);
    assert_eq!(layers(&world).await, json!([]));

    assert_eq!(renewal(&world, json!({}), "success", "a").await, RENEWAL);
    assert_eq!(renewal(&world, json!({}), "success", "a").await, ["# survey"]);
    assert_eq!(renewal(&world, json!({}), "success", "b").await, RENEWAL);
    assert_eq!(layers(&world).await, json!([[2, "b"]]));

    world.scripts.state().failing = Some("# pack changed");
    assert_eq!(renewal(&world, json!({}), "success", "c").await, RENEWAL[..2]);
    assert_eq!(layers(&world).await, json!([[2, "b"]]));
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_layer_serves_only_its_label_its_program_and_a_repository_without_forks() {
    let world = World::start(Dialect::Gitea).await;
    renewal(&world, json!({}), "success", "a").await;
    assert_eq!([is_warm(&world, "small").await, is_warm(&world, "tall").await], [true, false]);

    world.hosted.state().about["has_pull_requests"] = true.into();
    assert_eq!(is_warm(&world, "small").await, false);
    assert!(renewal(&world, json!({}), "success", "b").await.is_empty());
    world.connect(json!({ "warm_for_forks": true })).await;
    assert_eq!(is_warm(&world, "small").await, true);

    std::fs::write(world.fleet.dir().join("runner"), "next version").unwrap();
    assert_eq!(is_warm(&world, "small").await, false);
    world.check_and_stop().await;
}

#[tokio::test]
async fn the_eighth_layer_is_merged_or_else_begun_anew() {
    let world = World::start(Dialect::Gitea).await;
    renewal(&world, json!({}), "success", "a").await;
    let merge = ["# pack kept", "upload tar", "# unpack"];
    world.overwrite("runner_layer", "depth", 7).await;
    assert_eq!(renewal(&world, json!({}), "success", "b").await, [&RENEWAL[..], &merge].concat());
    assert_eq!(layers(&world).await, json!([[1, "b"]]));

    world.overwrite("runner_layer", "depth", 7).await;
    world.scripts.state().failing = Some("# pack kept");
    assert_eq!(renewal(&world, json!({}), "success", "c").await, [&RENEWAL[..], &merge[..1], &RENEWAL[1..]].concat());
    assert_eq!(layers(&world).await, json!([[1, "c"]]));
    world.check_and_stop().await;
}

#[tokio::test]
async fn emptying_the_caches_deletes_the_layers_and_no_older_job_brings_them_back() {
    let world = World::start(Dialect::Gitea).await;
    renewal(&world, json!({}), "success", "a").await;
    let (job, older) = world.begin(json!({})).await;
    world.until_busy(1).await;
    let mut stored = world.documents("runner_layer").await.into_iter();
    let layer = stored.find(|layer| layer["depth"] == 1).unwrap();
    let began_ms = wall_ms();
    world.fleet.delete(&format!("{}/caches", world.path)).await.ok();
    until("the layer is deleted", async || layers(&world).await == json!([])).await;
    let ten_minutes_ms = 600_000;
    assert!((began_ms..=wall_ms()).contains(&(world.deletion_ms(&layer).await - ten_minutes_ms)));
    world.finish(job, &older, "success").await;
    assert!(world.scripts.take_log().is_empty());

    assert_eq!(renewal(&world, json!({}), "success", "b").await, RENEWAL);
    assert_eq!(is_warm(&world, "small").await, true);
    world.check_and_stop().await;
}
