//! The harness itself works.

use longshore_core::view::RunOutcome;
use longshore_memory_fleet::{Fleet, Scope};
use serde_json::json;

const HELLO: &str = "name: p\nsteps: [{name: a, image: i, run: echo hello}]";

#[tokio::test]
async fn a_fleet_runs_pipelines_before_and_after_its_restarts() {
    let mut fleet = Fleet::builder().workers(2).start().await;
    let first = fleet.submit(HELLO).await;
    fleet.settled(first).await;
    fleet.restart_coordinator().await;
    fleet.restart_worker(0).await;
    let second = fleet.submit(HELLO).await;
    assert_eq!(fleet.settled(second).await.summary.outcome, Some(RunOutcome::Passed));
    assert_eq!(fleet.log(first, "a").await, "hello\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_checker_ends_the_sandboxes_of_every_tenant() {
    let fleet = Fleet::builder().sandboxes().token("key", "team", &[Scope::Sandbox]).start().await;
    let api = fleet.e2b_as("key");
    let built = api.build("t", &json!({ "steps": [{ "type": "RUN", "args": ["echo built > /tmp/f"] }] })).await;
    assert_eq!(built["status"], "ready", "{built}");
    let services = json!({ "db": { "image": "db", "command": ["await", "never"] } });
    let sandbox = api.create(&json!({ "templateID": "t", "longshore": { "services": services } })).await;
    assert_eq!(sandbox.run("cat /tmp/f").await, "built\n");
    assert_eq!(fleet.runs("sandboxes=true").await.len(), 1);
    fleet.check_and_stop().await;
}
