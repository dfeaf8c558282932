//! P10, P16: a worker is killed at different points of an attempt, and its next incarnation continues the attempt.

use std::time::Duration;

use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::broker::Broker as _;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Finished, Phase};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::{Offsets, Stream};
use longshore_protocol::{InfraStage, Outcome, SnapshotId};

use crate::fleet::{Fleet, claim, claims, fence};
use crate::process::Process;
use crate::tap::Mode;

/// Starts a job, and waits until it has written this text.
async fn start_until_output(fleet: &mut Fleet, worker: &Process, job: &Job, text: &str) {
    fleet.start_job(job).await;
    while !String::from_utf8_lossy(&fleet.spool(&claim(job))).contains(text) {
        // Let a moment pass by waiting for the next heartbeat.
        let heartbeat = fleet.heartbeat().await;
        assert_eq!(heartbeat.worker, worker.id);
    }
}

/// Starts the next incarnation, which adopts only this job, in this phase.
pub(crate) async fn adopts(fleet: &mut Fleet, job: &Job, phase: &Phase) -> Process {
    let (worker, hello) = fleet.started().await;
    assert_eq!(claims(&hello.records), [claim(job)]);
    assert_eq!(hello.records[0].phase, *phase);
    worker
}

pub(crate) async fn log_of(fleet: &mut Fleet, finished: &Finished) -> (String, String) {
    let log = fleet.log(&finished.claim.clone(), Offsets::default(), finished.result.output).await;
    (log.text(Stream::Stdout), log.text(Stream::Stderr))
}

pub(crate) fn the_container(fleet: &Fleet) -> ContainerName {
    ContainerName::parse(&fleet.container).unwrap()
}
#[tokio::test]
async fn p10_a_step_keeps_running_while_its_worker_is_dead_and_is_adopted() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo one; await go; echo two; echo three >&2; await end; exit 3");
    start_until_output(&mut fleet, &worker, &job, "one").await;
    let container = the_container(&fleet);
    worker.crash().await;
    assert!(fleet.engine.is_alive(&container));
    fleet.engine.raise("go");
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    fleet.engine.raise("end");
    let finished = fleet.finished().await;
    assert_eq!((&finished.claim, &finished.result.outcome), (&claim(&job), &Outcome::Failed { exit: 3 }));
    assert!(finished.result.usage.is_some());
    assert_eq!(log_of(&mut fleet, &finished).await, ("one\ntwo\n".to_owned(), "three\n".to_owned()));
    assert_eq!((fleet.engine.calls("create"), fleet.engine.calls("start")), (1, 1));
    assert_eq!(fleet.container, container.to_string());
    fleet.wait_for_containers(0).await;
    worker.stop().await;
}

/// P16: the supervisor keeps the exit, and the output that the worker had not written to its disk.
#[tokio::test]
async fn p16_a_command_that_ended_while_the_worker_was_dead_is_adopted() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = Job { handover: Handover::Live, ..fleet.job("a", "echo one; await go; echo two; echo kept > /f") };
    start_until_output(&mut fleet, &worker, &job, "one").await;
    worker.crash().await;
    fleet.engine.raise("go");
    fleet.engine.ended(&the_container(&fleet)).await;
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    let finished = fleet.finished().await;
    assert_eq!((&finished.result.outcome, finished.result.parked), (&Outcome::Passed, true));
    assert_eq!(log_of(&mut fleet, &finished).await.0, "one\ntwo\n");
    // A child can continue in the adopted container as in any other.
    let (child, text) = fleet.run_and_read(&fleet.child("child", "cat /f", &finished)).await;
    assert_eq!((child.result.outcome, text.as_str()), (Outcome::Passed, "kept\n"));
    assert_eq!(fleet.engine.calls("create"), 1);
    worker.stop().await;
}

