//! Snapshots that keep their container's upper directory. `tests/hosts/test_exchanges.py` has moves and crashes.

use std::io::Cursor;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use longshore_engine::prelude::*;
use longshore_engine::{Committed, ContainerName, EngineError, SnapshotForm, SnapshotWay, WorkerSetup};
use longshore_protocol::SnapshotId;
use longshore_protocol::output::Offsets;
use longshore_test_kit::wait::poll;
use longshore_worker_docker::DockerEngine;

use crate::contract::bench::{self, IMAGE};
use crate::contract::docker_kit::{behind, supervised, with_viewer};

type Bench = bench::Bench<DockerEngine>;

const WRITE: &str = "mkdir -p /a/old /b; seq 20000 > /a/file; echo x > /b/gone; ln /a/file /link; chown 7:8 /link";
const CHANGE: &str = "rm /b/gone; mv /a/file /file; rm -r /a; mkdir /a; echo new > /a/new; chown 5 /; rm /bin/yes";
/// Shows the time of an older file only, because gVisor keeps its own times for the files that it has just written.
const LOOK: &str = "stat -c '%n %a %u' $(find /a /b /file | sort); stat -c %y /link; md5sum /file; [ ! -e /bin/yes ]";

async fn seal(bench: &Bench, container: &ContainerName, id: &SnapshotId, form: SnapshotForm) -> Committed {
    bench.engine.seal(container, id, form, &bench.duty.dir).await.unwrap()
}

/// Runs a script, and returns its snapshot and its output.
async fn sealed(bench: &Bench, image: &str, script: &str, way: SnapshotWay) -> (SnapshotId, String) {
    let spec = bench.spec_on(image, script);
    bench.engine.expect_snapshot(&spec.name);
    bench.create(&spec).await;
    let ran = bench::read(bench.start(&spec).await).await;
    assert_eq!(ran.code(), 0, "{ran:?}");
    let id = bench.snapshot();
    let form = if way == SnapshotWay::Ordinary { SnapshotForm::Ordinary } else { SnapshotForm::Fastest };
    assert_eq!(seal(bench, &spec.name, &id, form).await.way, way, "{:?}", bench.engine.try_exchange().await);
    bench.engine.destroy(&spec.name).await.unwrap();
    (id, ran.text())
}

async fn output_on(bench: &Bench, id: &SnapshotId, script: &str) -> String {
    let ran = bench.run(&bench.spec_on(id.as_str(), script)).await;
    assert_eq!(ran.code(), 0, "{ran:?}");
    ran.text()
}

/// Whether plain Docker finds the snapshot by its name, and can save it.
async fn is_ordinary(id: &SnapshotId) -> bool {
    behind().await.export_image(id.as_str()).try_for_each(async |_| Ok(())).await.is_ok()
}

pub async fn children_get_the_files_before_and_after_they_are_copied(mut bench: Bench) {
    bench.duty.uses_viewer |= WorkerSetup::is_unprivileged();
    let (parent, _) = sealed(&bench, IMAGE, WRITE, SnapshotWay::Exchange).await;
    let (id, left) = sealed(&bench, parent.as_str(), &format!("{CHANGE}; {LOOK}"), SnapshotWay::Exchange).await;
    bench.engine.remove_snapshot(&parent).await.unwrap();
    assert_eq!(output_on(&bench, &id, &format!("{LOOK}; [ $(stat -c %u /) = 0 ]")).await, left);
    assert!(!is_ordinary(&id).await);
    assert_eq!(bench.snapshots().await, std::slice::from_ref(&id));

    let (kept, _) = sealed(&bench, id.as_str(), "true", SnapshotWay::Ordinary).await;
    bench.engine.make_ordinary(&id, &bench.duty.dir).await.unwrap();
    for id in [id, kept] {
        assert!(is_ordinary(&id).await);
        assert_eq!(output_on(&bench, &id, LOOK).await, left);
    }
    bench.clean().await;
}

