//! A worker admits steps by their memory, CPUs and devices, whatever a coordinator sends it.

use longshore_engine::ContainerName;
use longshore_protocol::capabilities::Capability;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptRecord, Event, Hello, Phase};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::{Outcome, Shard, wire};
use longshore_worker::Config;
use serde_json::json;

use crate::adoption::log_of;
use crate::features::with;
use crate::fleet::{Fleet, claim, fence};
use crate::process::Process;

const GIB: u64 = 1 << 30;

/// Starts a worker with 8 slots, 16 GiB and three devices.
async fn start(fleet: &mut Fleet) -> (Process, Hello) {
    let gpus = ["0", "1", "2"].map(str::to_owned).to_vec();
    let config = Config { slots: 8, memory_bytes: Some(16 * GIB), gpus, ..fleet.config() };
    let worker = fleet.start_with(config).await.unwrap();
    loop {
        if let Event::Hello(hello) = fleet.event().await {
            return (worker, hello);
        }
    }
}

/// A job that runs until the test raises the fake Engine's flag called `name`.
fn step(fleet: &Fleet, name: &str, gibibytes: u64) -> Job {
    let mut job = fleet.job(name, &format!("await {name}"));
    job.spec.resources.memory_bytes = (gibibytes > 0).then_some(gibibytes * GIB);
    job
}

fn on_gpus(job: Job, gpus: u32) -> Job {
    with(job, json!({"shape": {"gpus": gpus}}))
}

/// Sends a job to the worker's own queue, and waits until it runs or waits for room. Returns whether it runs.
async fn runs(fleet: &mut Fleet, worker: &Process, job: &Job) -> bool {
    fleet.publish(&fleet.topology.worker_jobs(Shard(0), &worker.id), wire::encode(job)).await;
    let claim = claim(job);
    let is_running = |record: &AttemptRecord| record.claim == claim && record.phase == Phase::Running;
    let heartbeat = fleet.heartbeat_where(|hb| hb.needs_room.contains(&claim) || hb.attempts.iter().any(is_running));
    !heartbeat.await.needs_room.contains(&claim)
}

/// Lets a job end, and waits until exactly the jobs in `running` are running.
async fn end(fleet: &mut Fleet, job: &Job, running: &[&Job]) {
    fleet.engine.raise(job.step.as_str());
    assert_eq!(fleet.finished_of(&claim(job)).await.result.outcome, Outcome::Passed);
    fleet
        .heartbeat_where(|hb| {
            let admitted = hb.attempts.iter().filter(|record| !hb.needs_room.contains(&record.claim));
            let now: Vec<_> = admitted.filter(|record| !matches!(record.phase, Phase::Finished(_))).collect();
            let runs = |job: &&Job| now.iter().any(|it| it.claim == claim(job) && it.phase == Phase::Running);
            now.len() == running.len() && running.iter().all(runs)
        })
        .await;
}

fn devices(fleet: &Fleet, worker: &Process, job: &Job) -> Vec<String> {
    fleet.engine.devices(&ContainerName::of(&fence(job, &worker.id))).expect("it has a container of its own")
}

#[tokio::test]
async fn a_worker_reports_its_engines_capacity_or_what_it_was_told() {
    let mut fleet = Fleet::new().await;
    let (worker, hello) = fleet.started().await;
    assert_eq!(hello.capacity, Capacity { memory_bytes: Some(256 * GIB), millicpus: Some(64_000), gpus: 0 });
    assert!(!hello.capabilities.has(Capability::Gpus));
    let refused = fleet.run_job(&on_gpus(fleet.job("a", "true"), 1)).await.result.outcome;
    assert!(refused.is_infra() && refused.to_string().contains("`--gpus`"), "{refused}");
    worker.stop().await;

    let (worker, hello) = start(&mut fleet).await;
    assert_eq!(hello.capacity, Capacity { memory_bytes: Some(16 * GIB), millicpus: Some(64_000), gpus: 3 });
    assert!(hello.capabilities.has(Capability::Gpus));
    fleet.heartbeat_where(|hb| hb.capacity == hello.capacity).await;
    worker.stop().await;
}

#[tokio::test]
async fn steps_never_exceed_the_memory_and_small_ones_do_not_pass_a_large_one() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = start(&mut fleet).await;
    let [a, b, large, small, plain] =
        [("a", 6), ("b", 6), ("large", 16), ("small", 1), ("plain", 0)].map(|(name, size)| step(&fleet, name, size));
    for (job, expected) in [(&a, true), (&b, true), (&large, false), (&small, false), (&plain, true)] {
        assert_eq!(runs(&mut fleet, &worker, job).await, expected, "{}", job.step);
    }
    end(&mut fleet, &a, &[&b, &plain]).await;
    end(&mut fleet, &b, &[&large, &plain]).await;
    end(&mut fleet, &large, &[&small, &plain]).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_job_of_the_pool_waits_for_room_and_the_next_is_left_to_other_hosts() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = start(&mut fleet).await;
    let [a, b, own, c] = [("a", 16), ("b", 16), ("own", 0), ("c", 16)].map(|(name, size)| step(&fleet, name, size));
    fleet.start_job(&a).await;
    fleet.dispatch(&b).await;
    fleet.heartbeat_where(|hb| hb.needs_room == [claim(&b)]).await;
    assert!(runs(&mut fleet, &worker, &own).await);
    fleet.dispatch(&c).await;
    fleet.wait_for_heartbeats(3).await;
    assert_eq!(fleet.heartbeat().await.attempts.len(), 3);
    end(&mut fleet, &a, &[&b, &own]).await;
    fleet.heartbeat_where(|hb| hb.needs_room == [claim(&c)]).await;
    worker.stop().await;
    assert_eq!(fleet.finished_of(&claim(&c)).await.result.outcome.cause(), Some(InfraCause::HandedBack));
}

