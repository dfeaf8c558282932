//! `longshore gc` on a fleet. `make test-fleet` has the scenarios that need several hosts.

mod history;
mod migration;
mod model;

use std::fs::File;
use std::time::{SystemTime, UNIX_EPOCH};

use longshore_driver::retention::Retention;
use longshore_memory_fleet::until;
use longshore_tests::Fleet;
use serde_json::json;

/// A coordinator that is killed during an upload leaves a partial file. A recent partial file must be kept, because
/// another coordinator may still be writing it.
#[tokio::test]
async fn p27_an_abandoned_upload_goes_without_a_restart() {
    let fleet = Fleet::new().worker("one", 1).start().await;
    let uploads = [("old", UNIX_EPOCH), ("young", SystemTime::now())].map(|(name, written)| {
        let path = fleet.coordinator_state().join("blobs/incoming").join(name);
        File::create(&path).unwrap().set_modified(written).unwrap();
        path
    });
    let left = || uploads.each_ref().map(|path| path.exists());
    fleet.cli(&["gc", "--dry-run"]).await;
    assert_eq!(left(), [true, true]);
    fleet.cli(&["gc"]).await;
    assert_eq!(left(), [false, true]);
    fleet.check_and_stop().await;
}

/// A sandbox that is paused without its processes has no open run either, but it has not ended.
#[tokio::test]
async fn p27_the_runs_of_ended_sandboxes_can_go_before_other_runs() {
    let retention = Retention { sandboxes_ms: Some(0), ..Retention::default() };
    let builder = longshore_memory_fleet::Fleet::builder().sandboxes();
    let fleet = builder.coordinator(move |config, _| config.retention = Some(retention)).start().await;
    let ordinary = fleet.submit("{name: p, steps: [{name: s, image: busybox, run: 'true'}]}").await;
    fleet.settled(ordinary).await;
    let paused = fleet.e2b().create(&json!({})).await;
    let of_paused = fleet.runs("sandboxes=true").await[0].run;
    paused.post("pause", &json!({ "memory": false })).await.ok();
    fleet.settled(of_paused).await;
    fleet.e2b().create(&json!({})).await.kill().await.ok();

    let left = async || {
        fleet.post("/v1/gc", &json!({})).await.ok();
        Vec::from_iter(fleet.runs("").await.into_iter().map(|run| run.run))
    };
    until("the run of the killed sandbox is deleted", async || left().await.len() < 3).await;
    assert_eq!(left().await, [of_paused, ordinary]);
    paused.kill().await.ok();
    until("only the ordinary run is left", async || left().await == [ordinary]).await;
}