/// Each crash interrupts the spool at some point in 2.7 MB of output. Every number must still arrive exactly once, in
/// order.
#[tokio::test]
async fn p16_output_is_complete_however_often_the_worker_is_killed() {
    let mut fleet = Fleet::new().await;
    let (mut worker, _) = fleet.started().await;
    let job = fleet.job("a", "seq 400000; await end; exit 6");
    fleet.start_job(&job).await;
    for n in 0..5 {
        // Crash the worker after it has published more output.
        let message = fleet.output().await;
        assert_eq!(message.claim, claim(&job), "{n}");
        worker.crash().await;
        worker = adopts(&mut fleet, &job, &Phase::Running).await;
    }
    fleet.engine.raise("end");
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::Failed { exit: 6 });
    // The queue also has the output of the dead incarnations. The last one sends everything again, from its disk.
    let mut text = Vec::new();
    while text.len() < usize::try_from(finished.result.output.stdout).unwrap() {
        let message = fleet.output().await;
        for run in message.runs.into_iter().filter(|_| message.incarnation == worker.incarnation) {
            assert_eq!(run.offset, text.len() as u64, "P14: contiguous");
            text.extend(run.bytes);
        }
    }
    let whole: String = (1..=400_000).map(|n| n.to_string() + "\n").collect();
    assert!(text == whole.as_bytes(), "{} of {} bytes", text.len(), whole.len());
    worker.stop().await;
}

#[tokio::test]
async fn p10_an_adopted_step_takes_a_slot_and_can_be_cancelled() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "await never");
    let next = fleet.job("b", "true");
    fleet.start_job(&job).await;
    worker.crash().await;
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    fleet.dispatch(&next).await;
    fleet.heartbeat_where(|hb| hb.slots_free == 0 && hb.attempts.len() == 1).await;
    assert_eq!(fleet.broker.message_count(&fleet.pool_queue()).await.unwrap(), 1);
    fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
    let finished = fleet.finished().await;
    assert_eq!((finished.claim, finished.result.outcome), (claim(&job), Outcome::Cancelled { by: CancelledBy::User }));
    assert_eq!(fleet.finished().await.claim, claim(&next));
    worker.stop().await;
}

/// The timeout is counted from the start of the command.
#[tokio::test]
async fn p10_the_timeout_includes_the_time_without_a_worker() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let mut job = fleet.job("a", "echo up; await never");
    job.spec.timeout_ms = 60_000;
    start_until_output(&mut fleet, &worker, &job, "up").await;
    worker.crash().await;
    fleet.engine.pass(&the_container(&fleet), Duration::from_secs(61));
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::TimedOut);
    assert!(finished.result.phases.exec_ms >= 61_000, "{:?}", finished.result.phases);
    worker.stop().await;
}

/// If the command ended in time, its exit counts, however late the worker returns.
#[tokio::test]
async fn p10_a_command_that_ended_in_time_is_not_timed_out_if_the_worker_returns_late() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let mut job = fleet.job("a", "await go; exit 5");
    job.spec.timeout_ms = 60_000;
    fleet.start_job(&job).await;
    worker.crash().await;
    fleet.engine.raise("go");
    fleet.engine.ended(&the_container(&fleet)).await;
    fleet.engine.pass(&the_container(&fleet), Duration::from_secs(61));
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Failed { exit: 5 });
    worker.stop().await;
}

/// Nobody knows how the command ended, so the fleet retries the step.
#[tokio::test]
async fn p10_a_container_that_did_not_survive_the_restart_is_infra() {
    for fault in [false, true] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let job = fleet.job("a", "echo one; await never");
        start_until_output(&mut fleet, &worker, &job, "one").await;
        worker.crash().await;
        if fault {
            let reason = "its output is gone".to_owned();
            fleet.engine.fail_next("adopt", EngineError::Refused { operation: "adopt", status: 400, reason });
        } else {
            fleet.engine.kill(&the_container(&fleet));
        }
        let worker = adopts(&mut fleet, &job, &Phase::Running).await;
        assert!(fleet.containers().await.is_empty(), "P11: removed before the end is reported");
        let finished = fleet.finished().await;
        assert!(matches!(finished.result.outcome, Outcome::Infra { stage: InfraStage::Exec, .. }), "{finished:?}");
        assert_eq!(log_of(&mut fleet, &finished).await.0, "one\n", "its output is kept");
        worker.stop().await;
    }
}

/// The worker is killed before or while it creates the container.
#[tokio::test]
async fn p10_a_step_that_was_being_prepared_is_prepared_again() {
    for operation in ["ensure_image", "create", "start"] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let job = fleet.job("a", "echo ran");
        let hold = fleet.engine.hold(operation);
        fleet.dispatch(&job).await;
        assert_eq!(fleet.accepted().await, claim(&job));
        hold.reached().await;
        worker.crash().await;
        drop(hold);
        let worker = adopts(&mut fleet, &job, &Phase::Preparing).await;
        let finished = fleet.finished().await;
        assert_eq!(finished.result.outcome, Outcome::Passed, "{operation}");
        assert_eq!(log_of(&mut fleet, &finished).await.0, "ran\n", "{operation}");
        fleet.wait_for_containers(0).await;
        worker.stop().await;
    }
}

