//! Every way in which a step can end.

use std::time::Duration;

use longshore_engine::EngineError;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, Finished};
use longshore_protocol::job::{Base, Command, Handover, Job, Source, StepSpec};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::output::{Offsets, Stream};
use longshore_protocol::{BlobHash, InfraStage, Outcome, SnapshotId};

use crate::fleet::{Fleet, Log, cache_key, claim, fence};

async fn ends(fleet: &mut Fleet, job: &Job) -> (Finished, Log) {
    let finished = fleet.run_job(job).await;
    let log = fleet.log(&claim(job), Offsets::default(), finished.result.output).await;
    (finished, log)
}

fn infra_reason(finished: &Finished, stage: InfraStage) -> &str {
    match &finished.result.outcome {
        Outcome::Infra { stage: found, reason, .. } if *found == stage => reason,
        other => panic!("infra{{{stage}, …}} was expected, not {other}"),
    }
}

fn refused() -> EngineError {
    EngineError::Refused { operation: "commit", status: 500, reason: "a driver's bad day".to_owned() }
}

#[tokio::test]
async fn the_pipelines_environment_overrides_longshores() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let script = "echo $CI $LONGSHORE_RUN $LONGSHORE_STEP $LONGSHORE_ATTEMPT $LONGSHORE_POOL; echo $A";
    let mut job = fleet.job("a", script);
    job.spec.env.insert("CI".to_owned(), "otherwise".to_owned());
    let (finished, log) = ends(&mut fleet, &job).await;
    assert_eq!(finished.result.outcome, Outcome::Passed);
    let expected = format!("otherwise {} a 1 default\nfrom the spec\n", job.run);
    assert_eq!(log.text(Stream::Stdout), expected);
    worker.stop().await;
    assert!(fleet.containers().await.is_empty());
}

#[tokio::test]
async fn a_limit_above_the_hosts_cpus_is_accepted_and_the_log_says_so() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for (cpus, said) in
        [(64.0, ""), (96.0, "longshore: warning: the step needs 96 CPUs, and this host has 64 CPUs: it runs alone\n")]
    {
        let mut job = fleet.job(&cpus.to_string(), "true");
        job.spec.resources.cpus = Some(cpus);
        let (finished, log) = ends(&mut fleet, &job).await;
        assert_eq!((finished.result.outcome, log.text(Stream::Stderr).as_str()), (Outcome::Passed, said));
    }
    worker.stop().await;
}

#[tokio::test]
async fn the_outcome_follows_from_the_kernels_exit_status() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for (script, outcome) in [
        ("true", Outcome::Passed),
        ("exit 1", Outcome::Failed { exit: 1 }),
        ("exit 137", Outcome::Failed { exit: 137 }),
        ("kill -9 $$", Outcome::Signaled { signal: 9 }),
        ("oom", Outcome::OomKilled),
    ] {
        let job = fleet.job(script, script);
        let finished = fleet.run_job(&job).await;
        assert_eq!(finished.result.outcome, outcome, "{script}");
        assert!(finished.result.usage.is_some_and(|usage| usage.max_rss_bytes > 0), "{script}");
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_command_that_cannot_be_started_is_the_users_failure_and_the_log_says_why() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "");
    let spec = StepSpec { command: Command::Argv(vec!["no-such-program".to_owned()]), ..job.spec.clone() };
    let (finished, log) = ends(&mut fleet, &Job { spec, ..job }).await;
    assert_eq!(finished.result.outcome, Outcome::Failed { exit: 127 });
    assert!(log.text(Stream::Stderr).starts_with("longshore: the command cannot be started"), "{log:?}");
    worker.stop().await;
}

#[tokio::test]
async fn a_step_that_takes_too_long_is_ended_and_keeps_its_output() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let mut job = fleet.job("a", "trap 'echo ending' TERM; echo begun; sleep 1000 & wait");
    job.spec.timeout_ms = 2_000;
    job.spec.grace_ms = 60_000;
    let (finished, log) = ends(&mut fleet, &job).await;
    assert_eq!(finished.result.outcome, Outcome::TimedOut);
    assert_eq!(log.text(Stream::Stdout), "begun\nending\n");
    worker.stop().await;
    assert!(fleet.containers().await.is_empty());
}

