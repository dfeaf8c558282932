//! P5, P12, P22: tests how a worker handles the coordinator's control messages.

use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Phase};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Epoch, Incarnation, Outcome, SnapshotId};
use longshore_worker::WorkerError;

use crate::fleet::{Fleet, claim, fence};
use crate::process::Process;

async fn running(fleet: &mut Fleet, step: &str) -> Job {
    let job = fleet.job(step, "sleep 1000");
    fleet.start_job(&job).await;
    job
}

/// Only the first of two cancels counts. The step's outcome names who sent the cancel, so it shows which cancel the
/// worker obeyed.
fn stale(job: &Job) -> Control {
    Control::Cancel { claim: claim(job), by: CancelledBy::Sibling("stale".to_owned()), at_once: false }
}

fn current(job: &Job) -> Control {
    Control::Cancel { claim: claim(job), by: CancelledBy::User, at_once: false }
}

async fn only_the_current_cancel_counted(fleet: &mut Fleet, worker: &Process, job: &Job) {
    fleet.control(worker, current(job)).await;
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
}

#[tokio::test]
async fn p5_an_abandoned_attempt_is_killed_and_forgotten_and_nothing_is_reported() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = running(&mut fleet, "a").await;
    for _ in 0..2 {
        fleet.control(&worker, Control::Abandon { claim: claim(&job) }).await;
    }
    fleet.wait_until_settled(&worker).await;
    assert!(fleet.containers().await.is_empty());
    let next = fleet.job("b", "true");
    fleet.dispatch(&next).await;
    assert_eq!(fleet.accepted().await, claim(&next), "nothing is reported about the abandoned attempt");
    worker.stop().await;
    assert_eq!(fleet.on_disk(&claim(&job)), (false, false));
}

#[tokio::test]
async fn p12_the_files_of_an_abandoned_attempt_are_removed() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = Job { handover: Handover::Snapshot, ..fleet.job("a", "echo x > f") };
    let finished = fleet.run_job(&job).await;
    let snapshot = SnapshotId::ephemeral(&fence(&job, &worker.id));
    assert_eq!(finished.result.snapshot.as_ref(), Some(&snapshot));
    fleet.heartbeat_where(|hb| hb.snapshots.contains(&snapshot)).await;
    fleet.control(&worker, Control::Abandon { claim: claim(&job) }).await;
    fleet.heartbeat_where(|hb| hb.attempts.is_empty() && hb.snapshots.is_empty()).await;
    assert_eq!(fleet.snapshots().await, []);
    worker.stop().await;
}

#[tokio::test]
async fn a_cancel_ends_a_running_step_and_does_not_change_a_finished_one() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = running(&mut fleet, "a").await;
    only_the_current_cancel_counted(&mut fleet, &worker, &job).await;
    fleet.control(&worker, stale(&job)).await;
    fleet.control(&worker, Control::Sync).await;
    let Event::Records { records } = fleet.event().await else { panic!("records were expected") };
    let Phase::Finished(finished) = &records[0].phase else { panic!("{records:?}") };
    assert_eq!(finished.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    worker.stop().await;
    assert!(fleet.containers().await.is_empty());
}

#[tokio::test]
async fn after_kill_cancelled_steps_get_no_grace() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    // `kill` comes while the worker waits for the first step, and before the second one is cancelled.
    for name in ["first", "second"] {
        let mut job = fleet.job(name, "trap '' TERM; echo deaf; sleep 1000");
        job.spec.grace_ms = 600_000;
        fleet.start_job(&job).await;
        fleet.output().await;
        fleet.control(&worker, current(&job)).await;
        while fleet.engine.calls("stop") == 0 {
            tokio::task::yield_now().await;
        }
        worker.kill_steps();
        assert_eq!(fleet.finished().await.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    }
    worker.stop().await;
}

#[tokio::test]
async fn p9_record_and_spool_are_kept_until_settled() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo x");
    fleet.run_job(&job).await;
    assert_eq!(fleet.on_disk(&claim(&job)), (true, true));
    for _ in 0..2 {
        fleet.control(&worker, Control::Settled { claim: claim(&job) }).await;
    }
    fleet.wait_until_settled(&worker).await;
    worker.stop().await;
    assert_eq!(fleet.on_disk(&claim(&job)), (false, false));
}

