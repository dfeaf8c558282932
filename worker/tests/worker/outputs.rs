//! The files and values that steps hand to each other.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::Method;
use futures_util::StreamExt as _;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Finished, Phase};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::output::Stream;
use longshore_protocol::{InfraStage, Outcome, SnapshotId};
use longshore_worker::{BlobSource, Config};
use serde_json::json;
use tokio::sync::mpsc;

use crate::adoption::{adopts, log_of};
use crate::features::{assert_error, files_of, texts, unpack, with};
use crate::fleet::{Fleet, cache_key, claim, fence};
use crate::process::Process;
use crate::server::{Fault, Server};

const BUILD: &str = "mkdir -p /dist; echo app > /dist/app; echo ok > /a.xml; echo no > /a.txt";

fn build(fleet: &Fleet, step: &str, then: &str) -> Job {
    with(fleet.job(step, &format!("{BUILD}; {then}")), json!({"outputs": ["dist/", "*.xml"], "values": true}))
}

fn reader(fleet: &Fleet, step: &str, script: &str, from: &Finished, path: &str, optional: bool) -> Job {
    let input = json!({"from": "build", "files": files_of(from), "path": path, "target": "/in", "optional": optional});
    with(fleet.job(step, script), json!({"inputs": [input]}))
}

async fn start_with_store(fleet: &mut Fleet, blobs: BlobSource) -> Process {
    let worker = fleet.start_with(Config { blobs, ..fleet.config() }).await.unwrap();
    while !matches!(fleet.event().await, Event::Hello(_)) {}
    worker
}

#[tokio::test]
async fn files_and_values_are_handed_out_with_and_without_a_supervisor_and_also_after_a_failure() {
    for direct in [false, true] {
        let mut fleet = Fleet::new().await;
        fleet.direct = direct;
        let (worker, _) = fleet.started().await;
        let built = fleet.run_job(&build(&fleet, "build", "echo v=1 >> $LONGSHORE_OUTPUT")).await;
        assert_eq!(built.result.outcome, Outcome::Passed);
        assert_eq!(fleet.handed_out(&built), texts(&[("a.xml", "ok\n"), ("dist/app", "app\n")]));
        assert_eq!(built.result.outputs.as_ref().unwrap().values, texts(&[("v", "1")]));

        let failed = fleet.run_job(&build(&fleet, "fails", "echo v=1 >> $LONGSHORE_OUTPUT; exit 3")).await;
        assert_eq!(failed.result.outcome, Outcome::Failed { exit: 3 });
        assert_eq!(failed.result.outputs, built.result.outputs, "equal files have one hash");

        for (step, path, script) in
            [("all", "", "cat /in/dist/app"), ("dir", "dist", "cat /in/app"), ("file", "dist/app", "cat /in/app")]
        {
            let finished = fleet.run_job(&reader(&fleet, step, script, &built, path, false)).await;
            assert_eq!(log_of(&mut fleet, &finished).await, ("app\n".to_owned(), String::new()), "{step}");
        }
        worker.stop().await;
    }
}

#[tokio::test]
async fn a_step_without_features_makes_no_call_for_them() {
    let mut fleet = Fleet::new().await;
    fleet.engine.add_image("base:latest", &[], &[]); // a pull would be noted
    let (worker, _) = fleet.started().await;
    let (finished, out) = fleet.run_and_read(&fleet.job("a", "echo $LONGSHORE_OUTPUT")).await;
    assert_eq!((finished.result.outputs, &*out), (None, "/dev/null\n"));
    worker.stop().await;
    for call in ["extract", "read_file", "entrypoint", "remove_services", "inject", "host_caches"] {
        assert_eq!(fleet.engine.calls(call), 0, "{call}");
    }
    assert!(!fleet.state().join("kept.json").exists());
}

