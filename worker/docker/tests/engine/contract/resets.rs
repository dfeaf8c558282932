//! Tests that a reset either restores a container's original files, or reports that it cannot.

use std::io::Cursor;
use std::time::Duration;

use bollard::Docker;
use longshore_engine::prelude::*;
use longshore_engine::{ContainerName, Engine, Reset};
use longshore_protocol::job::Network;
use longshore_protocol::reuse::ContainerUse;
use longshore_test_kit::wait::poll;

use crate::contract::bench::{Bench, IMAGE, read, tar_of};
use crate::contract::docker_kit::{behind, supervised, with_viewer};
use crate::contract::snapshots::{SHOW_OWN_PATHS, WRITE_OWN_PATHS};

const PARENT: &str = "mkdir -p /p/sub /p/empty; echo parent > /p/sub/f";

const READY: Reset = Reset::Ready { commits_exactly: true, recreated_directory: false };

/// Runs a test function on the fake and on Docker.
macro_rules! on_both {
    ($($rule:ident),*) => {
        $(mod $rule {
            #[tokio::test]
            #[ignore = "long: stays in the tier of its twin on Docker"]
            async fn on_the_fake() {
                super::$rule(super::Bench::new(crate::contract::fake::kit(false)).await).await;
            }
            #[tokio::test]
            #[ignore = "long: an edge case of a real Engine"]
            async fn on_docker() {
                super::$rule(super::Bench::new(crate::contract::docker_kit::kit(false)).await).await;
            }
        })*
    };
}

on_both!(added_files_are_removed, changes_are_undone_if_the_image_has_the_originals, a_reset_needs_a_baseline);

async fn added_files_are_removed<E: Engine>(bench: Bench<E>) {
    let image = bench.image(&[("/data/of-the-image", "image\n")], &["/volume", "/var/cache"]).await;
    let look = format!("{SHOW_OWN_PATHS} || true; cat /p/sub/f /p/sub/new /in/a /made/here/f 2> /dev/null || true");
    for container in forked(&bench, &image, PARENT).await {
        let before = bench.run_in(&container, &look).await.text();
        assert!(before.ends_with("parent\n"), "{before}");
        for _ in 0..2 {
            assert_eq!(bench.engine.reset(&container).await.unwrap(), READY);
            bench.engine.ping(&container).await.unwrap();
            bench.engine.inject(&container, None, "/in", Cursor::new(tar_of(&[("a", "source\n")]))).await.unwrap();
            let mut command = bench.command(&format!("echo new > f; echo new > /p/sub/new; {WRITE_OWN_PATHS}"));
            command.workdir = Some("/made/here".to_owned());
            assert_eq!(read(bench.engine.start(&container, &command).await.unwrap()).await.code(), 0);
            assert_eq!(bench.engine.reset(&container).await.unwrap(), READY);
            assert_eq!(bench.run_in(&container, &look).await.text(), before);
        }
    }
    bench.clean().await;
}

async fn changes_are_undone_if_the_image_has_the_originals<E: Engine>(bench: Bench<E>) {
    let changes = ["echo PARENT > /p/sub/f", "rm -f /p/sub/f", "rm -rf /p/empty", "rm -rf /p/sub; mkdir -p /p/sub"];
    only_a_container_from_the_snapshot_is_reset(bench, &changes, "cat /p/sub/f; [ -e /p/empty ]").await;
}

