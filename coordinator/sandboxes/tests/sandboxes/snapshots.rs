//! Snapshots and forks, and when their files are deleted.

use longshore_engine::Snapshots as _;
use longshore_memory_fleet::{Scripted, until};
use longshore_supervisor::calls::{Call, Reply};
use serde_json::json;

use crate::support::{
    HOUR_MS, assert_ahead, assert_snapshot_released, calls, lose_snapshots, plain, record, start, until_open_runs,
    unwanted,
};

#[tokio::test]
async fn a_snapshot_has_the_files_and_settings_of_its_moment() {
    let fleet = start().await;
    let api = fleet.e2b();
    let sandbox = api.create(&json!({ "envVars": { "A": "a" }, "memoryMB": 64 })).await;
    sandbox.run("echo before > /tmp/f").await;
    let name = sandbox.post("snapshots", &json!({})).await.ok().json()["snapshotID"].take();
    assert!(calls(&fleet).contains(&Call::Hold));
    assert!(name.as_str().unwrap().starts_with("snapshot-"), "{name}");
    sandbox.run("echo after > /tmp/f").await;

    let copy = api.create(&json!({ "templateID": name, "envVars": { "B": "b" } })).await;
    assert_eq!(copy.run("cat /tmp/f; echo $A$B").await, "before\nab\n");
    assert_eq!(copy.created["memoryMB"], 64);
    assert_eq!(api.get(&format!("/snapshots?sandboxID={}", sandbox.id)).await.json()[0]["snapshotID"], name);
    assert!(unwanted(&fleet).await.is_empty());
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn forks_are_like_their_parent_and_do_not_keep_their_snapshot() {
    let fleet = start().await;
    let api = fleet.e2b();
    let parent = api.create(&json!({ "metadata": { "k": "v" }, "autoPause": true, "envVars": { "A": "a" } })).await;
    parent.run("echo parent > /tmp/f").await;
    let forks = parent.post("fork", &json!({ "count": 2, "timeout": 70 })).await.ok().json();
    assert_eq!(forks.as_array().unwrap().len(), 2);
    for fork in forks.as_array().unwrap() {
        let fork = api.sandbox(fork["sandbox"].clone());
        assert_eq!(fork.run("echo $A >> /tmp/f; cat /tmp/f").await, "parent\na\n");
        let record = record(&fleet, &fork).await;
        let inherited = [&record["metadata"], &record["on_timeout"], &record["timeout_ms"], &record["reach"]["egress"]];
        assert_eq!(json!(inherited), json!([{ "k": "v" }, "pause", 70_000, "internet"]));
    }
    assert_snapshot_released(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_leader_deletes_a_snapshot_with_its_last_tag_and_one_that_failed_only_after_an_hour() {
    let fleet = start().await;
    let api = fleet.e2b();
    let sandbox = plain(&fleet).await;
    sandbox.post("snapshots", &json!({ "name": "s:a" })).await.ok();
    let first = fleet.engine(0).snapshots().await.unwrap().remove(0);
    sandbox.post("snapshots", &json!({ "name": "s:kept" })).await.ok();
    api.post("/templates/tags", &json!({ "target": "s:a", "tags": ["b"] })).await.ok();
    api.delete("/templates/s:a").await.ok();
    assert!(unwanted(&fleet).await.is_empty());

    // Processes that run again before the commit is done could make the snapshot inconsistent.
    let committing = fleet.engine(0).hold("commit");
    fleet.engine(0).reply_next(|call| *call == Call::Hold, [Reply::Done]);
    sandbox.post("snapshots", &json!({ "name": "torn" })).await.assert_error(500, "cannot be reached");
    drop(committing);

    api.delete("/templates/s:b").await.ok();
    until("the snapshot is deleted", async || !fleet.engine(0).snapshot_exists(&first).await.unwrap()).await;
    until("only the torn snapshot is listed", async || unwanted(&fleet).await.len() == 1).await;
    assert_ahead(unwanted(&fleet).await[0], HOUR_MS);
    api.create(&json!({ "templateID": "s:kept" })).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_snapshot_waits_for_a_broken_connection_but_a_stored_sandbox_has_none_to_give() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    fleet.engine(0).script_next(|call| *call == Call::Hold, Scripted::Frames(Vec::new()));
    sandbox.post("snapshots", &json!({})).await.ok();
    sandbox.post("pause", &json!({ "memory": false })).await.ok();
    sandbox.post("snapshots", &json!({})).await.assert_error(404, "it is paused");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_snapshot_whose_files_are_lost_must_be_made_again() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    sandbox.post("snapshots", &json!({ "name": "s" })).await.ok();
    sandbox.kill().await.ok();
    until_open_runs(&fleet, 0).await;
    lose_snapshots(&fleet).await;
    fleet.e2b().post("/sandboxes", &json!({ "templateID": "s" })).await.assert_error(404, "its files were lost");
    fleet.check_and_stop().await;
}