#[tokio::test]
async fn a_step_that_is_larger_than_the_host_runs_alone_with_a_warning() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = start(&mut fleet).await;
    let [before, huge, after] =
        [("before", 0), ("huge", 64), ("after", 0)].map(|(name, size)| step(&fleet, name, size));
    for (job, expected) in [(&before, true), (&huge, false), (&after, false)] {
        assert_eq!(runs(&mut fleet, &worker, job).await, expected, "{}", job.step);
    }
    end(&mut fleet, &before, &[&huge]).await;
    end(&mut fleet, &huge, &[&after]).await;
    let log = String::from_utf8_lossy(&fleet.spool(&claim(&huge))).into_owned();
    assert!(log.contains("needs 64 GiB of memory, and this host has 16 GiB of memory: it runs alone"), "{log}");
    worker.stop().await;
}

#[tokio::test]
async fn services_count_and_a_cancelled_step_leaves_the_line() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = start(&mut fleet).await;
    let db = json!({"name": "db", "image": "db", "ready_timeout_ms": 1000, "resources": {"memory_bytes": 8 * GIB}});
    let a = step(&fleet, "a", 8);
    let b = with(step(&fleet, "b", 1), json!({"services": [db]}));
    assert!(runs(&mut fleet, &worker, &a).await && !runs(&mut fleet, &worker, &b).await);
    fleet.control(&worker, Control::Cancel { claim: claim(&b), by: CancelledBy::User, at_once: false }).await;
    let cancelled = fleet.finished_of(&claim(&b)).await;
    assert_eq!(cancelled.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    assert!(log_of(&mut fleet, &cancelled).await.1.contains("it needs 9 GiB of memory"));
    let c = step(&fleet, "c", 8);
    assert!(runs(&mut fleet, &worker, &c).await);
    worker.stop().await;
}

#[tokio::test]
async fn p10_no_two_steps_share_a_device_also_after_a_restart() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = start(&mut fleet).await;
    let [a, b, c, d] =
        [("a", 1), ("b", 2), ("c", 1), ("d", 2)].map(|(name, gpus)| on_gpus(step(&fleet, name, 0), gpus));
    assert!(runs(&mut fleet, &worker, &a).await && runs(&mut fleet, &worker, &b).await);
    assert_eq!([devices(&fleet, &worker, &a).concat(), devices(&fleet, &worker, &b).concat()], ["0", "12"]);
    end(&mut fleet, &a, &[&b]).await;
    assert!(!runs(&mut fleet, &worker, &d).await);
    worker.crash().await;

    let (worker, _) = start(&mut fleet).await;
    fleet.heartbeat_where(|hb| hb.needs_room == [claim(&d)]).await;
    fleet.control(&worker, Control::Cancel { claim: claim(&d), by: CancelledBy::User, at_once: false }).await;
    fleet.finished_of(&claim(&d)).await;
    assert!(runs(&mut fleet, &worker, &c).await);
    assert_eq!(devices(&fleet, &worker, &c), ["0"]);
    worker.stop().await;
}

#[tokio::test]
async fn p10_an_adopted_step_keeps_its_devices() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = start(&mut fleet).await;
    let [a, b] = ["a", "b"].map(|name| on_gpus(step(&fleet, name, 0), 1));
    fleet.start_job(&a).await;
    worker.crash().await;
    let (worker, _) = start(&mut fleet).await;
    assert!(runs(&mut fleet, &worker, &b).await);
    assert_eq!([devices(&fleet, &worker, &a), devices(&fleet, &worker, &b)], [["0"], ["1"]]);
    worker.stop().await;
}

#[tokio::test]
async fn a_container_with_devices_is_neither_parked_nor_left_to_a_sibling() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = start(&mut fleet).await;
    let parent = fleet.run_job(&Job { handover: Handover::Live, ..on_gpus(fleet.job("p", "echo x > /f"), 3) }).await;
    assert!(!parent.result.parked && parent.result.snapshot.is_some());
    for name in ["a", "b"] {
        let child = on_gpus(fleet.child(name, "cat /f", &parent), 3);
        assert_eq!(fleet.run_job(&child).await.result.outcome, Outcome::Passed);
    }
    assert_eq!((fleet.engine.calls("create"), fleet.engine.calls("reset")), (3, 0));
    worker.stop().await;
}