#[tokio::test]
async fn p22_a_lower_epoch_is_ignored_even_after_a_restart() {
    let mut fleet = Fleet::new().await;
    fleet.epoch = Epoch(5);
    let (worker, _) = fleet.started().await;
    fleet.control(&worker, Control::Sync).await;
    assert!(matches!(fleet.event().await, Event::Records { .. }));
    let job = running(&mut fleet, "a").await;
    fleet.control_as(Epoch(4), worker.incarnation, &worker, stale(&job)).await;
    only_the_current_cancel_counted(&mut fleet, &worker, &job).await;
    fleet.control(&worker, Control::Settled { claim: claim(&job) }).await;
    fleet.wait_until_forgotten(&claim(&job)).await;
    worker.crash().await;

    let (worker, _) = fleet.started().await;
    let job = running(&mut fleet, "b").await;
    fleet.control_as(Epoch(4), worker.incarnation, &worker, stale(&job)).await;
    only_the_current_cancel_counted(&mut fleet, &worker, &job).await;
    worker.stop().await;
}

#[tokio::test]
async fn p22_messages_to_another_incarnation_are_ignored() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = running(&mut fleet, "a").await;
    let Incarnation { start, nonce } = worker.incarnation;
    for other in [Incarnation { start: start + 1, nonce }, Incarnation { start, nonce: nonce ^ 1 }] {
        fleet.control_as(Epoch(9), other, &worker, stale(&job)).await;
    }
    // The worker also ignores the epoch of messages that were meant for another incarnation.
    only_the_current_cancel_counted(&mut fleet, &worker, &job).await;
    worker.stop().await;
}

#[tokio::test]
async fn only_snapshots_of_longshore_are_removed() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = Job { handover: Handover::Snapshot, ..fleet.job("a", "true") };
    let snapshot = fleet.run_job(&job).await.result.snapshot.unwrap();
    assert_eq!(fleet.engine.pulls(), 1);
    for id in [SnapshotId("base:latest".to_owned()), snapshot.clone(), snapshot] {
        fleet.control(&worker, Control::RemoveSnapshot { snapshot: id }).await;
    }
    fleet.heartbeat_where(|hb| hb.last_event >= 4 && hb.snapshots.is_empty()).await;
    assert_eq!(fleet.snapshots().await, []);
    fleet.run_job(&fleet.job("b", "true")).await;
    assert_eq!(fleet.engine.pulls(), 1, "the image is still here");
    worker.stop().await;
}

#[tokio::test]
async fn p10_a_refused_worker_stops_with_the_reason() {
    let mut fleet = Fleet::new().await;
    let (mut worker, _) = fleet.started().await;
    fleet.control(&worker, Control::Refused { reason: "a cloned disk".to_owned() }).await;
    let error = worker.ended().await.unwrap_err();
    assert!(matches!(&error, WorkerError::Refused { reason } if reason == "a cloned disk"), "{error}");
}

#[tokio::test]
async fn p8_only_a_worker_that_stops_without_an_error_says_that_it_has_left() {
    let mut fleet = Fleet::new().await;
    let (mut refused, _) = fleet.started().await;
    fleet.heartbeat().await;
    fleet.control(&refused, Control::Refused { reason: "a cloned disk".to_owned() }).await;
    refused.ended().await.unwrap_err();
    let (stopped, _) = fleet.started().await;
    let incarnation = stopped.incarnation;
    let mut heartbeat = fleet.heartbeat().await;
    while heartbeat.incarnation != incarnation {
        assert!(!heartbeat.left);
        heartbeat = fleet.heartbeat().await;
    }
    assert!(!heartbeat.left);
    stopped.stop().await;
    fleet.heartbeat_where(|it| it.left).await;
}

#[tokio::test]
async fn p30_a_drained_worker_claims_nothing_also_after_a_restart() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    fleet.control(&worker, Control::Drain { draining: true }).await;
    fleet.heartbeat_where(|hb| hb.draining && hb.slots_free == 0).await;
    worker.stop().await;
    fleet.dispatch(&fleet.job("a", "true")).await;
    let (worker, _) = fleet.started().await;
    fleet.heartbeat_where(|hb| hb.incarnation == worker.incarnation).await;
    fleet.wait_for_heartbeats(3).await;
    let heartbeat = fleet.heartbeat().await;
    assert_eq!((heartbeat.draining, heartbeat.attempts), (true, vec![]));
    fleet.control(&worker, Control::Drain { draining: false }).await;
    assert!(fleet.finished().await.result.outcome.is_passed());
    worker.stop().await;
}