async fn a_reset_needs_a_baseline<E: Engine>(bench: Bench<E>) {
    let spec = bench.spec("true");
    bench.run(&spec).await;
    assert!(matches!(bench.engine.reset(&spec.name).await.unwrap(), Reset::Unfit { .. }));
    bench.engine.destroy(&spec.name).await.unwrap();
    assert!(bench.engine.ping(&spec.name).await.is_err());
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_changes_that_keep_size_and_time_are_found() {
    let changes = [
        "touch -r /p/sub/f /time; echo PARENT > /p/sub/f; touch -r /time /p/sub/f",
        "chmod 600 /p/sub/f",
        "ln /p/sub/f /link",
        "mv /p/sub /moved; ln -s /moved /p/sub",
    ];
    let look = "cat /p/sub/f; stat -c '%n %F %a %Y' $(find /p | sort); stat -c %h /p/sub/f; ls /";
    only_a_container_from_the_snapshot_is_reset(supervised().await, &changes, look).await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_directory_gets_its_mode_and_owner_back_in_any_container() {
    const LOOK: &str = "stat -c '%n %y %a %u' / /p/sub /tmp";
    let bench = supervised().await;
    for container in forked(&bench, IMAGE, PARENT).await {
        let before = bench.run_in(&container, &format!("{LOOK}; chmod 700 /p/sub /tmp; chown 7 /")).await;
        assert_eq!((before.code(), bench.engine.reset(&container).await.unwrap()), (0, READY));
        assert_eq!(bench.run_in(&container, LOOK).await.text(), before.text());
    }
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_what_cannot_be_exact_or_is_dearer_than_a_container_is_refused() {
    let bench = supervised().await;
    let parent = "echo x > /one; ln /one /other; truncate -s 33M /large; mkdir /many; cd /many; seq 1000 | xargs touch";
    let snapshot = bench.committed(parent).await;
    for (change, expected) in [
        ("echo y > /one", ContainerUse::HardLink),
        ("rm /large", ContainerUse::TooMuch),
        ("rm -r /many", ContainerUse::TooMuch),
        ("mkdir /more; cd /more; seq 10001 | xargs touch", ContainerUse::TooMuch),
    ] {
        let container = from_snapshot(&bench, snapshot.as_str()).await;
        assert_eq!(bench.run_in(&container, change).await.code(), 0);
        let reset = bench.engine.reset(&container).await.unwrap();
        assert!(matches!(reset, Reset::Unfit { why, .. } if why == expected), "{change}: {reset:?}");
    }
    bench.clean().await;
}

/// Removing the moved directory would empty the cache.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_directory_that_was_moved_with_a_mount_is_not_removed() {
    let bench = supervised().await;
    let mut spec = bench.spec("touch /a/b/kept; mv /a /moved; mkdir -p /a/b");
    spec.shape.tmpfs.insert("/a/b".to_owned(), 1 << 20);
    bench.create(&spec).await;
    assert!(bench.engine.set_baseline(&spec.name).await.unwrap().is_ok());
    assert_eq!(read(bench.start(&spec).await).await.code(), 0);
    let reset = bench.engine.reset(&spec.name).await.unwrap();
    assert!(matches!(reset, Reset::Unfit { why: ContainerUse::NoOriginal, .. }), "{reset:?}");
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_container_is_given_up_when_earlier_rows_make_each_reset_slow() {
    let bench = supervised().await;
    let snapshot = bench.committed("mkdir /many; cd /many; seq 900 | xargs touch").await;
    let container = from_snapshot(&bench, snapshot.as_str()).await;
    assert_eq!(bench.run_in(&container, "rm /many/*").await.code(), 0);
    // Each of these resets compares 900 copied files without finding a change.
    let mut resets = 0;
    let reset = loop {
        match bench.engine.reset(&container).await.unwrap() {
            READY if resets < 1_000 => resets += 1,
            reset => break reset,
        }
    };
    assert!(resets >= 40 && matches!(reset, Reset::Unfit { why: ContainerUse::Worn, .. }), "{resets}: {reset:?}");
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_viewer_starts_when_it_is_wanted_and_again_when_it_has_ended() {
    let mut bench = supervised().await;
    bench.duty.uses_viewer = true;
    bench.duty.exchanges = false; // so the viewer must not be able to write
    let docker = behind().await;
    let viewer = format!("longshore.{}.view", bench.duty.worker);
    let spec = bench.spec("true");
    bench.create(&spec).await;
    assert_eq!(bench.engine.set_baseline(&spec.name).await.unwrap(), Err(ContainerUse::NoLayers));
    assert!(docker.inspect_container(&viewer, None).await.is_err());

    bench.engine.expect_resets();
    assert!(bench.engine.set_baseline(&spec.name).await.unwrap().is_ok());
    let inspected = docker.inspect_container(&viewer, None).await.unwrap();
    let host = inspected.host_config.unwrap();
    assert_eq!((host.network_mode.as_deref(), host.readonly_rootfs), (Some("none"), Some(true)));
    assert_eq!(inspected.mounts.unwrap().iter().map(|mount| mount.rw).collect::<Vec<_>>(), [Some(false); 2]);

    docker.kill_container(&viewer, None).await.unwrap();
    until_removed(&docker, &viewer).await;
    assert!(matches!(bench.engine.reset(&spec.name).await.unwrap(), Reset::Unfit { .. }));
    assert_eq!(bench.engine.reset(&from_snapshot(&bench, IMAGE).await).await.unwrap(), READY);
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_viewer_goes_with_a_worker_that_is_killed() {
    let bench = with_viewer().await;
    let docker = behind().await;
    let viewer = format!("longshore.{}.view", bench.duty.worker);
    let spec = bench.spec("true");
    let has_baseline = bench.before_its_death(async move |engine| {
        engine.expect_resets();
        crate::contract::bench::create(&engine, &spec).await;
        engine.set_baseline(&spec.name).await.unwrap().is_ok()
    });
    assert!(has_baseline.await);
    until_removed(&docker, &viewer).await;
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_port_that_is_still_held_prevents_a_reset() {
    let bench = supervised().await;
    let mut spec = bench.spec("httpd -p 127.0.0.1:8080 -h /etc; wget -q -O /dev/null http://127.0.0.1:8080/passwd");
    spec.network = Network::Bridge;
    bench.create(&spec).await;
    assert!(bench.engine.set_baseline(&spec.name).await.unwrap().is_ok());
    assert_eq!(bench.engine.reset(&spec.name).await.unwrap(), READY);
    assert_eq!(read(bench.start(&spec).await).await.code(), 0);
    let reset = bench.engine.reset(&spec.name).await.unwrap();
    assert!(matches!(reset, Reset::Unfit { why: ContainerUse::PortHeld, .. }), "{reset:?}");
    bench.clean().await;
}

/// The image's lower layer still has the files that the parent hid.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_directories_get_their_times_back_and_hidden_files_stay_hidden() {
    const LOOK: &str = "stat -c '%n %y %a %u' / /tmp $(find /p | sort)";
    let bench = supervised().await;
    let grandparent = bench.committed(PARENT).await;
    for container in forked(&bench, grandparent.as_str(), "rm -r /p/sub; mkdir /p/sub; chown 7 /p/sub").await {
        let script =
            format!("{LOOK}; touch /p/sub/f /new /tmp/gone; rm /tmp/gone; touch -d @1 /p; ln -s /p /p/empty/l");
        let before = bench.run_in(&container, &script).await;
        assert_eq!((before.code(), bench.engine.reset(&container).await.unwrap()), (0, READY));
        assert_eq!(bench.run_in(&container, LOOK).await.text(), before.text());
    }
    bench.clean().await;
}

/// The parent's own container has the only copy of its files.
async fn only_a_container_from_the_snapshot_is_reset<E: Engine>(bench: Bench<E>, changes: &[&str], look: &str) {
    for change in changes {
        let [own, restored] = forked(&bench, IMAGE, PARENT).await;
        assert_eq!(bench.run_in(&own, change).await.code(), 0, "{change}");
        let reset = bench.engine.reset(&own).await.unwrap();
        assert!(matches!(reset, Reset::Unfit { why: ContainerUse::NoOriginal, .. }), "{change}: {reset:?}");
        // From the second round on, the command changes files that the reset has written.
        let mut seen = Vec::new();
        for _ in 0..3 {
            let ran = bench.run_in(&restored, &format!("{look}; {change}")).await;
            assert_eq!(ran.code(), 0, "{change}: {ran:?}");
            let reset = bench.engine.reset(&restored).await.unwrap();
            assert!(matches!(reset, Reset::Ready { commits_exactly: true, .. }), "{change}: {reset:?}");
            seen.push(ran.text());
        }
        assert!(seen[0].starts_with("parent\n") && seen.iter().all(|text| *text == seen[0]), "{change}: {seen:?}");
    }
    bench.clean().await;
}

async fn until_removed(docker: &Docker, container: &str) {
    let is_gone = async || docker.inspect_container(container, None).await.is_err();
    assert!(poll(Duration::from_millis(20), is_gone).await, "{container} stays");
}

/// Creates a container, and records its files as the baseline for resets.
async fn from_snapshot<E: Engine>(bench: &Bench<E>, image: &str) -> ContainerName {
    let spec = bench.spec_on(image, "true");
    bench.create(&spec).await;
    assert!(bench.engine.set_baseline(&spec.name).await.unwrap().is_ok());
    spec.name
}

/// Runs a parent step. Returns the parent's own container and a container made from its snapshot. Each has a baseline
/// to be reset to.
async fn forked<E: Engine>(bench: &Bench<E>, image: &str, script: &str) -> [ContainerName; 2] {
    let parent = bench.spec_on(image, script);
    let snapshot = bench.snapshot();
    assert_eq!(bench.run(&parent).await.code(), 0);
    bench.engine.clean(&parent.name).await.unwrap();
    bench.engine.commit(&parent.name, &snapshot).await.unwrap();
    assert!(bench.engine.set_baseline(&parent.name).await.unwrap().is_ok());
    [parent.name, from_snapshot(bench, snapshot.as_str()).await]
}