#[tokio::test]
async fn root_exchanges_layers() {
    children_get_the_files_before_and_after_they_are_copied(own_or_viewer().await).await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn the_viewer_exchanges_layers() {
    children_get_the_files_before_and_after_they_are_copied(with_viewer().await).await;
}

async fn own_or_viewer() -> Bench {
    if WorkerSetup::is_unprivileged() { with_viewer().await } else { supervised().await }
}

#[tokio::test]
async fn holes_take_no_space_and_a_second_seal_changes_nothing() {
    let bench = own_or_viewer().await;
    let spec = bench.spec("truncate -s 1024G /sparse; head -c 100000 /dev/zero > /file");
    assert_eq!(bench.run(&spec).await.code(), 0);
    let id = bench.snapshot();
    for _ in 0..2 {
        assert_eq!(seal(&bench, &spec.name, &id, SnapshotForm::Fastest).await.bytes, Some(100_000));
    }
    assert_eq!(output_on(&bench, &id, "stat -c '%s %b' /sparse").await, "1099511627776 0\n");
    let again = bench.engine.commit(&spec.name, &bench.snapshot()).await;
    assert!(matches!(again, Err(EngineError::Exchanged { .. })), "{again:?}");
    assert!(bench.adopt(&spec.name, Offsets::default()).await.is_err(), "the container has ended");
    bench.clean().await;
}

#[tokio::test]
async fn a_placeholder_never_runs_and_goes_with_its_container() {
    let bench = own_or_viewer().await;
    let spec = bench.spec("true");
    bench.create(&spec).await;
    bench.engine.expect_snapshot(&spec.name);
    let docker = behind().await;
    let id = docker.inspect_container(spec.name.as_str(), None).await.unwrap().id.unwrap();
    let placeholder = format!("longshore-draft:{}.of-{}", bench.duty.worker, &id[..32]);
    assert!(poll(Duration::from_millis(20), || async { docker.inspect_image(&placeholder).await.is_ok() }).await);
    let refused = bench.engine.create(&bench.spec_on(&placeholder, "true")).await;
    assert!(matches!(refused, Err(EngineError::NoImage { .. })), "{refused:?}");
    bench.engine.destroy(&spec.name).await.unwrap();
    assert!(docker.inspect_image(&placeholder).await.is_err());
    bench.clean().await;
}

#[tokio::test]
async fn reserved_names_are_refused_and_leave_the_container_usable() {
    let bench = own_or_viewer().await;
    let spec = bench.spec("touch /.wh.x");
    bench.run(&spec).await;
    let refused = bench.engine.seal(&spec.name, &bench.snapshot(), SnapshotForm::Fastest, &bench.duty.dir).await;
    assert!(matches!(refused, Err(EngineError::ReservedNames { .. })), "{refused:?}");
    bench.engine.inject(&spec.name, None, "/", Cursor::new(bench::tar_of(&[("more", "")]))).await.unwrap();
    assert_eq!(bench.run_in(&spec.name, "rm /.wh.x /more").await.code(), 0);
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_worker_that_only_commits_makes_ordinary_images_of_exchanged_ones() {
    let exchanging = own_or_viewer().await;
    let (parent, _) = sealed(&exchanging, IMAGE, WRITE, SnapshotWay::Exchange).await;
    let mut committing = supervised().await;
    committing.duty.exchanges = false;
    let (id, _) = sealed(&committing, parent.as_str(), CHANGE, SnapshotWay::CommitConfigured).await;
    assert!(!is_ordinary(&id).await);
    committing.engine.make_ordinary(&id, &committing.duty.dir).await.unwrap();
    assert!(is_ordinary(&id).await);
    assert_eq!(output_on(&committing, &id, "find /a /b; wc -l < /link").await, "/a\n/a/new\n/b\n20000\n");
    committing.clean().await;
    exchanging.clean().await;
}
