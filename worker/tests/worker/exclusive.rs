//! P18: an exclusive step waits for the coordinator's `go`, runs only while the worker's heartbeats are answered, and
//! is reported as finished only once all its processes have ended.
//!
//! These tests wait for leases, so they use the shortest ones.

use std::time::{Duration, Instant};

use longshore_engine::EngineError;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Phase};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::lease::{DEAD_BEFORE_END, LEASE_MIN, VOID_BEFORE_END};
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::{Attempt, InfraStage, Outcome};

use crate::adoption::{adopts, log_of, the_container};
use crate::fleet::{Fleet, claim, claims};
use crate::process::Process;

fn exclusive(fleet: &Fleet, script: &str) -> Job {
    let mut job = Job { attempt: Attempt(3), ..fleet.job("a", script) };
    job.spec.exclusive = true;
    job
}

fn go(job: &Job) -> Control {
    Control::Go { claim: claim(job) }
}

async fn accepted(fleet: &mut Fleet, job: &Job) {
    fleet.dispatch(job).await;
    assert_eq!(fleet.accepted().await, claim(job));
}

/// Dispatches an exclusive job, sends its `go` once it is claimed, and waits until it is running.
async fn running(fleet: &mut Fleet, worker: &Process, job: &Job) {
    accepted(fleet, job).await;
    fleet.control(worker, go(job)).await;
    started(fleet, job).await;
}

async fn started(fleet: &mut Fleet, job: &Job) {
    match fleet.event().await {
        Event::Started(started) => assert_eq!(started.claim, claim(job)),
        other => panic!("started was expected, not {other:?}"),
    }
}

/// Answers heartbeats for this time.
async fn answer(fleet: &mut Fleet, worker: &Process, job: &Job, time: Duration) {
    let began = Instant::now();
    while began.elapsed() < time {
        let heartbeat = fleet.heartbeat_where(|hb| !hb.attempts.is_empty()).await;
        assert_eq!(claims(&heartbeat.attempts), [claim(job)]);
        let heard = Control::Heard { stamp_ms: heartbeat.stamp_ms, claims: vec![claim(job)] };
        fleet.control(worker, heard).await;
    }
}

#[tokio::test]
async fn p18_an_exclusive_step_is_prepared_and_waits_for_its_go() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let mut job = exclusive(&fleet, "echo $LONGSHORE_FENCE");
    job.spec.env.insert("LONGSHORE_FENCE".to_owned(), "another".to_owned());
    accepted(&mut fleet, &job).await;
    // None of these messages permits the start: an answered heartbeat, a `go` for another attempt, a `go` for an
    // earlier incarnation.
    answer(&mut fleet, &worker, &job, Duration::from_millis(200)).await;
    fleet.control(&worker, go(&Job { attempt: Attempt(4), ..job.clone() })).await;
    let earlier = longshore_protocol::Incarnation { start: 0, ..worker.incarnation };
    fleet.control_as(fleet.epoch, earlier, &worker, go(&job)).await;
    fleet.wait_for_containers(1).await;
    let waits = fleet.heartbeat_where(|hb| hb.attempts.len() == 1).await;
    assert_eq!((&waits.attempts[0].phase, fleet.engine.calls("start")), (&Phase::Preparing, 0));
    fleet.control(&worker, go(&job)).await;
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::Passed);
    assert_eq!(log_of(&mut fleet, &finished).await.0, "3\n");
    worker.stop().await;
}

#[tokio::test]
async fn p18_a_go_that_does_not_come_in_time_is_void() {
    let mut fleet = Fleet::with_lease(LEASE_MIN).await;
    let (worker, _) = fleet.started().await;
    let job = exclusive(&fleet, "true");
    let began = Instant::now();
    accepted(&mut fleet, &job).await;
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::infra(InfraStage::Claim, InfraCause::GoVoid));
    assert!(began.elapsed() >= LEASE_MIN.saturating_sub(VOID_BEFORE_END));
    fleet.control(&worker, go(&job)).await;
    fleet.wait_for_containers(0).await;
    assert_eq!(fleet.engine.calls("start"), 0);
    worker.stop().await;
}