#[tokio::test]
async fn wrong_outputs_values_and_inputs_are_the_steps_own_error() {
    let mut fleet = Fleet::new().await;
    let worker = fleet.start_with(Config { outputs_bytes_max: 100_000, ..fleet.config() }).await.unwrap();
    fleet.event().await;
    for (step, then, reason) in [
        ("missing", "rm /a.xml", "the output `*.xml` does not exist"),
        ("large", "head -c 100000 /dev/zero > /dist/big", "with `dist/big` the outputs have more than 100000 bytes"),
        ("line", "echo what >> $LONGSHORE_OUTPUT", "line 1 is neither"),
        ("many", "head -c 200000 /dev/zero >> $LONGSHORE_OUTPUT", "more than 131072 bytes"),
    ] {
        let finished = fleet.run_job(&Job { handover: Handover::Snapshot, ..build(&fleet, step, then) }).await;
        assert_error(&finished, reason);
        assert_eq!((&finished.result.snapshot, finished.result.parked), (&None, false));
        assert!(log_of(&mut fleet, &finished).await.1.contains(reason));
    }
    let failed = fleet.run_job(&build(&fleet, "fails", "rm /a.xml; exit 1")).await;
    assert_eq!(failed.result.outcome, Outcome::Failed { exit: 1 });
    assert!(log_of(&mut fleet, &failed).await.1.contains("`*.xml` does not exist"));
    assert_eq!(fleet.handed_out(&failed), texts(&[("dist/app", "app\n")]));

    let finished = fleet.run_job(&reader(&fleet, "needs", "true", &failed, "a.xml", false)).await;
    assert_error(&finished, "the input `a.xml` is not among the outputs of `build`");
    assert_eq!(finished.result.lacks_input_from.unwrap().as_str(), "build");
    let finished = fleet.run_job(&reader(&fleet, "likes", "true", &failed, "a.xml", true)).await;
    assert_eq!(finished.result.outcome, Outcome::Passed);

    std::fs::remove_dir_all(fleet.blobs()).unwrap();
    let finished = fleet.run_job(&reader(&fleet, "lost", "true", &failed, "", false)).await;
    assert!(matches!(finished.result.outcome, Outcome::Infra { stage: InfraStage::Prepare, .. }), "{finished:?}");
    worker.stop().await;
}

/// A blob store that reads the first chunk of each upload, notifies the test, and then stalls.
async fn stalling_store() -> (BlobSource, mpsc::Receiver<()>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let coordinator = format!("http://{}", listener.local_addr().unwrap());
    let (begun, uploads) = mpsc::channel(1);
    let stall = async move |body: Body| {
        let mut pieces = body.into_data_stream();
        pieces.next().await;
        let _ = begun.send(()).await;
        std::future::pending::<Infallible>().await
    };
    tokio::spawn(async move {
        axum::serve(listener, axum::Router::new().route("/v1/blobs/{hash}", axum::routing::put(stall))).await
    });
    (BlobSource::Http { coordinator, token: None }, uploads)
}

#[tokio::test]
async fn outputs_that_were_half_sent_when_the_worker_died_arrive_whole_and_once() {
    let mut fleet = Fleet::new().await;
    let (store, mut uploads) = stalling_store().await;
    let worker = start_with_store(&mut fleet, store).await;
    let job =
        build(&fleet, "build", "head -c 20000000 /dev/zero > /dist/big; echo v=1 >> $LONGSHORE_OUTPUT; echo done");
    let job = Job { handover: Handover::Snapshot, ..job };
    fleet.start_job(&job).await;
    uploads.recv().await;
    assert_eq!(fleet.heartbeat_where(|_| true).await.attempts[0].phase, Phase::Running);
    worker.crash().await;

    let server = Server::start().await;
    server.fail(&Method::PUT, &[Fault::Status(503)]);
    let worker = start_with_store(&mut fleet, server.blobs()).await;
    let finished = fleet.finished().await;
    assert_eq!((&finished.claim, &finished.result.outcome), (&claim(&job), &Outcome::Passed));
    assert_eq!(finished.result.outputs.as_ref().unwrap().values, texts(&[("v", "1")]));
    let blobs = server.content.borrow().blobs.clone();
    assert_eq!(blobs.keys().collect::<Vec<_>>(), [files_of(&finished).blob.as_str()]);
    let files = unpack(blobs.values().next().unwrap());
    assert_eq!((files.len(), files["dist/big"].len(), &*files["dist/app"]), (3, 20_000_000, "app\n"));
    assert_eq!((fleet.engine.calls("start"), &*log_of(&mut fleet, &finished).await.0), (1, "done\n"));
    worker.stop().await;
}

#[tokio::test]
async fn p16_outputs_survive_a_crash_after_the_container_was_cleaned() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let commit = fleet.engine.hold("commit");
    let job = Job { handover: Handover::Snapshot, ..build(&fleet, "build", "echo v=1 >> $LONGSHORE_OUTPUT") };
    fleet.start_job(&job).await;
    commit.reached().await;
    worker.crash().await;
    drop(commit);
    let worker = adopts(&mut fleet, &job, &Phase::Running).await;
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outputs.as_ref().unwrap().values, texts(&[("v", "1")]));
    assert_eq!((fleet.handed_out(&finished).len(), fleet.engine.calls("extract")), (2, 1));
    worker.stop().await;
}