#[tokio::test]
async fn a_child_gets_its_parents_files() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let parent = Job { handover: Handover::Snapshot, ..fleet.job("parent", "echo from the parent > /f") };
    let finished_parent = fleet.run_job(&parent).await;
    let snapshot = finished_parent.result.snapshot.clone().unwrap();
    assert_eq!(snapshot, SnapshotId::ephemeral(&fence(&parent, &worker.id)));
    let child = fleet.child("child", "cat /f", &finished_parent);
    let (finished, log) = ends(&mut fleet, &child).await;
    assert_eq!(finished.result.snapshot, None);
    assert_eq!(log.text(Stream::Stdout), "from the parent\n");

    let mut unknown = Finished { claim: claim(&fleet.job("unknown", "")), ..finished_parent };
    unknown.result.snapshot = None;
    let lost = fleet.child("lost", "true", &unknown);
    let (finished, _) = ends(&mut fleet, &lost).await;
    assert_eq!(finished.result.outcome, Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost));
    worker.stop().await;
}

#[tokio::test]
async fn a_cached_step_is_not_run() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let id = cache_key();
    let cached = |name: &str| Job { handover: Handover::Cached { id: id.clone() }, ..fleet.job(name, "echo ran") };
    let first = cached("a");
    let second = cached("b");
    let finished = fleet.run_job(&first).await;
    let id = id.on_image(finished.result.image.unwrap());
    assert_eq!(
        (finished.result.cached, finished.result.snapshot.as_ref(), finished.result.output.stdout),
        (false, Some(&id), 4)
    );
    fleet.dispatch(&second).await;
    assert_eq!(fleet.accepted().await, claim(&second));
    let Event::Finished(finished) = fleet.event().await else { panic!("nothing should start") };
    assert_eq!(
        (finished.result.cached, finished.result.snapshot.as_ref(), finished.result.output.stdout),
        (true, Some(&id), 0)
    );
    assert_eq!(finished.result.outcome, Outcome::Passed);
    worker.stop().await;
}

#[tokio::test]
async fn a_cache_key_counts_only_for_the_same_image() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let id = cache_key();
    let cached = |name: &str, image: &str| {
        let base = Base::Image { reference: image.to_owned(), pinned: None };
        Job { handover: Handover::Cached { id: id.clone() }, base, ..fleet.job(name, "echo ran") }
    };
    let jobs = [cached("a", "one"), cached("b", "another"), cached("c", "one")];
    let parent = fleet.run_job(&jobs[0]).await;
    assert!(!parent.result.cached && !fleet.run_job(&jobs[1]).await.result.cached, "of another image");
    fleet.dispatch(&jobs[2]).await;
    assert_eq!(fleet.accepted().await, claim(&jobs[2]));
    let Event::Finished(again) = fleet.event().await else { panic!("nothing should start") };
    assert_eq!((again.result.snapshot, again.result.image), (parent.result.snapshot.clone(), parent.result.image));

    // A child gets the image from its parent. If the parent does not know it, the child's key matches nothing else.
    let handover = Handover::Cached { id: SnapshotId(cache_key().as_str().replace("0a", "0b")) };
    let child = |name: &str, parent: &Finished| Job { handover: handover.clone(), ..fleet.child(name, "true", parent) };
    let mut without_image = parent.clone();
    without_image.result.image = None;
    let jobs = [child("d", &parent), child("e", &without_image)];
    let child = fleet.run_job(&jobs[0]).await;
    assert_eq!(child.result.image, parent.result.image);
    assert_ne!(fleet.run_job(&jobs[1]).await.result.snapshot, child.result.snapshot);
    worker.stop().await;
}