#[tokio::test]
async fn p18_a_step_that_waits_for_its_go_can_be_stopped() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = exclusive(&fleet, "true");
    accepted(&mut fleet, &job).await;
    fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    fleet.wait_for_containers(0).await;
    assert_eq!(fleet.engine.calls("start"), 0);
    worker.stop().await;
}

#[tokio::test]
async fn p18_answered_heartbeats_keep_it_alive_and_nothing_else_does() {
    let mut fleet = Fleet::with_lease(LEASE_MIN).await;
    let (worker, _) = fleet.started().await;
    let mut job = exclusive(&fleet, "trap '' TERM; sleep 1000");
    job.spec.grace_ms = 60_000;
    running(&mut fleet, &worker, &job).await;
    // Answer heartbeats for longer than the initial permission (`go`) alone would let the step run.
    answer(&mut fleet, &worker, &job, LEASE_MIN.saturating_sub(DEAD_BEFORE_END) + Duration::from_secs(1)).await;
    assert_eq!(fleet.heartbeat_where(|hb| hb.attempts.len() == 1).await.attempts[0].phase, Phase::Running);
    // The worker keeps sending heartbeats, but nobody answers.
    let began = Instant::now();
    let finished = fleet.finished().await;
    let lived = began.elapsed();
    assert!(
        matches!(&finished.result.outcome, Outcome::Infra { stage: InfraStage::Lease, .. }),
        "{}",
        finished.result.outcome
    );
    let limit = LEASE_MIN.saturating_sub(DEAD_BEFORE_END);
    // Allow three seconds of slack, because the last heartbeat was answered shortly before the measurement began.
    assert!(lived + Duration::from_secs(3) >= limit && lived < LEASE_MIN, "{lived:?}");
    println!("without answers it was dead after {:.1} s of a lease of {} s", lived.as_secs_f64(), LEASE_MIN.as_secs());
    worker.stop().await;
}

#[tokio::test]
async fn p18_it_is_refused_if_nobody_could_end_it_in_time() {
    for (direct, lease, word) in
        [(true, LEASE_MIN, "longshore doctor"), (false, LEASE_MIN.saturating_sub(Duration::from_secs(1)), "--lease 15")]
    {
        let mut fleet = Fleet::with_lease(lease).await;
        fleet.direct = direct;
        let (worker, _) = fleet.started().await;
        let job = exclusive(&fleet, "true");
        match fleet.run_job(&job).await.result.outcome {
            Outcome::Infra { stage: InfraStage::Prepare, reason, .. } => assert!(reason.contains(word), "{reason}"),
            other => panic!("refused, not {other}"),
        }
        assert_eq!((fleet.engine.calls("create"), fleet.engine.calls("start")), (0, 0));
        // Other steps run as usual.
        assert_eq!(fleet.run_job(&fleet.job("b", "true")).await.result.outcome, Outcome::Passed);
        worker.stop().await;
    }
}

#[tokio::test]
async fn p18_p10_an_adopted_step_keeps_its_timer() {
    let mut fleet = Fleet::with_lease(LEASE_MIN).await;
    let (worker, _) = fleet.started().await;
    let job = exclusive(&fleet, "echo one; await end; exit 3");
    running(&mut fleet, &worker, &job).await;
    worker.crash().await;
    let before = fleet.engine.calls("extend");
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    fleet.heartbeat_where(|hb| hb.incarnation == worker.incarnation).await;
    assert_eq!(fleet.engine.calls("extend"), before, "the timer is not extended before the coordinator answers");
    answer(&mut fleet, &worker, &job, LEASE_MIN.saturating_sub(DEAD_BEFORE_END) + Duration::from_secs(1)).await;
    fleet.engine.raise("end");
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Failed { exit: 3 });
    worker.stop().await;
}