#[tokio::test]
async fn outputs_that_the_store_refuses_are_never_named() {
    let mut fleet = Fleet::new().await;
    let server = Server::start().await;
    server.fail(&Method::PUT, &[Fault::Status(507), Fault::Status(507), Fault::Status(413)]);
    let worker = start_with_store(&mut fleet, server.blobs()).await;
    let passed = fleet.run_job(&build(&fleet, "passes", "true")).await;
    assert!(matches!(passed.result.outcome, Outcome::Infra { stage: InfraStage::Snapshot, .. }), "{passed:?}");
    let failed = fleet.run_job(&build(&fleet, "fails", "false")).await;
    assert_eq!(failed.result.outcome, Outcome::Failed { exit: 1 });
    let large = fleet.run_job(&build(&fleet, "large", "true")).await;
    assert_error(&large, "exceeds the upload limit of the coordinator");
    assert_eq!([passed, failed, large].map(|finished| finished.result.outputs), [None, None, None]);
    worker.stop().await;
}

#[tokio::test]
async fn a_second_cancel_ends_an_upload() {
    let mut fleet = Fleet::new().await;
    let (store, mut uploads) = stalling_store().await;
    let worker = start_with_store(&mut fleet, store).await;
    let job = build(&fleet, "build", "true");
    fleet.start_job(&job).await;
    uploads.recv().await;
    for at_once in [false, true] {
        fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once }).await;
    }
    let result = fleet.finished().await.result;
    assert_eq!((result.outcome, result.outputs), (Outcome::Cancelled { by: CancelledBy::User }, None));
    worker.stop().await;
}

#[tokio::test]
async fn a_stopping_worker_still_hands_out_the_files_of_a_command_that_has_ended() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let extract = fleet.engine.hold("extract");
    fleet.start_job(&build(&fleet, "build", "true")).await;
    extract.reached().await;
    worker.shut_down();
    fleet.wait_for_heartbeats(3).await;
    drop(extract);
    let finished = fleet.finished().await;
    assert_eq!((&finished.result.outcome, fleet.handed_out(&finished).len()), (&Outcome::Passed, 2));
    worker.stop().await;
}

#[tokio::test]
async fn a_stopping_worker_hands_back_a_failed_step_whose_outputs_it_cannot_collect() {
    for call in ["read_file", "extract"] {
        let mut fleet = Fleet::new().await;
        let (worker, _) = fleet.started().await;
        let held = fleet.engine.hold(call);
        fleet.start_job(&build(&fleet, "build", "echo v=1 >> $LONGSHORE_OUTPUT; exit 3")).await;
        held.reached().await;
        worker.shut_down();
        let result = fleet.finished().await.result;
        let handed_back = Outcome::infra(InfraStage::Snapshot, InfraCause::HandedBack);
        assert_eq!((result.outcome, result.outputs), (handed_back, None), "{call}");
        worker.stop().await;
    }
}

#[tokio::test]
async fn p9_no_job_is_claimed_while_unsettled_results_have_too_many_values() {
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    fleet.heartbeat_every = Duration::from_millis(500);
    let (worker, _) = fleet.started().await;
    let mut unsettled = Vec::new();
    for n in 0..6 {
        let mut job = with(fleet.job(&format!("s{n}"), "echo v=$BIG >> $LONGSHORE_OUTPUT"), json!({"values": true}));
        // Each of these control characters takes six bytes in JSON.
        job.spec.env.insert("BIG".to_owned(), "\u{1}".repeat(120_000));
        unsettled.push(fleet.run_job(&job).await);
    }
    assert_eq!(fleet.heartbeat_where(|_| true).await.slots_free, 0);
    let next = fleet.job("next", "true");
    fleet.dispatch(&next).await;
    fleet.wait_for_heartbeats(2).await;
    assert_eq!(fleet.engine.calls("create"), 6);
    fleet.control(&worker, Control::Settled { claim: unsettled[0].claim.clone() }).await;
    assert_eq!(fleet.finished().await.claim, claim(&next));
    worker.stop().await;
}

