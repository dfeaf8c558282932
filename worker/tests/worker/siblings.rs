//! Tests that the steps of a run use one container in turn.

use std::time::Duration;

use longshore_engine::EngineError;
use longshore_protocol::control::Control;
use longshore_protocol::event::Finished;
use longshore_protocol::features::Row;
use longshore_protocol::job::{Handover, Job, Network};
use longshore_protocol::reuse::ContainerUse::{self, FilesKept, Fresh, NoneWaiting, Reused};
use longshore_protocol::{Outcome, RunId, SnapshotId};

use crate::adoption::the_container;
use crate::fleet::{Fleet, claim};
use crate::parking::{live, passed_parent};
use crate::process::Process;

/// A script that passes only if it starts from the parent's unchanged files, and then adds a file.
const ADDS: &str = "grep parent /f > /dev/null; [ ! -e /added ]; echo x > /added";

/// A script that checks the parent's file, and then overwrites it.
const CHANGES: &str = "grep parent /f > /dev/null; echo changed > /f";

/// Starts a worker, and runs a parent step and its first child.
async fn forked(fleet: &mut Fleet) -> (Process, Finished) {
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(fleet, Handover::Snapshot).await;
    assert!(child_reuses(fleet, "first", ADDS, &parent).await);
    (worker, parent)
}

/// Runs a job that must pass. Returns whether it got the last step's container.
async fn reuses(fleet: &mut Fleet, job: &Job) -> bool {
    let before = fleet.container.clone();
    fleet.dispatch(job).await;
    assert_eq!(fleet.finished_of(&claim(job)).await.result.outcome, Outcome::Passed, "{}", job.step);
    fleet.container == before
}

async fn child_reuses(fleet: &mut Fleet, name: &str, script: &str, parent: &Finished) -> bool {
    let job = fleet.child(name, script, parent);
    reuses(fleet, &job).await
}

#[tokio::test]
async fn siblings_that_add_files_wait_for_one_container_whether_they_pass_or_fail() {
    let mut fleet = Fleet::new().await;
    fleet.engine.takes("reset", Duration::from_millis(10));
    let (worker, parent) = forked(&mut fleet).await;
    let failed = fleet.run_job(&fleet.child("fails", &format!("{ADDS}; exit 3"), &parent)).await;
    assert_eq!(failed.result.outcome, Outcome::Failed { exit: 3 });
    let mut limited = fleet.child("limited", &format!("{ADDS}; grep 77 /sys/fs/cgroup/pids.max"), &parent);
    limited.spec.resources.pids = Some(77);
    assert!(reuses(&mut fleet, &limited).await);
    assert_eq!(["create", "commit", "switch", "snapshot_exists"].map(|call| fleet.engine.calls(call)), [1, 1, 1, 0]);
    worker.stop().await;
    assert_eq!(fleet.containers().await, [""; 0]);
}

#[tokio::test]
async fn siblings_that_change_the_parents_files_share_a_container() {
    let mut fleet = Fleet::new().await;
    let (worker, parent) = forked(&mut fleet).await;
    assert!(child_reuses(&mut fleet, "changes", "echo changed > /f", &parent).await);
    assert!(child_reuses(&mut fleet, "next", CHANGES, &parent).await);
    assert!(child_reuses(&mut fleet, "last", ADDS, &parent).await);
    worker.stop().await;
}

fn row(mut job: Job) -> Job {
    job.spec.features.row =
        Some(Box::new(Row { key: job.step.to_string(), repeat: 1, json: "{}".to_owned(), from_snapshot: false }));
    job
}

/// Runs a job that must pass.
async fn container_use(fleet: &mut Fleet, job: &Job) -> Option<ContainerUse> {
    let result = fleet.run_job(job).await.result;
    assert_eq!(result.outcome, Outcome::Passed, "{}", job.step);
    result.container_use
}

#[tokio::test]
async fn rows_say_why_their_container_is_new() {
    let mut fleet = Fleet::new().await;
    let (worker, parent) = forked(&mut fleet).await;
    let mut jobs = ["a", "b", "c", "fresh", "kept", "d"].map(|name| row(fleet.child(name, CHANGES, &parent)));
    jobs[3].spec.features.fresh = true;
    (jobs[4].handover, jobs[4].may_exchange) = (Handover::Always, false);
    for (job, expected) in jobs.iter().zip([NoneWaiting, Reused, Reused, Fresh, FilesKept, Reused]) {
        assert_eq!(container_use(&mut fleet, job).await, Some(expected), "{}", job.step);
    }
    let no_row = fleet.child("no-row", ADDS, &parent);
    assert_eq!(container_use(&mut fleet, &no_row).await, None);
    worker.stop().await;
}

