//! P29: tests how a step gets its secrets, and that no copy of them is left behind.

use std::collections::BTreeMap;
use std::path::Path;

use longshore_protocol::Outcome;
use longshore_protocol::control::Control;
use longshore_protocol::job::Job;
use longshore_protocol::secret::{PrivateKey, PublicKey, SecretsAnswer};
use longshore_worker::Config;
use serde_json::json;

use crate::adoption::log_of;
use crate::features::{assert_error, with};
use crate::fleet::{Fleet, claim};
use crate::process::Process;

pub(crate) const VALUE: &str = "hunter2-hunter2";

fn job(fleet: &Fleet, script: &str) -> Job {
    with(fleet.job("a", script), json!({"secrets": [{"name": "TOKEN"}], "values": true}))
}

fn sealed(key: &PublicKey) -> SecretsAnswer {
    SecretsAnswer::Sealed(key.seal(&BTreeMap::from([("TOKEN", VALUE)])).unwrap())
}

/// Answers the first heartbeat that asks for a job's secrets.
pub(crate) async fn give(fleet: &mut Fleet, worker: &Process, job: &Job) {
    let asking = fleet.heartbeat_where(|hb| hb.needs_secrets == [claim(job)]).await;
    fleet
        .control(
            worker,
            Control::Secrets { claim: claim(job), answer: sealed(&asking.key.unwrap()), lacks_pass: false },
        )
        .await;
}

fn is_in(path: &Path) -> bool {
    match std::fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| is_in(&entry.unwrap().path())),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains(VALUE),
    }
}

#[tokio::test]
async fn p29_a_step_waits_for_secrets_that_it_can_open_and_its_log_is_masked() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = job(&fleet, "echo is $TOKEN; await go");
    fleet.dispatch(&job).await;
    fleet.accepted().await;
    let answer = sealed(&PrivateKey::random().public());
    fleet.control(&worker, Control::Secrets { claim: claim(&job), answer, lacks_pass: false }).await;
    fleet.wait_for_heartbeats(3).await;
    assert_eq!(fleet.engine.calls("create"), 0);
    give(&mut fleet, &worker, &job).await;
    fleet.heartbeat_where(|hb| hb.needs_secrets.is_empty()).await;
    fleet.engine.raise("go");
    let finished = fleet.finished().await;
    assert_eq!((&finished.result.outcome, &*log_of(&mut fleet, &finished).await.0), (&Outcome::Passed, "is ***\n"));
    worker.stop().await;
    assert!(!is_in(fleet.dir.path()));
}

#[tokio::test]
async fn p29_each_incarnation_asks_again_and_refuses_a_value_with_a_secret() {
    let mut fleet = Fleet::new().await;
    let (worker, first) = fleet.started().await;
    let job = job(&fleet, "await go; echo url=https://$TOKEN@host >> $LONGSHORE_OUTPUT");
    fleet.dispatch(&job).await;
    fleet.accepted().await;
    worker.crash().await;

    let (worker, second) = fleet.started().await;
    assert_ne!(first.key, second.key);
    give(&mut fleet, &worker, &job).await;
    fleet.event().await;
    worker.crash().await;

    let (worker, _) = fleet.started().await;
    fleet.engine.raise("go");
    give(&mut fleet, &worker, &job).await;
    let finished = fleet.finished().await;
    assert_error(&finished, "the value `url` contains a secret");
    assert_eq!((finished.result.outputs, fleet.engine.calls("start")), (None, 1));
    worker.stop().await;
    assert!(!is_in(fleet.dir.path()));
}

#[tokio::test]
async fn p29_errors_about_outputs_are_masked_after_adoption() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "await go; mkdir -p /dist; head -c 200000 /dev/zero > /dist/$TOKEN");
    let job = with(job, json!({"secrets": [{"name": "TOKEN"}], "outputs": ["dist/"]}));
    fleet.dispatch(&job).await;
    fleet.accepted().await;
    give(&mut fleet, &worker, &job).await;
    fleet.event().await;
    worker.crash().await;

    let worker = fleet.start_with(Config { outputs_bytes_max: 100_000, ..fleet.config() }).await.unwrap();
    fleet.event().await;
    fleet.engine.raise("go");
    give(&mut fleet, &worker, &job).await;
    assert_error(&fleet.finished().await, "with `dist/***` the outputs have more than");
    worker.stop().await;
    assert!(!is_in(fleet.dir.path()));
}

#[tokio::test]
async fn p29_a_missing_secret_is_the_steps_own_error() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = job(&fleet, "true");
    fleet.dispatch(&job).await;
    fleet.accepted().await;
    let answer = SecretsAnswer::Missing("no TOKEN is set".to_owned());
    fleet.control(&worker, Control::Secrets { claim: claim(&job), answer, lacks_pass: false }).await;
    let finished = fleet.finished().await;
    assert_error(&finished, "no TOKEN is set");
    assert_eq!(log_of(&mut fleet, &finished).await.1, "longshore: no TOKEN is set\n");
    worker.stop().await;
}

#[tokio::test]
async fn without_a_supervisor_secrets_services_and_exclusive_caches_are_refused() {
    let mut fleet = Fleet::new().await;
    fleet.direct = true;
    let (worker, _) = fleet.started().await;
    for (what, features) in [
        ("secrets", json!({"secrets": [{"name": "TOKEN"}]})),
        ("services", json!({"services": [{"name": "db", "image": "base", "ready_timeout_ms": 1}]})),
        ("caches", json!({"shape": {"caches": [{"path": "/c", "key": "c", "exclusive": true}]}})),
    ] {
        let finished = fleet.run_job(&with(fleet.job(what, "true"), features)).await;
        assert_error(&finished, &format!("{what} need the supervisor"));
    }
    assert_eq!(fleet.heartbeat_where(|_| true).await.needs_secrets, []);
    worker.stop().await;
}