/// The worker is killed after the command's start, before it reports that.
#[tokio::test]
async fn p10_a_command_whose_start_was_not_reported_is_adopted() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo one; await go; echo two");
    let start = fleet.engine.hold("start");
    fleet.dispatch(&job).await;
    assert_eq!(fleet.accepted().await, claim(&job));
    start.reached().await;
    worker.tap.set(".events", Mode::Hold);
    drop(start);
    worker.tap.holds("\"started\"").await;
    worker.crash().await;
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    fleet.engine.raise("go");
    let finished = fleet.finished().await;
    assert_eq!((&finished.result.outcome, finished.result.output.stdout), (&Outcome::Passed, 8));
    assert_eq!(fleet.engine.calls("start"), 1, "it did not run twice");
    worker.stop().await;
}

/// The worker is killed during the commit. The result is on its disk, and the commit is repeated.
#[tokio::test]
async fn p16_an_interrupted_commit_is_repeated() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = Job { handover: Handover::Snapshot, ..fleet.job("a", "echo kept > /f") };
    let commit = fleet.engine.hold("commit");
    fleet.dispatch(&job).await;
    commit.reached().await;
    // Skip the events `accepted` and `started`.
    for _ in 0..2 {
        fleet.event().await;
    }
    worker.crash().await;
    drop(commit);
    let (worker, hello) = fleet.started().await;
    assert_eq!(claims(&hello.records), [claim(&job)]);
    let finished = fleet.finished().await;
    assert_eq!((&finished.result.outcome, fleet.engine.calls("start")), (&Outcome::Passed, 1));
    assert_eq!(finished.result.snapshot, Some(SnapshotId::ephemeral(&fence(&job, &worker.id))));
    assert!(!finished.result.parked, "P19: the first commit may still be running");
    let (child, text) = fleet.run_and_read(&fleet.child("child", "cat /f", &finished)).await;
    assert_eq!((child.result.outcome, text.as_str()), (Outcome::Passed, "kept\n"));
    worker.stop().await;
}

/// Without a supervisor nothing is adopted: the next incarnation ends the command and reports that.
#[tokio::test]
async fn p10_without_a_supervisor_a_step_ends_with_its_worker() {
    let mut fleet = Fleet::new().await;
    fleet.direct = true;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo one; await never");
    start_until_output(&mut fleet, &worker, &job, "one").await;
    worker.crash().await;
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    assert!(fleet.containers().await.is_empty(), "P11: removed before the end is reported");
    let finished = fleet.finished().await;
    assert!(matches!(finished.result.outcome, Outcome::Infra { stage: InfraStage::Exec, .. }), "{finished:?}");
    worker.stop().await;
}

/// The events of the dead incarnation are in the queue before those of the next one.
#[tokio::test]
async fn p10_a_finished_step_is_not_run_again() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "exit 4");
    fleet.dispatch(&job).await;
    let reported = fleet.finished().await;
    worker.crash().await;
    let worker = adopts(&mut fleet, &job, &Phase::Finished(Box::new(reported.clone()))).await;
    assert_eq!(fleet.event().await, Event::Finished(reported));
    assert_eq!(fleet.engine.calls("start"), 1);
    worker.stop().await;
}

/// The command has ended, but its spool was not synced. The second restart comes without a reboot.
#[tokio::test]
async fn p14_the_end_of_a_log_is_unknown_after_a_reboot_even_if_the_worker_restarts_again() {
    let mut fleet = Fleet::new().await;
    let (mut worker, _) = fleet.started().await;
    let job = Job { handover: Handover::Snapshot, ..fleet.job("a", "echo one") };
    let mut commit = fleet.engine.hold("commit");
    fleet.dispatch(&job).await;
    for is_reboot in [true, false] {
        commit.reached().await;
        worker.crash().await;
        drop(commit);
        commit = fleet.engine.hold("commit");
        if is_reboot {
            std::fs::write(fleet.state().join("boot.json"), r#""an earlier boot""#).unwrap();
        }
        (worker, _) = fleet.started().await;
    }
    drop(commit);
    let result = fleet.finished_of(&claim(&job)).await.result;
    assert!(matches!(result.outcome, Outcome::Infra { .. }), "its files are gone, but it is {}", result.outcome);
    assert_eq!((result.end_unknown, result.output), (true, Offsets { stdout: 4, stderr: 0 }));
    worker.stop().await;
}