#[tokio::test]
async fn a_fresh_step_does_not_take_its_parents_container() {
    for handover in [Handover::Live, Handover::Snapshot] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let parent = passed_parent(&mut fleet, handover).await;
        let mut job = fleet.child("fresh", ADDS, &parent);
        job.spec.features.fresh = true;
        assert!(!reuses(&mut fleet, &job).await);
        worker.stop().await;
    }
}

#[tokio::test]
async fn rows_from_an_image_share_a_container_also_if_they_fail() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for (name, expected) in [("a", NoneWaiting), ("b", Reused), ("c", Reused)] {
        let result = fleet.run_job(&row(fleet.job(name, "[ ! -e /added ]; echo x > /added; exit 3"))).await.result;
        assert_eq!((result.outcome, result.container_use), (Outcome::Failed { exit: 3 }, Some(expected)));
    }
    let no_row = fleet.job("no-row", "true");
    assert!(!reuses(&mut fleet, &no_row).await);
    worker.stop().await;
    assert_eq!(fleet.containers().await, [""; 0]);
}

#[tokio::test]
async fn the_children_of_a_cached_ordinary_image_take_turns_in_one_container() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let handover = Handover::Cached { id: SnapshotId(format!("longshore/cache:{}", "0a".repeat(20))) };
    let parent = fleet.run_job(&Job { handover, may_exchange: false, ..fleet.job("parent", "echo parent > /f") }).await;
    for (name, is_reused) in [("first", false), ("second", true)] {
        assert_eq!(child_reuses(&mut fleet, name, ADDS, &parent).await, is_reused, "{name}");
    }
    worker.stop().await;
}

#[tokio::test]
async fn the_steps_of_rows_take_turns_in_one_container_unless_the_engine_must_commit_them() {
    for (may_exchange, containers) in [(true, 1), (false, 6)] {
        let mut fleet = Fleet::new().await;
        let (worker, parent) = forked(&mut fleet).await;
        let before = fleet.engine.calls("create");
        for name in ["a", "b", "c"] {
            let head = Job { handover: Handover::Snapshot, may_exchange, ..fleet.child(name, ADDS, &parent) };
            let answer = fleet.run_job(&row(head)).await;
            let test = row(fleet.child(&format!("test-{name}"), "rm /added", &answer));
            assert_eq!(container_use(&mut fleet, &test).await == Some(Reused), may_exchange);
            fleet.control(&worker, Control::Release { claim: answer.claim }).await;
            fleet.heartbeat_where(|heartbeat| heartbeat.snapshots.len() == 1).await;
        }
        assert_eq!(fleet.engine.calls("create") - before, containers);
        worker.stop().await;
    }
}

#[tokio::test]
async fn another_tenant_run_network_privilege_or_mount_gets_another_container() {
    let changes: [fn(&mut Job); 5] = [
        |job| job.run = RunId::new(),
        |job| job.tenant = "other".into(),
        |job| job.spec.network = Network::Bridge,
        |job| job.spec.features.shape.sudo = true,
        |job| job.spec.features.shape.tmpfs = [("/scratch".to_owned(), 1 << 20)].into(),
    ];
    for change in changes {
        let mut fleet = Fleet::new().await;
        let (worker, parent) = forked(&mut fleet).await;
        let mut job = fleet.child("other", ADDS, &parent);
        change(&mut job);
        assert!(!reuses(&mut fleet, &job).await);
        assert!(!child_reuses(&mut fleet, "last", ADDS, &parent).await);
        assert_eq!(fleet.engine.calls("create"), 3, "one slot keeps one spare container: the newest");
        worker.stop().await;
    }
}

#[tokio::test]
async fn a_sibling_whose_files_are_needed_keeps_the_container() {
    let mut fleet = Fleet::new().await;
    let (worker, parent) = forked(&mut fleet).await;
    let keeps = fleet.run_job(&live(fleet.child("keeps", ADDS, &parent))).await;
    assert!(!child_reuses(&mut fleet, "next", ADDS, &parent).await);
    assert!(!child_reuses(&mut fleet, "grandchild", "cat /f /added", &keeps).await);
    assert_eq!(fleet.engine.calls("create"), 2, "`keeps` has the parent's, and `next` needs another");
    worker.stop().await;
}