#[tokio::test]
async fn p9_steps_that_end_at_once_wait_until_their_values_fit_into_a_heartbeat() {
    // Eleven results of 720,000 bytes fit into 8 MiB.
    const FIT: usize = 11;
    let mut fleet = Fleet::new().await;
    fleet.slots = 13;
    fleet.heartbeat_every = Duration::from_millis(500);
    let (worker, _) = fleet.started().await;
    for n in 0..fleet.slots {
        let script = "await all; echo v=$BIG >> $LONGSHORE_OUTPUT";
        let mut job = with(fleet.job(&format!("s{n}"), script), json!({"values": true}));
        job.spec.env.insert("BIG".to_owned(), "\u{1}".repeat(120_000));
        fleet.start_job(&job).await;
    }
    fleet.engine.raise("all");
    let mut unsettled = Vec::new();
    for _ in 0..FIT {
        unsettled.push(fleet.finished().await);
    }
    // Only the two steps that wait write to their logs, in either order.
    let waiting = [fleet.output().await, fleet.output().await];
    for message in &waiting {
        assert_eq!(message.runs[0].stream, Stream::Stderr);
        assert!(String::from_utf8_lossy(&message.runs[0].bytes).contains("the result waits"), "{message:?}");
    }
    fleet.wait_for_heartbeats(2).await;
    let attempts = fleet.heartbeat().await.attempts;
    assert_eq!(attempts.iter().filter(|record| matches!(record.phase, Phase::Finished(_))).count(), FIT);
    for finished in &unsettled[..2] {
        fleet.control(&worker, Control::Settled { claim: finished.claim.clone() }).await;
        let late = fleet.finished().await;
        assert_eq!(late.result.outputs, finished.result.outputs);
        assert!(waiting.iter().any(|message| message.claim == late.claim));
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_cached_snapshot_does_not_stand_for_outputs() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for step in ["first", "second"] {
        let finished =
            fleet.run_job(&Job { handover: Handover::Cached { id: cache_key() }, ..build(&fleet, step, "true") }).await;
        assert_eq!((finished.result.cached, fleet.handed_out(&finished).len()), (false, 2));
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_clean_up_step_gets_the_files_of_a_failed_step_which_have_no_cache_key() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("configure", "echo why > /log; false");
    let job = Job { handover: Handover::Cached { id: cache_key() }, hands_over_failed: true, ..job };
    let failed = fleet.run_job(&job).await;
    assert_eq!((&failed.result.outcome, failed.result.parked), (&Outcome::Failed { exit: 1 }, false));
    assert_eq!(fleet.snapshots().await, [SnapshotId::ephemeral(&fence(&job, &worker.id))]);
    assert_eq!(fleet.run_and_read(&fleet.child("upload", "cat /log", &failed)).await.1, "why\n");
    worker.stop().await;
}

#[tokio::test]
async fn a_clean_up_step_gets_the_files_of_a_cancelled_command_also_after_a_crash() {
    for crash in [false, true] {
        let mut fleet = Fleet::new().await;
        let (mut worker, _) = fleet.started().await;
        let job = Job { hands_over_failed: true, ..fleet.job("deploy", "echo up > /state; echo begun; await never") };
        fleet.start_job(&job).await;
        fleet.output().await;
        let commit = fleet.engine.hold("commit");
        fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
        commit.reached().await;
        if crash {
            worker.crash().await;
            worker = fleet.started().await.0;
        }
        drop(commit);
        let cancelled = fleet.finished().await;
        assert_eq!(cancelled.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
        assert_eq!(cancelled.result.snapshot, Some(SnapshotId::ephemeral(&fence(&job, &worker.id))));
        let teardown = fleet.run_job(&fleet.child("teardown", "grep up /state", &cancelled)).await;
        assert_eq!(teardown.result.outcome, Outcome::Passed);
        worker.stop().await;
    }
}

#[tokio::test]
async fn no_files_are_kept_of_a_command_that_was_never_started_or_is_handed_back() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let create = fleet.engine.hold("create");
    let job = Job { hands_over_failed: true, ..fleet.job("early", "true") };
    fleet.dispatch(&job).await;
    create.reached().await;
    fleet.control(&worker, Control::Cancel { claim: claim(&job), by: CancelledBy::User, at_once: false }).await;
    fleet.control(&worker, Control::Sync).await;
    while !matches!(fleet.event().await, Event::Records { .. }) {}
    drop(create);
    assert_eq!(fleet.finished().await.result.outcome, Outcome::Cancelled { by: CancelledBy::User });
    fleet.start_job(&Job { hands_over_failed: true, ..fleet.job("late", "await never") }).await;
    worker.stop().await;
    assert_eq!(fleet.engine.calls("commit"), 0);
}

#[tokio::test]
async fn p28_the_two_queues_of_a_pool_take_turns() {
    let mut fleet = Fleet::new().await;
    for n in 0..3 {
        fleet.dispatch(&fleet.job(&format!("plain{n}"), "true")).await;
        fleet.dispatch(&build(&fleet, &format!("extended{n}"), "true")).await;
    }
    let (worker, hello) = fleet.started().await;
    assert!(hello.key.is_some());
    for n in 0..6 {
        assert_eq!(fleet.finished().await.result.outputs.is_some(), n % 2 == 1, "job {n}");
    }
    assert_eq!(fleet.heartbeat().await.key, hello.key);
    worker.stop().await;
}
