//! Tests cache directories: which steps with caches share a container, which steps wait for a cache, and when caches
//! are removed.

use longshore_engine::prelude::*;
use longshore_engine::{EngineError, HostCache};
use longshore_protocol::Outcome;
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::process::wall_ms;
use serde_json::json;

use crate::adoption::log_of;
use crate::features::{assert_error, with};
use crate::fleet::{Fleet, PATIENCE};

fn cached(job: Job, key: &str) -> Job {
    with(job, json!({"shape": {"caches": [{"path": "/cache", "key": key}]}}))
}

#[tokio::test]
async fn p19_a_child_continues_only_in_a_container_of_its_own_shape() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let live = |job| Job { handover: Handover::Live, ..job };
    let first = fleet.run_job(&live(cached(fleet.job("a", "echo a > /a"), "k"))).await;
    let second = fleet.run_job(&live(cached(fleet.child("b", "true", &first), "k"))).await;
    assert_eq!(fleet.engine.calls("create"), 1);
    let (_, out) = fleet.run_and_read(&fleet.child("c", "cat /a", &second)).await;
    assert_eq!((&*out, fleet.engine.calls("create")), ("a\n", 2));
    worker.stop().await;
}

#[tokio::test]
async fn a_step_waits_for_a_busy_cache_and_says_so_once() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for _ in 0..5 {
        fleet.engine.fail_next("start", EngineError::Busy { path: "/cache".to_owned() });
    }
    let finished = fleet.run_job(&cached(fleet.job("a", "true"), "k")).await;
    assert_eq!(finished.result.outcome, Outcome::Passed);
    let (_, notes) = log_of(&mut fleet, &finished).await;
    assert_eq!(notes, "longshore: waiting for the cache /cache, which another step is using\n");
    worker.stop().await;
}

#[tokio::test]
async fn a_step_waits_for_a_busy_cache_no_longer_than_its_timeout() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for _ in 0..10 {
        fleet.engine.fail_next("start", EngineError::Busy { path: "/cache".to_owned() });
    }
    let mut job = cached(fleet.job("a", "true"), "k");
    job.spec.timeout_ms = 50;
    let finished = fleet.run_job(&job).await;
    let reason = "the cache /cache was still in use after 50ms";
    assert_error(&finished, reason);
    assert!(log_of(&mut fleet, &finished).await.1.contains(reason));
    worker.stop().await;
}

#[tokio::test]
async fn a_shape_that_the_engine_refuses_is_the_steps_own_error() {
    for call in ["create", "start"] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let refusal = EngineError::CannotStart { reason: "error setting rlimit".to_owned(), exit: None };
        fleet.engine.fail_next(call, refusal.clone());
        let shaped = fleet.run_job(&with(fleet.job("a", "true"), json!({"shape": {"ulimits": {"nofile": -1}}}))).await;
        assert_error(&shaped, "error setting rlimit");
        assert!(log_of(&mut fleet, &shaped).await.1.contains("error setting rlimit"));
        fleet.engine.fail_next(call, refusal);
        let plain = fleet.run_job(&fleet.job("b", "true")).await;
        assert!(matches!(plain.result.outcome, Outcome::Infra { .. }), "{plain:?}");
        fleet.wait_for_containers(0).await;
        worker.stop().await;
    }
}

#[tokio::test]
async fn p27_caches_go_by_age_and_sooner_under_pressure() {
    const HOUR_MS: u64 = 3_600_000;
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let [old, idle, fresh] = ["old", "idle", "fresh"].map(|key| HostCache::volume("default", key));
    for key in ["old", "idle", "fresh"] {
        fleet.run_job(&cached(fleet.job(key, "true"), key)).await;
    }
    worker.stop().await;
    assert!(std::fs::read_to_string(fleet.state().join("kept.json")).unwrap().contains(old.name()));

    let now = wall_ms();
    let uses = json!({old.name(): now - 15 * 24 * HOUR_MS, idle.name(): now - HOUR_MS, fresh.name(): now});
    for (used_percent, mut expected) in [(10, vec![idle, fresh.clone()]), (91, vec![fresh])] {
        std::fs::write(fleet.state().join("kept.json"), uses.to_string()).unwrap();
        fleet.engine.set_disk(100 << 30, used_percent << 30, 0);
        let (worker, _) = fleet.started().await;
        let removed = async {
            while fleet.engine.host_caches().await.unwrap().len() > expected.len() {
                fleet.heartbeat().await;
            }
        };
        tokio::time::timeout(PATIENCE, removed).await.unwrap();
        fleet.wait_for_heartbeats(2).await;
        worker.stop().await;
        let mut left = fleet.engine.host_caches().await.unwrap();
        left.sort();
        expected.sort();
        assert_eq!(left, expected);
    }
}