#[tokio::test]
async fn p18_p10_without_a_worker_it_ends_and_the_next_incarnation_reports_it() {
    let mut fleet = Fleet::with_lease(LEASE_MIN).await;
    let (worker, _) = fleet.started().await;
    let job = exclusive(&fleet, "trap 'exit 0' TERM; sleep 1000 & wait");
    running(&mut fleet, &worker, &job).await;
    worker.crash().await;
    let began = Instant::now();
    fleet.engine.ended(&the_container(&fleet)).await;
    assert!(began.elapsed() < LEASE_MIN);
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    let finished = fleet.finished().await;
    assert!(
        matches!(finished.result.outcome, Outcome::Infra { stage: InfraStage::Lease, .. }),
        "its exit status 0 does not count"
    );
    worker.stop().await;
}

#[tokio::test]
async fn p18_p10_a_step_that_was_not_started_needs_a_new_go() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = exclusive(&fleet, "true");
    accepted(&mut fleet, &job).await;
    let first = worker.incarnation;
    worker.crash().await;
    let worker = adopts(&mut fleet, &job, &Phase::Preparing).await;
    fleet.control_as(fleet.epoch, first, &worker, go(&job)).await;
    fleet.wait_for_containers(1).await;
    assert_eq!(fleet.engine.calls("start"), 0, "that `go` was for the last incarnation");
    fleet.control(&worker, go(&job)).await;
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Passed);
    worker.stop().await;
}

/// The Engine refuses the next call of each operation.
fn refuses(fleet: &Fleet, operations: &[&'static str]) {
    for operation in operations {
        let reason = "a driver's bad day".to_owned();
        fleet.engine.fail_next(operation, EngineError::Refused { operation: "stop", status: 400, reason });
    }
}

/// The crash may have come between the start of the command and its record.
#[tokio::test]
async fn p18_p10_a_step_whose_container_cannot_be_removed_is_not_prepared_again() {
    let mut fleet = Fleet::with_lease(LEASE_MIN).await;
    let (worker, _) = fleet.started().await;
    let job = exclusive(&fleet, "true");
    accepted(&mut fleet, &job).await;
    fleet.wait_for_containers(1).await;
    worker.crash().await;
    refuses(&fleet, &["adopt", "destroy"]);
    let worker = adopts(&mut fleet, &job, &Phase::Preparing).await;
    fleet.control(&worker, go(&job)).await;
    let finished = fleet.finished().await;
    assert!(
        matches!(finished.result.outcome, Outcome::Infra { stage: InfraStage::Exec, .. }),
        "{}",
        finished.result.outcome
    );
    assert!(fleet.containers().await.is_empty(), "P11: before its end is reported");
    assert_eq!((fleet.engine.calls("create"), fleet.engine.calls("start")), (1, 0));
    worker.stop().await;
}

#[tokio::test]
async fn p18_p10_a_taken_container_is_removed_before_its_lost_step_is_reported() {
    let mut fleet = Fleet::with_lease(LEASE_MIN).await;
    let (worker, _) = fleet.started().await;
    let parent = fleet.run_job(&Job { handover: Handover::Live, ..fleet.job("parent", "true") }).await;
    let mut job = fleet.child("a", "sleep 1000", &parent);
    job.spec.exclusive = true;
    running(&mut fleet, &worker, &job).await;
    let container = the_container(&fleet);
    worker.crash().await;
    // Make `destroy` fail twice: once during the adoption, and once during the sweep.
    refuses(&fleet, &["adopt", "destroy", "destroy"]);
    let (worker, _) = fleet.started().await;
    let finished = fleet.finished_of(&claim(&job)).await;
    assert!(
        matches!(finished.result.outcome, Outcome::Infra { stage: InfraStage::Exec, .. }),
        "{}",
        finished.result.outcome
    );
    assert!(!fleet.engine.is_alive(&container), "P11: before its end is reported");
    worker.stop().await;
}

#[tokio::test]
async fn p18_p11_its_end_is_reported_only_when_it_is_certain() {
    let mut fleet = Fleet::with_lease(LEASE_MIN).await;
    let (worker, _) = fleet.started().await;
    let job = exclusive(&fleet, "sleep 1000");
    running(&mut fleet, &worker, &job).await;
    refuses(&fleet, &["stop", "destroy"]);
    let began = Instant::now();
    fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
    let container = the_container(&fleet);
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    assert!(began.elapsed() >= LEASE_MIN);
    fleet.engine.ended(&container).await; // by its timer
    worker.stop().await;
}
