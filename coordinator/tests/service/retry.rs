//! Cancelling steps, retrying a run, and explaining a step through the API.

use axum::http::StatusCode;
use longshore_core::view::{RunOutcome, StepPhase};
use longshore_protocol::control::Control;
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, Outcome, RunId};
use serde_json::{Value, json};

use crate::support::{CHAIN, Fleet, ScriptedWorker, claim};

const FAILED: Outcome = Outcome::Failed { exit: 7 };
const MATRIX: &str = "name: m\nsteps:\n  - {name: test, image: busybox, run: echo, keep_going: true, \
                      matrix: {cc: [gcc, clang], o: ['1', '2']}}\n  - {name: after, needs: [test], image: busybox, run: echo}\n";

async fn retry(fleet: &Fleet, run: RunId, body: &Value) -> (StatusCode, Value) {
    fleet.post(&format!("/v1/runs/{run}/retry"), body).await
}

/// The sentences of a step's timeline, and the sentences about its current state.
async fn why(fleet: &Fleet, run: RunId, step: &str) -> (Vec<String>, Vec<String>) {
    let (status, why) = fleet.get(&format!("/v1/runs/{run}/steps/{step}/why")).await;
    assert_eq!(status, StatusCode::OK, "{why}");
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let timeline = why["told"].as_array().unwrap().iter().map(|entry| text(&entry["text"])).collect();
    (timeline, why["now"].as_array().unwrap().iter().map(text).collect())
}

#[tokio::test]
async fn steps_are_cancelled_by_name_by_matrix_and_by_pattern() {
    let fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(MATRIX).await;
    let job = worker.next_job().await;
    worker.started(&job).await;
    let cancel = async |steps: &str| {
        let (status, body) = fleet.post(&format!("/v1/runs/{run}/steps/{steps}/cancel"), &json!({})).await;
        let names = body["steps"].as_array().cloned().unwrap_or_default();
        (status, names.iter().map(|step| step["step"].as_str().unwrap().to_owned()).collect::<Vec<_>>())
    };
    assert_eq!(cancel("tes").await, (StatusCode::NOT_FOUND, Vec::new()));
    let clang = ["test[cc=clang,o=1]", "test[cc=clang,o=2]"].map(str::to_owned).to_vec();
    assert_eq!(cancel("test%5Bcc=clang%2C*").await, (StatusCode::ACCEPTED, clang));
    assert_eq!(cancel("test").await.1.len(), 4);
    let control = worker.control_matching(|control| matches!(control, Control::Cancel { .. })).await.control;
    assert_eq!(control, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false });
    worker.finished(&job, Outcome::Cancelled { by: CancelledBy::User }, Offsets::default()).await;
    let view = fleet.settled(run).await;
    assert_eq!(view.summary.outcome, Some(RunOutcome::Cancelled));
    let (timeline, now) = why(&fleet, run, "after").await;
    let last = timeline.last().unwrap();
    assert!(last.starts_with("it was skipped because it waits for test["), "{last}");
    assert!(last.ends_with("which was cancelled by the user") && now.is_empty(), "{last} {now:?}");
    let (timeline, _) = why(&fleet, run, "test%5Bcc=gcc%2Co=1%5D").await;
    assert!(timeline.contains(&"the user cancelled this step".to_owned()), "{timeline:?}");
}

#[tokio::test]
async fn a_run_is_retried_after_a_restart_and_explained() {
    let mut fleet = Fleet::start().await;
    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let run = fleet.submitted(CHAIN).await;
    let (_, open) = retry(&fleet, run, &json!({})).await;
    assert_eq!(open["error"]["code"], "run_open");
    let build = worker.next_job().await;
    worker.run_job(&build).await;
    let test = worker.next_job().await;
    worker.started(&test).await;
    worker.finished(&test, FAILED, Offsets::default()).await;
    assert_eq!(fleet.settled(run).await.summary.outcome, Some(RunOutcome::Failed));
    // After the restart, only the store knows the run.
    fleet.stop().await;
    fleet.restart().await;
    let (status, nothing) = retry(&fleet, run, &json!({ "only": ["infra"] })).await;
    assert_eq!((status, nothing["error"]["code"].as_str()), (StatusCode::CONFLICT, Some("nothing_to_retry")));
    let (status, summary) = retry(&fleet, run, &json!({ "only": ["failed"] })).await;
    assert_eq!((status, &summary["retries"], &summary["outcome"]), (StatusCode::ACCEPTED, &json!(1), &Value::Null));
    // P20: the files of `build` were removed when its only child settled.
    let again = worker.next_job().await;
    assert_ne!(again.execution, build.execution);
    let (_, now) = why(&fleet, run, "test").await;
    assert_eq!(now, ["it waits for build~1, which rebuilds the files of its parent"]);
    worker.run_job(&again).await;
    let second = worker.next_job().await;
    assert_eq!((second.execution, second.attempt), (test.execution, Attempt(2)));
    worker.run_job(&second).await;
    let view = fleet.settled(run).await;
    assert_eq!((view.summary.outcome, view.steps[1].attempts.len()), (Some(RunOutcome::Passed), 2));
    assert_eq!(retry(&fleet, run, &json!({})).await.1["error"]["code"], "nothing_to_retry");
    let (timeline, now) = why(&fleet, run, "test").await;
    for sentence in [
        "the run was submitted; this step waits for build",
        "build passed: this step no longer waits for other steps",
        "attempt 1 was put on the queue of worker w1, which has the files of build",
        "it failed with exit status 7; it has no `retry` rule",
        "the user retried the failed steps and those that need them; earlier retries no longer count",
        "build~1 rebuilds the files of build",
        "build~1 passed: the files of build are there again",
        "it passed",
    ] {
        assert!(timeline.iter().any(|text| text == sentence), "{sentence:?} is not in {timeline:#?}");
    }
    assert!(now.is_empty());
}

#[tokio::test]
async fn why_says_what_a_step_waits_for_at_this_moment() {
    let fleet = Fleet::start().await;
    let run = fleet.submitted(CHAIN).await;
    let (timeline, now) = why(&fleet, run, "test").await;
    assert_eq!(timeline, ["the run was submitted; this step waits for build"]);
    assert_eq!(now, ["it waits for build, which has not started"]);
    let (_, now) = why(&fleet, run, "build").await;
    assert_eq!(now, ["no worker of pool default is alive: start one, or name another pool"]);
    let (status, _) = fleet.get(&format!("/v1/runs/{run}/steps/none/why")).await;
    assert_eq!(status, StatusCode::NOT_FOUND);

    let mut worker = ScriptedWorker::join(&fleet, "w1").await;
    let job = worker.next_job().await;
    worker.started(&job).await;
    let mut events = fleet.events(&format!("/v1/runs/{run}/events"), Some("0")).await;
    while events.next().await.expect("the run has not ended").1["step"]["phase"] != "running" {}
    let (timeline, now) = why(&fleet, run, "build").await;
    assert!(timeline[2].starts_with("worker w1 claimed attempt 1"), "{timeline:?}");
    assert_eq!(now, ["worker w1 runs the command of attempt 1"]);
    assert_eq!(fleet.show(run).await.steps[0].phase, StepPhase::Running);
}