#[tokio::test]
async fn the_files_of_a_failed_step_are_kept_only_on_request() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let plain = Job { handover: Handover::Snapshot, ..fleet.job("plain", "exit 1") };
    assert_eq!(fleet.run_job(&plain).await.result.snapshot, None);
    let always = Job { handover: Handover::Always, ..fleet.job("always", "echo x > /f; exit 1") };
    let finished = fleet.run_job(&always).await;
    assert_eq!(finished.result.outcome, Outcome::Failed { exit: 1 });
    assert_eq!(finished.result.snapshot, Some(SnapshotId::ephemeral(&fence(&always, &worker.id))));
    worker.stop().await;
}

#[tokio::test]
async fn a_failed_commit_is_retried() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    fleet.engine.fail_next("commit", refused());
    let job = Job { handover: Handover::Snapshot, ..fleet.job("a", "true") };
    let finished = fleet.run_job(&job).await;
    assert_eq!(finished.result.outcome, Outcome::Passed);
    assert!(finished.result.snapshot.is_some());
    worker.stop().await;
}

#[tokio::test]
async fn a_full_disk_at_the_commit_is_infra_and_the_container_is_removed() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    fleet.engine.fail_next("commit", EngineError::DiskFull { reason: "no space left on device".to_owned() });
    let job = Job { handover: Handover::Snapshot, ..fleet.job("a", "true") };
    let (finished, log) = ends(&mut fleet, &job).await;
    assert_eq!(infra_reason(&finished, InfraStage::Snapshot), "disk");
    assert_eq!(finished.result.snapshot, None);
    assert!(
        fleet.containers().await.is_empty(),
        "the commit may still be running, so the container is removed before the end is reported"
    );
    assert!(log.text(Stream::Stderr).contains("no space left"), "{log:?}");
    worker.stop().await;
}

#[tokio::test]
async fn a_missing_image_is_infra_and_the_log_says_why() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let base = Base::Image { reference: "registry.test/missing".to_owned(), pinned: None };
    let job = Job { base, ..fleet.job("a", "true") };
    let (finished, log) = ends(&mut fleet, &job).await;
    assert!(infra_reason(&finished, InfraStage::Prepare).contains("registry.test/missing"));
    assert!(log.text(Stream::Stderr).contains("manifest unknown"), "{log:?}");
    worker.stop().await;
}

#[tokio::test]
async fn sources_are_injected_and_checked_against_their_hash() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(5);
    header.set_mode(0o644);
    tar.append_data(&mut header, "f", &b"words"[..]).unwrap();
    let bytes = tar.into_inner().unwrap();
    let blob = BlobHash::of(&bytes);
    let source = Source::whole(blob.clone(), bytes.len() as u64, "/src/deep");
    let path = fleet.blobs().join(&blob.as_str()[..2]);
    std::fs::create_dir_all(&path).unwrap();
    std::fs::write(path.join(blob.as_str()), &bytes).unwrap();

    let mut job = fleet.job("good", "cat /src/deep/f");
    job.spec.sources = vec![source];
    let (finished, log) = ends(&mut fleet, &job).await;
    assert_eq!((finished.result.outcome, log.text(Stream::Stdout).as_str()), (Outcome::Passed, "words"));

    // Replace the blob with a valid tar of the same length that does not match the hash.
    let mut other = bytes;
    *other.last_mut().unwrap() = 1;
    std::fs::write(path.join(blob.as_str()), &other).unwrap();
    let bad = Job { spec: job.spec.clone(), ..fleet.job("bad", "cat /src/deep/f") };
    let finished = fleet.run_job(&bad).await;
    let reason = infra_reason(&finished, InfraStage::Prepare);
    assert!(reason.contains(blob.as_str()) && reason.contains("have the hash"), "{reason}");
    worker.stop().await;
    assert!(fleet.containers().await.is_empty());
}

