//! Images that the worker builds, and their entrypoints.

use longshore_protocol::features::Build;
use longshore_protocol::job::{Base, Command, Handover, Job};
use longshore_protocol::{BlobHash, Outcome};
use serde_json::json;

use crate::adoption::log_of;
use crate::features::{assert_error, with};
use crate::fleet::Fleet;

/// Uploads a directory with this Dockerfile.
fn upload(fleet: &Fleet, dockerfile: &str) -> Build {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(dockerfile.len() as u64);
    header.set_mode(0o644);
    tar.append_data(&mut header, "Dockerfile", dockerfile.as_bytes()).unwrap();
    let tar = tar.into_inner().unwrap();
    let blob = BlobHash::of(&tar);
    let dir = fleet.blobs().join(&blob.as_str()[..2]);
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join(blob.as_str()), &tar).unwrap();
    serde_json::from_value(json!({"path": "docker", "file": "Dockerfile", "blob": [blob, tar.len()]})).unwrap()
}

fn on(build: &Build, job: Job) -> Job {
    let base = Base::Image { reference: build.reference(&job.tenant), pinned: None };
    with(Job { base, ..job }, json!({"build": build}))
}

#[tokio::test]
async fn an_image_is_built_once_for_steps_and_services_and_the_log_shows_it() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let build = upload(&fleet, "FROM base\nRUN echo built > /file");
    let first = fleet.run_job(&on(&build, fleet.job("a", "cat /file"))).await;
    let (out, notes) = log_of(&mut fleet, &first).await;
    assert!(out == "built\n" && notes.contains("longshore: FROM base\n"), "{out}{notes}");
    let second = fleet.run_job(&on(&build, fleet.job("b", "cat /file"))).await;
    assert_eq!(log_of(&mut fleet, &second).await, (out, String::new()));

    let probe = json!({"command": ["cat", "/file"]});
    let db = json!({"name": "db", "image": "", "build": build, "probe": probe, "ready_timeout_ms": 1000});
    let third = fleet.run_job(&with(fleet.job("c", "true"), json!({"services": [db]}))).await;
    assert_eq!((third.result.outcome, fleet.engine.calls("build_image")), (Outcome::Passed, 1));
    worker.stop().await;
}

#[tokio::test]
async fn a_build_that_fails_or_hangs_is_the_steps_own_error() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    for (step, dockerfile, timeout_ms, reason) in [
        ("fails", "FROM base\nRUN exit 4", 60_000, "the image of `docker` cannot be built: exit 4"),
        ("baseless", "FROM missing", 60_000, "image missing"),
        ("hangs", "FROM base\nRUN await never", 50, "longer than the step's timeout"),
    ] {
        let mut job = on(&upload(&fleet, dockerfile), fleet.job(step, "true"));
        job.spec.timeout_ms = timeout_ms;
        assert_error(&fleet.run_job(&job).await, reason);
    }
    worker.stop().await;
}

#[tokio::test]
async fn the_entrypoint_gets_the_command_or_the_images_own_also_in_a_child() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let passing = |mut job: Job, words: &[&str]| {
        job.spec.command = Command::Argv(words.iter().map(ToString::to_string).collect());
        job.spec.features.entrypoint = true;
        job
    };
    let build = upload(&fleet, "FROM base\nENTRYPOINT [\"echo\", \"to\"]\nCMD [\"all\"]");
    let job = passing(on(&build, Job { handover: Handover::Live, ..fleet.job("a", "") }), &[]);
    let (parent, out) = fleet.run_and_read(&job).await;
    assert_eq!(out, "to all\n");
    assert_eq!(fleet.run_and_read(&passing(fleet.child("b", "", &parent), &["you"])).await.1, "to you\n");

    let bare = upload(&fleet, "FROM base\nCMD []");
    assert_error(&fleet.run_job(&passing(on(&bare, fleet.job("c", "")), &[])).await, "neither an ENTRYPOINT nor a CMD");
    worker.stop().await;
}
