//! The layer with the runner program.

use longshore_engine::Snapshots as _;
use longshore_fake_forge::{Dialect, Reply};
use longshore_protocol::process::wall_ms;
use serde_json::json;

use crate::actions::ROUTES;
use crate::world::World;

const MINUTE_MS: u64 = 60_000;
const WEEK_MS: u64 = 7 * 24 * 60 * MINUTE_MS;

/// Runs a job that leaves no warm directories, and returns the scripts and uploads that it took.
async fn prepared(world: &World) -> Vec<String> {
    world.run(json!({}), "failure").await;
    world.scripts.take_log()
}

fn installation(program: &str, arguments: &str) -> [String; 4] {
    ["id -u".to_owned(), "# 1000".to_owned(), format!("upload {program}"), arguments.to_owned()]
}

#[tokio::test]
async fn a_file_is_installed_again_when_it_changes_or_its_layer_expires() {
    let world = World::start(Dialect::Gitea).await;
    let began_ms = wall_ms();
    assert_eq!(prepared(&world).await, installation("program", "gitea"));
    let first = world.documents("runner_layer").await.remove(0);
    let expiry_ms = world.expiry_ms("runner_layer").await;
    assert!((began_ms..=wall_ms()).contains(&(expiry_ms - WEEK_MS)));
    assert_eq!(world.deletion_ms(&first).await, expiry_ms + 10 * MINUTE_MS);
    assert!(prepared(&world).await.is_empty());

    std::fs::write(world.fleet.dir().join("runner"), "next version").unwrap();
    assert_eq!(prepared(&world).await, installation("next version", "gitea"));
    assert!((began_ms..=wall_ms()).contains(&(world.deletion_ms(&first).await - 10 * MINUTE_MS)));
    world.overwrite("runner_layer", "expires_at_ms", 1).await;
    assert_eq!(prepared(&world).await, installation("next version", "gitea"));
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_server_is_asked_hourly_and_the_old_program_stays_if_the_new_one_cannot_be_had() {
    let world = World::start(Dialect::Gitea).await;
    let offer = |version: &str| world.forge.answer("GET /runner", Reply::bytes(version).with_header("etag", version));
    offer("one");
    world.set_policy(&json!({ "gitea": format!("{}/runner", world.forge.root) })).await;
    assert_eq!(prepared(&world).await, installation("one", "gitea"));
    offer("two");
    world.overwrite("runner_layer", "checked_at_ms", wall_ms() - 50 * MINUTE_MS).await;
    assert!(prepared(&world).await.is_empty());
    world.overwrite("runner_layer", "checked_at_ms", wall_ms() - 61 * MINUTE_MS).await;
    assert_eq!(prepared(&world).await, installation("two", "gitea"));

    world.forge.answer("GET /runner", Reply::status(404));
    world.overwrite("runner_layer", "checked_at_ms", 1).await;
    assert!(prepared(&world).await.is_empty());
    assert!(world.documents("runner_layer").await[0]["checked_at_ms"].as_u64() > Some(1));
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_job_says_why_its_program_cannot_be_installed() {
    let world = World::start(Dialect::Gitea).await;
    world.scripts.state().failing = Some("gitea");
    world.queue(json!({})).await;
    let reason = world.reason("build", "its last runner").await;
    assert_eq!(reason, "its last runner has failed: cannot prepare the image: broken");
    assert_eq!(world.actions.registrations(), 0);
    world.check_and_stop().await;
}

#[tokio::test]
async fn github_offers_its_program_and_its_runner_gets_no_signals() {
    let world = World::start(Dialect::GitHub).await;
    let download = |architecture: &str| {
        json!({
            "os": "linux", "architecture": architecture, "download_url": format!("{}/{architecture}", world.forge.root),
            "temp_download_token": "download", "sha256_checksum": "checksum",
        })
    };
    world.forge.answer(&format!("GET {ROUTES}/runners/downloads"), Reply::json([download("arm64"), download("x64")]));
    world.forge.answer("GET /x64", Reply::bytes("program"));
    assert_eq!(prepared(&world).await, installation("program", "github checksum"));
    assert_eq!(world.forge.requests("GET /x64")[0].header("authorization"), Some("Bearer download"));

    let job = world.queue(json!({})).await;
    let runner = world.runner().await;
    world.actions.conclude(job, "cancelled");
    world.skip_until("the surplus runner is gone", async || world.is_gone(&runner).await).await;
    assert_eq!(world.signals(), b"");
    assert!(world.relays.lock().await.is_empty(), "GitHub has a cache service of its own");
    world.check_and_stop().await;
}

#[tokio::test]
async fn a_layer_that_its_host_has_lost_is_installed_again() {
    let world = World::start(Dialect::Gitea).await;
    prepared(&world).await;
    let snapshot = world.documents("runner_layer").await[0]["files"]["snapshot"].take();
    world.fleet.engine(0).remove_snapshot(&serde_json::from_value(snapshot).unwrap()).await.unwrap();
    world.queue(json!({})).await;
    world.skip_until("a second runner is registered", async || world.actions.registrations() == 2).await;
    world.runner().await;
    assert_eq!(world.scripts.take_log(), installation("program", "gitea"));
    world.check_and_stop().await;
}
