//! How a sandbox begins and ends.

use longshore_core::view::RunOutcome;
use longshore_memory_fleet::{BASE_IMAGE, Method, until};
use longshore_supervisor::calls::{Call, Cause, FileAction, Reply};
use serde_json::json;

use crate::support::{
    MIB, WEEK_SECS, assert_ahead, audited, builder, calls, containers, failed, is_live, open_runs, plain, record,
    run_of, start, until_containers, until_open_runs, until_state,
};

fn is_stat(call: &Call) -> bool {
    matches!(call, Call::File(_, FileAction::Stat))
}

#[tokio::test]
async fn a_sandbox_is_a_run_whose_supervisor_gets_its_timeout_and_settings() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "timeout": 100, "cpuCount": 2, "envVars": { "A": "b" } })).await;

    let Some(Call::Live { for_ms, pauses, settings }) = calls(&fleet).into_iter().find(is_live) else { panic!() };
    assert!((70_000..=100_000).contains(&for_ms), "{for_ms}");
    assert_eq!((pauses, settings.processors), (false, Some(2)));
    assert_eq!(sandbox.run("echo $A").await, "b\n");
    let limits = fleet.engine(0).limits(&containers(&fleet).await[0]).unwrap();
    assert_eq!((limits.memory_bytes, limits.cpus), (Some(512 * MIB), Some(2.0)));
    let [run] = &open_runs(&fleet).await[..] else { panic!("one run") };
    assert_eq!((run.name.as_str(), run.labels["longshore.sandbox"].as_str()), ("sandbox", "base"));
    assert_eq!(record(&fleet, &sandbox).await["container"]["image"], BASE_IMAGE);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_killed_sandbox_loses_its_container_and_its_variables_and_says_why_it_is_gone() {
    let fleet = start().await;
    let sandbox = fleet.e2b().create(&json!({ "envVars": { "SECRET": "s" } })).await;
    let run = run_of(&fleet, &sandbox).await;

    sandbox.kill().await.ok();
    until_containers(&fleet, 0).await;
    assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Cancelled));
    assert_eq!(audited(&fleet, run).await, ["submit", "cancel"]);
    for answer in [sandbox.show().await, sandbox.kill().await, sandbox.post("connect", &json!({})).await] {
        answer.assert_error(404, "(killed)");
    }
    let ended = record(&fleet, &sandbox).await;
    assert_eq!((&ended["settings"]["env"], &ended["former_runs"]), (&json!({}), &json!([run])));
    assert_ahead(fleet.documents("sandbox").await[0].expires_at_ms.unwrap(), 15 * 60_000);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_whose_run_is_cancelled_counts_as_killed() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    fleet.post(&format!("/v1/runs/{}/cancel", run_of(&fleet, &sandbox).await), &json!({})).await.ok();
    until_state(&fleet, &sandbox, "ended").await;
    sandbox.show().await.assert_error(404, "(killed)");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_ends_at_the_timeout_that_was_set_last() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let run = run_of(&fleet, &sandbox).await;
    sandbox.post("timeout", &json!({ "timeout": 900 })).await.ok();
    assert_ahead(record(&fleet, &sandbox).await["until_ms"].as_u64().unwrap(), 900_000);

    sandbox.post("timeout", &json!({ "timeout": 0 })).await.ok();
    sandbox.show().await.assert_error(404, "(timed out)");
    assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Passed));
    until_state(&fleet, &sandbox, "ended").await;
    sandbox.read("/etc/hosts").await.assert_error(502, "(timed out)");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_leader_ends_a_sandbox_whose_supervisor_misses_the_timeout() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let run = run_of(&fleet, &sandbox).await;
    fleet.engine(0).reply_next(is_live, [Reply::Done]);
    sandbox.post("timeout", &json!({ "timeout": 0 })).await.ok();
    until_state(&fleet, &sandbox, "ended").await;
    assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Cancelled));
    sandbox.show().await.assert_error(404, "(timed out)");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_timeout_is_at_most_a_week_and_the_texts_are_at_most_256_kib() {
    let fleet = start().await;
    let api = fleet.e2b();
    let too_long = json!({ "timeout": WEEK_SECS + 1 });
    api.post("/sandboxes", &too_long).await.assert_error(400, "at most 604800 s");
    let sandbox = api.create(&json!({ "timeout": WEEK_SECS })).await;
    sandbox.post("timeout", &too_long).await.assert_error(400, "at most 604800 s");

    let with_bytes = |bytes: usize| json!({ "envVars": { "ABC": "x".repeat(bytes - 7) }, "metadata": { "k": "abc" } });
    api.create(&with_bytes(262_144)).await;
    api.post("/sandboxes", &with_bytes(262_145)).await.assert_error(400, "at most 262144 bytes");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_lost_container_is_the_fleets_fault_and_an_exit_is_the_sandboxs_own() {
    let fleet = start().await;
    let lost = plain(&fleet).await;
    fleet.engine(0).kill(&containers(&fleet).await[0]);
    lost.read("/etc/hosts").await.assert_error(410, "it was lost, which is the fleet's fault");

    let exited = plain(&fleet).await;
    exited.post("calls", &json!(Call::Exit(3))).await;
    until_state(&fleet, &exited, "ended").await;
    let shown = exited.show().await;
    shown.assert_error(404, "it was ended");
    assert_eq!(shown.json()["sandboxFailed"], true);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn only_a_client_of_e2b_needs_bash_and_only_a_missing_file_proves_its_absence() {
    let fleet = start().await;
    let api = fleet.e2b();
    fleet.engine(0).reply_next(is_stat, failed(Cause::NotFound));
    api.post("/sandboxes", &json!({})).await.assert_error(400, "template 'base' has no /bin/bash");
    until_open_runs(&fleet, 0).await;

    fleet.engine(0).reply_next(is_stat, failed(Cause::NotFound));
    api.create(&json!({ "longshore": {} })).await;
    fleet.engine(0).reply_next(is_stat, failed(Cause::Denied));
    api.create(&json!({})).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_that_cannot_start_leaves_no_run() {
    let fleet = start().await;
    let api = fleet.e2b();
    let missing = api.post("/sandboxes", &json!({ "templateID": "missing" })).await;
    missing.assert_error(404, "template 'missing' not found, and no image of that name either");
    fleet.engine(0).reply_next(is_live, failed(Cause::Other));
    api.post("/sandboxes", &json!({})).await.assert_error(500, "check in the log of worker w0");
    until_open_runs(&fleet, 0).await;
    assert!(fleet.documents("sandbox").await.is_empty());
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_counts_against_its_tenants_limit_until_it_is_killed() {
    let fleet = builder().coordinator(|config, _| config.limits.add("runs=1").unwrap()).start().await;
    let first = plain(&fleet).await;
    fleet.e2b().post("/sandboxes", &json!({})).await.assert_error(429, "maximum number of concurrent sandboxes");
    first.kill().await.ok();
    plain(&fleet).await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn another_tenants_sandbox_is_unknown() {
    let fleet = start().await;
    let sandbox = plain(&fleet).await;
    let as_other = fleet.e2b_as("other").sandbox(sandbox.created.clone());
    for answer in [as_other.show().await, as_other.kill().await, as_other.post("connect", &json!({})).await] {
        assert_eq!(answer.json()["message"], format!("sandbox {} was not found", sandbox.id));
    }
    sandbox.show().await.ok();
    assert_eq!(fleet.e2b().get("/sandboxes").await.json()[0]["sandboxID"], sandbox.id);
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn the_next_leader_serves_the_same_sandboxes_and_notices_their_end() {
    let mut fleet = start().await;
    let sandbox = plain(&fleet).await;
    sandbox.run("echo kept > /tmp/f").await;
    fleet.restart_coordinator().await;
    assert_eq!(sandbox.run("cat /tmp/f").await, "kept\n");
    fleet.engine(0).kill(&containers(&fleet).await[0]);
    until_state(&fleet, &sandbox, "ended").await;
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_sandbox_whose_client_has_left_while_it_started_is_killed() {
    let fleet = start().await;
    let creating = fleet.engine(0).hold("create");
    let request = tokio::spawn(fleet.e2b().request(Method::POST, "/sandboxes").send());
    creating.reached().await;
    request.abort();
    assert!(request.await.is_err());
    // The server has seen the closed connection by the time it answers a later request.
    fleet.get("/v1/workers").await.ok();
    drop(creating);
    until("the sandbox is recorded as killed", async || {
        fleet.documents("sandbox").await.first().is_some_and(|it| it.value["state"]["ended"] == "killed")
    })
    .await;
    fleet.check_and_stop().await;
}