#[tokio::test]
async fn a_slow_reset_does_not_hold_up_the_next_sibling() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let resetting = fleet.engine.hold("reset");
    let parent = passed_parent(&mut fleet, Handover::Snapshot).await;
    assert!(!child_reuses(&mut fleet, "next", ADDS, &parent).await);
    worker.shut_down();
    drop(resetting);
    worker.stop().await;
    assert_eq!(fleet.containers().await, [""; 0]);
}

#[tokio::test]
async fn a_container_that_fails_costs_no_attempt() {
    for call in ["reset", "ping", "switch"] {
        let mut fleet = Fleet::new().await;
        fleet.engine.fail_next(call, EngineError::Gone { name: "it".to_owned() });
        let (worker, _) = fleet.started().await;
        let parent = passed_parent(&mut fleet, Handover::Snapshot).await;
        assert!(!child_reuses(&mut fleet, "next", ADDS, &parent).await, "{call}");
        worker.stop().await;
        assert_eq!(fleet.containers().await, [""; 0], "{call}");
    }
}

#[tokio::test]
async fn a_spare_container_goes_before_its_snapshot() {
    for release in [true, false] {
        let mut fleet = Fleet::new().await;
        let (worker, Finished { claim, result }) = forked(&mut fleet).await;
        let snapshot = result.snapshot.unwrap();
        let order = if release { Control::Release { claim } } else { Control::RemoveSnapshot { snapshot } };
        fleet.control(&worker, order).await;
        fleet.heartbeat_where(|heartbeat| heartbeat.snapshots.is_empty()).await;
        assert_eq!(fleet.containers().await, [""; 0]);
        worker.stop().await;
    }
}

#[tokio::test]
async fn an_idle_container_goes_and_its_snapshot_stays() {
    let mut fleet = Fleet::new().await;
    let (worker, parent) = forked(&mut fleet).await;
    fleet.wait_for_containers(0).await;
    assert!(!child_reuses(&mut fleet, "late", ADDS, &parent).await);
    worker.stop().await;
}

#[tokio::test]
async fn a_worker_that_parks_nothing_resets_nothing() {
    let mut fleet = Fleet::new().await;
    fleet.parked_max = Some(0);
    let (worker, _) = fleet.started().await;
    let parent = fleet.run_job(&Job { handover: Handover::Snapshot, ..fleet.job("parent", "echo parent > /f") }).await;
    for name in ["first", "second"] {
        assert!(!child_reuses(&mut fleet, name, ADDS, &parent).await);
    }
    assert_eq!(fleet.engine.calls("reset"), 0);
    worker.stop().await;
}

#[tokio::test]
async fn p10_a_restart_removes_a_container_that_was_being_reset() {
    let mut fleet = Fleet::new().await;
    let resetting = fleet.engine.hold("reset");
    let (worker, _) = fleet.started().await;
    let parent = passed_parent(&mut fleet, Handover::Snapshot).await;
    resetting.reached().await;
    worker.crash().await;
    drop(resetting);
    let (worker, _) = fleet.started().await;
    assert_eq!(fleet.containers().await, [""; 0]);
    assert!(!child_reuses(&mut fleet, "next", ADDS, &parent).await);
    worker.stop().await;
}

#[tokio::test]
async fn p10_a_sibling_survives_a_restart_before_and_after_it_took_the_container() {
    for (killed_at, adopted) in [(Some("ping"), false), (Some("start"), true), (None, true)] {
        let mut fleet = Fleet::new().await;
        let (worker, parent) = forked(&mut fleet).await;
        let container = the_container(&fleet);
        let job = fleet.child("second", &format!("{ADDS}; await restarted"), &parent);
        let hold = killed_at.map(|call| fleet.engine.hold(call));
        if let Some(hold) = &hold {
            fleet.dispatch(&job).await;
            hold.reached().await;
        } else {
            fleet.start_job(&job).await;
        }
        worker.crash().await;
        drop(hold);
        let (worker, _) = fleet.started().await;
        fleet.engine.raise("restarted");
        assert_eq!(fleet.finished_of(&claim(&job)).await.result.outcome, Outcome::Passed, "{killed_at:?}");
        assert_eq!(the_container(&fleet) == container, adopted, "{killed_at:?}");
        assert_eq!(
            child_reuses(&mut fleet, "third", ADDS, &parent).await,
            !adopted,
            "an adopted container is not reset"
        );
        worker.stop().await;
        assert_eq!(fleet.containers().await, [""; 0]);
    }
}
