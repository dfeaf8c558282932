//! Tests how a worker manages the service containers of a step.

use longshore_engine::EngineError;
use longshore_engine::prelude::*;
use longshore_protocol::Outcome;
use longshore_protocol::control::Control;
use longshore_protocol::event::Phase;
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::CancelledBy;
use longshore_worker::Config;
use serde_json::{Value, json};

use crate::adoption::{adopts, log_of, the_container};
use crate::features::{assert_error, texts, with};
use crate::fleet::{Fleet, claim};
use crate::secrets::{VALUE, give};

/// A step with the service `db`, which is ready once it has the file `/up`. `changes` replace its settings.
fn with_db(job: Job, script: &str, changes: &Value) -> Job {
    let mut db = json!({
        "name": "db", "image": "base", "command": ["sh", "-c", script],
        "probe": {"command": ["test", "-e", "/up"]}, "ready_timeout_ms": 60_000,
    });
    db.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    with(job, json!({"services": [db]}))
}

#[tokio::test]
async fn a_step_starts_once_its_service_is_ready_and_hands_out_its_masked_log() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let script = format!("echo login {VALUE}; await boot; echo > /up; await never");
    let mut job = with_db(Job { handover: Handover::Live, ..fleet.job("a", "echo r > /report") }, &script, &json!({}));
    job.spec.features.secrets = serde_json::from_value(json!([{"name": "TOKEN"}])).unwrap();
    job.spec.features.outputs = vec!["report".to_owned()];
    let _container_stays = fleet.engine.hold("destroy");
    fleet.dispatch(&job).await;
    give(&mut fleet, &worker, &job).await;
    while fleet.engine.calls("probe_service") < 2 {
        fleet.heartbeat().await;
    }
    assert_eq!(fleet.engine.calls("start"), 0);
    fleet.engine.raise("boot");
    let finished = fleet.finished().await;
    assert_eq!((&finished.result.outcome, finished.result.parked), (&Outcome::Passed, false));
    assert!(finished.result.snapshot.is_some());
    assert_eq!(fleet.handed_out(&finished), texts(&[(".services/db.log", "login ***\n"), ("report", "r\n")]));
    let after = fleet.engine.service_exit(&the_container(&fleet), "db").await;
    assert!(matches!(after, Err(EngineError::Gone { .. })), "P11: {after:?}");
}

#[tokio::test]
async fn a_service_that_does_not_get_ready_is_the_steps_own_error() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let finished = fleet.run_job(&with_db(fleet.job("dies", "true"), "seq 30; exit 7", &json!({}))).await;
    assert_error(&finished, "the service `db` exited with 7 before it was ready");
    let (_, notes) = log_of(&mut fleet, &finished).await;
    assert!(notes.lines().count() == 21 && notes.ends_with("longshore: db | 30\n"), "{notes}");
    assert_eq!(fleet.handed_out(&finished)[".services/db.log"].lines().count(), 30);

    for (step, changes, reason) in [
        ("slow", json!({"probe": {"port": 1}, "ready_timeout_ms": 50}), "was not ready after 50ms: Connection refused"),
        ("imageless", json!({"image": "missing"}), "the service `db`: image missing"),
        ("privileged", json!({"privileged": true}), "`--allow-privileged`"),
    ] {
        let finished = fleet.run_job(&with_db(fleet.job(step, "true"), "await never", &changes)).await;
        assert_error(&finished, reason);
        assert!(log_of(&mut fleet, &finished).await.1.contains(reason));
    }
    assert_eq!(fleet.engine.calls("start"), 0);
    fleet.wait_for_containers(0).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_worker_may_allow_privileged_services() {
    let mut fleet = Fleet::new().await;
    let worker = fleet.start_with(Config { allow_privileged: true, ..fleet.config() }).await.unwrap();
    fleet.event().await;
    let job = with_db(fleet.job("a", "true"), "echo > /up; await never", &json!({"privileged": true}));
    assert_eq!(fleet.run_job(&job).await.result.outcome, Outcome::Passed);
    worker.stop().await;
}

#[tokio::test]
async fn p10_a_service_that_died_while_the_worker_was_away_is_said_in_the_log() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = with_db(fleet.job("a", "await end"), "echo > /up; await die; echo bye; oom", &json!({}));
    fleet.start_job(&job).await;
    worker.crash().await;
    fleet.engine.raise("die");
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    while fleet.engine.service_exit(&the_container(&fleet), "db").await.unwrap().is_none() {
        fleet.heartbeat().await;
    }
    fleet.engine.raise("end");
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::Passed);
    let expected = "longshore: the service `db` ran out of memory before the step's end\nlongshore: db | bye\n";
    assert_eq!(log_of(&mut fleet, &finished).await.1, expected);
    worker.stop().await;
}

#[tokio::test]
async fn a_cancel_ends_the_wait_for_a_service() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let probe = fleet.engine.hold("probe_service");
    let job = with_db(fleet.job("a", "true"), "await never", &json!({}));
    fleet.dispatch(&job).await;
    probe.reached().await;
    fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    assert_eq!(fleet.engine.calls("remove_services"), 1);
    worker.stop().await;
}

#[tokio::test]
async fn p10_the_logs_of_services_survive_a_crash_after_their_removal() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let removal = fleet.engine.hold("remove_services");
    fleet.start_job(&with_db(fleet.job("a", "echo done"), "echo up; echo > /up; await never", &json!({}))).await;
    removal.reached().await;
    worker.crash().await;
    drop(removal);
    fleet.engine.remove_services(&the_container(&fleet)).await.unwrap();
    let (worker, _) = fleet.started().await;
    let finished = fleet.finished().await;
    assert_eq!((&finished.result.outcome, &*log_of(&mut fleet, &finished).await.0), (&Outcome::Passed, "done\n"));
    assert_eq!(fleet.handed_out(&finished), texts(&[(".services/db.log", "up\n")]));
    worker.stop().await;
}

#[tokio::test]
async fn a_second_cancel_ends_the_wait_for_the_log_of_a_service() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let log = fleet.engine.hold("service_log");
    let job = with_db(fleet.job("a", "true"), "echo > /up; await never", &json!({}));
    fleet.dispatch(&job).await;
    log.reached().await;
    fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: true }).await;
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    worker.stop().await;
}
