//! Pausing and resuming, with and without the processes.

use longshore_memory_fleet::{Answer, Fleet, Method, Sandbox, until};
use longshore_supervisor::calls::{Call, Cause};
use serde_json::{Value, json};

use crate::support::{
    MIB, WEEK_SECS, assert_ahead, assert_snapshot_released, calls, containers, failed, is_live, plain, record, run_of,
    snapshot_count, start, until_containers, until_state, unwanted,
};

async fn connect(sandbox: &Sandbox, wanted: Value) -> u16 {
    sandbox.post("connect", &wanted).await.status.as_u16()
}

/// Creates a sandbox with these settings, and lets its time run out.
async fn timed_out(fleet: &Fleet, wanted: Value) -> Sandbox {
    let sandbox = fleet.e2b().create(&wanted).await;
    sandbox.run("echo kept > /tmp/f").await;
    sandbox.post("timeout", &json!({ "timeout": 0 })).await.ok();
    sandbox
}

#[tokio::test]
async fn a_paused_sandbox_keeps_its_container_and_refuses_calls_until_it_is_resumed() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let run = run_of(&fleet, &sandbox).await;
    sandbox.post("pause", &json!({})).await.ok();
    assert_eq!(calls(&fleet).last(), Some(&Call::Pause));

    sandbox.post("pause", &json!({})).await.assert_error(409, "paused already");
    sandbox.post("timeout", &json!({ "timeout": 10 })).await.assert_error(404, "it is paused");
    sandbox.read("/etc/hosts").await.assert_error(502, "it is paused");
    Answer::of(sandbox.request(Method::GET, "/health")).await.assert_error(502, "it is paused");
    assert_eq!(calls(&fleet), []);

    assert_eq!(connect(&sandbox, json!({})).await, 201);
    sandbox.run("true").await;
    assert_eq!(run_of(&fleet, &sandbox).await, run);
    assert_eq!(record(&fleet, &sandbox).await["former_runs"], Value::Null);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn connecting_to_a_running_sandbox_only_lengthens_its_time() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "timeout": 600 })).await;
    let run = run_of(&fleet, &sandbox).await;
    for (timeout, left_ms) in [(100, 600_000), (900, 900_000)] {
        assert_eq!(connect(&sandbox, json!({ "timeout": timeout, "memory": false, "memoryMB": 64 })).await, 200);
        assert_ahead(record(&fleet, &sandbox).await["until_ms"].as_u64().unwrap(), left_ms);
    }
    assert_eq!(run_of(&fleet, &sandbox).await, run);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_timeout_that_the_supervisor_refuses_is_not_recorded() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    fleet.engine(0).reply_next(is_live, failed(Cause::Other));
    sandbox.post("timeout", &json!({ "timeout": 900 })).await.assert_error(500, "scripted");
    assert_eq!(record(&fleet, &sandbox).await["timeout_ms"], 300_000);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_that_keeps_only_its_files_resumes_in_a_new_container_of_any_size() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let first_run = run_of(&fleet, &sandbox).await;
    sandbox.run("echo kept > /tmp/f").await;
    sandbox.post("pause", &json!({ "memory": false })).await.ok();
    until_containers(&fleet, 0).await;
    assert_eq!((snapshot_count(&fleet).await, unwanted(&fleet).await), (1, vec![]));

    assert_eq!(connect(&sandbox, json!({ "timeout": WEEK_SECS + 1 })).await, 400);
    assert_eq!(connect(&sandbox, json!({ "memoryMB": 64 })).await, 201);
    assert_eq!(sandbox.run("cat /tmp/f").await, "kept\n");
    assert_eq!(fleet.engine(0).limits(&containers(&fleet).await[0]).unwrap().memory_bytes, Some(64 * MIB));
    let resumed = record(&fleet, &sandbox).await;
    assert_eq!((&resumed["lost_processes"], &resumed["former_runs"]), (&json!(true), &json!([first_run])));
    assert_snapshot_released(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_paused_sandbox_changes_its_size_only_by_a_reboot_and_a_refused_reboot_spares_its_processes() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let first_run = run_of(&fleet, &sandbox).await;
    sandbox.post("pause", &json!({})).await.ok();
    sandbox.post("connect", &json!({ "memoryMB": 64 })).await.assert_error(400, "cannot keep its processes");
    assert_eq!(connect(&sandbox, json!({ "memory": false, "timeout": WEEK_SECS + 1 })).await, 400);
    assert_eq!(snapshot_count(&fleet).await, 0);

    assert_eq!(connect(&sandbox, json!({ "memory": false, "memoryMB": 64 })).await, 201);
    assert_ne!(run_of(&fleet, &sandbox).await, first_run);
    assert_eq!(sandbox.show().await.json()["memoryMB"], 64);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn at_its_timeout_a_sandbox_pauses_or_stores_its_files_as_it_was_asked() {
    let fleet = start().await;
    let paused = timed_out(&fleet, json!({ "autoPause": true })).await;
    paused.read("/tmp/f").await.assert_error(502, "it is paused");
    let stored = timed_out(&fleet, json!({ "autoPause": true, "autoPauseMemory": false })).await;
    until_state(&fleet, &paused, "stopped").await;
    until_state(&fleet, &stored, "stored").await;
    assert_eq!(snapshot_count(&fleet).await, 1);
    for sandbox in [paused, stored] {
        assert_eq!(connect(&sandbox, json!({})).await, 201);
        assert_eq!(sandbox.run("cat /tmp/f").await, "kept\n");
    }
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn any_call_resumes_a_dozing_sandbox_for_its_last_timeout() {
    let fleet = start().await;
    let wanted = json!({ "timeout": 700, "autoPause": true, "autoResume": { "enabled": true } });
    let sandbox = timed_out(&fleet, wanted).await;
    assert_eq!(sandbox.show().await.json()["state"], "paused");
    assert_eq!(sandbox.run("cat /tmp/f").await, "kept\n");
    assert_ahead(record(&fleet, &sandbox).await["until_ms"].as_u64().unwrap(), 700_000);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn killing_a_stored_sandbox_gives_up_its_files() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    sandbox.post("pause", &json!({ "memory": false })).await.ok();
    sandbox.kill().await.ok();
    assert_snapshot_released(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_restarted_worker_hears_again_which_of_its_sandboxes_are_paused() {
    let mut fleet = start().await;
    let paused = plain(&fleet).await;
    let paused_container = containers(&fleet).await.remove(0);
    plain(&fleet).await;
    paused.post("pause", &json!({})).await.ok();
    calls(&fleet);

    fleet.restart_worker(0).await;
    let mut heard = Vec::new();
    until("both sandboxes are called", async || {
        heard.extend(fleet.engine(0).take_received_calls());
        heard.len() >= 2
    })
    .await;
    for received in heard {
        assert_eq!(received.call, if received.container == paused_container { Call::Pause } else { Call::Ping });
    }
    fleet.check_and_stop().await;
}