#[tokio::test]
async fn an_engine_that_dies_is_infra_and_the_next_job_runs() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo begun; sleep 1000");
    fleet.dispatch(&job).await;
    assert_eq!(fleet.output().await.claim, claim(&job));
    // For a while the Engine is unreachable, so it cannot remove the container either.
    let away = || EngineError::Unreachable { address: "fake".to_owned(), reason: "away".to_owned() };
    for operation in ["info", "info", "destroy"] {
        fleet.engine.fail_next(operation, away());
    }
    fleet.engine.crash();
    let finished = fleet.finished().await;
    assert!(infra_reason(&finished, InfraStage::Exec).contains("the Engine died"));
    assert!(fleet.containers().await.is_empty(), "P11: removed before the end was reported");
    assert_eq!(fleet.run_job(&fleet.job("b", "true")).await.result.outcome, Outcome::Passed);
    worker.stop().await;
}

#[tokio::test]
async fn a_worker_without_its_engine_has_no_free_slot() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let away = || EngineError::Unreachable { address: "fake".to_owned(), reason: "away".to_owned() };
    (0..3).for_each(|_| fleet.engine.fail_next("info", away()));
    fleet.heartbeat_where(|hb| hb.slots_free == 0).await;
    fleet.heartbeat_where(|hb| hb.slots_free == 1).await;
    assert_eq!(fleet.run_job(&fleet.job("a", "true")).await.result.outcome, Outcome::Passed);
    worker.stop().await;
}

#[tokio::test]
async fn a_stopping_worker_lets_its_steps_finish_and_claims_no_more() {
    let mut fleet = Fleet::new().await;
    fleet.drain = Duration::from_mins(10);
    fleet.heartbeat_every = Duration::from_mins(10);
    let (mut worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo begun; await go; echo done; exit 3");
    fleet.dispatch(&job).await;
    assert_eq!(fleet.output().await.claim, claim(&job));
    worker.shut_down();
    let other = fleet.job("b", "true");
    fleet.dispatch(&other).await;
    // An extra heartbeat tells the coordinator at once that there is no free slot.
    fleet.heartbeat_where(|hb| hb.slots_free == 0 && hb.attempts.len() == 1).await;
    fleet.engine.raise("go");
    let finished = fleet.finished().await;
    assert_eq!((&finished.claim, finished.result.outcome), (&claim(&job), Outcome::Failed { exit: 3 }));
    worker.ended().await.unwrap();
    assert!(fleet.containers().await.is_empty());
    // The other job is still in the queue, and the first attempt is not settled.
    let (worker, _) = fleet.started().await;
    while fleet.finished().await.claim != claim(&other) {}
    worker.stop().await;
}

#[tokio::test]
async fn running_steps_are_handed_back_after_the_drain_time_or_a_second_signal() {
    for hurries in [false, true] {
        let mut fleet = Fleet::new().await;
        fleet.drain = if hurries { Duration::from_mins(10) } else { Duration::from_millis(200) };
        let (mut worker, _) = fleet.started().await;
        let job = fleet.job("a", "echo begun; sleep 1000");
        fleet.dispatch(&job).await;
        assert_eq!(fleet.output().await.claim, claim(&job));
        worker.shut_down();
        fleet.heartbeat_where(|hb| hb.slots_free == 0 && hb.attempts.len() == 1).await;
        if hurries {
            worker.hurry();
        }
        assert_eq!(fleet.finished().await.result.outcome.cause(), Some(InfraCause::HandedBack));
        worker.ended().await.unwrap();
        assert!(fleet.containers().await.is_empty());
    }
}

#[tokio::test]
async fn a_stopped_worker_ends_its_steps_and_reports_them() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let job = fleet.job("a", "echo begun; sleep 1000");
    fleet.dispatch(&job).await;
    assert_eq!(fleet.output().await.claim, claim(&job));
    let stopped = tokio::time::timeout(Duration::from_secs(20), worker.stop());
    stopped.await.expect("it flushes for at most some seconds");
    let finished = fleet.finished().await;
    assert_eq!(finished.result.outcome, Outcome::infra(InfraStage::Exec, InfraCause::HandedBack));
    assert!(fleet.containers().await.is_empty());
    let (worker, hello) = fleet.started().await;
    assert_eq!(hello.records.len(), 1, "not settled yet");
    fleet.control(&worker, Control::Settled { claim: claim(&job) }).await;
    fleet.wait_until_settled(&worker).await;
    worker.stop().await;
}
