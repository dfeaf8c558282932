//! Tests that a container which is reset between steps cannot be told from a new one. Plain Docker is the oracle.

use std::io::Cursor;
use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::{RemoveVolumeOptions, RestartContainerOptions};
use longshore_engine::prelude::*;
use longshore_engine::{ContainerSpec, Engine, Reset, SnapshotForm};
use longshore_protocol::job::Network;
use longshore_protocol::output::Offsets;
use longshore_protocol::reuse::ContainerUse;
use longshore_test_kit::wait::poll;
use longshore_worker_docker::DockerEngine;

use crate::contract::bench::{Bench, IMAGE, create, read, tar_of};
use crate::contract::docker_kit::{STORE, behind, by_mounter, holder_of, supervised};
use crate::contract::host_caches::cached;
use crate::contract::secrets::secrets;
use crate::contract::snapshots::{SHOW_OWN_PATHS, WRITE_OWN_PATHS};

const PARENT: &str = "mkdir -p /p/sub /p/empty; echo parent > /p/sub/f; ln /p/sub/f /p/link; touch /p/alone";

/// Runs a test function on the fake and on Docker.
macro_rules! on_both {
    ($($rule:ident),*) => {
        $(mod $rule {
            #[tokio::test]
            async fn on_the_fake() {
                super::$rule(super::Bench::new(crate::contract::fake::kit(false)).await).await;
            }
            #[tokio::test]
            async fn on_docker() {
                super::$rule(super::Bench::new(crate::contract::docker_kit::kit(false)).await).await;
            }
        })*
    };
}

on_both!(
    a_reset_undoes_everything,
    a_sealed_container_goes_on_with_any_files_on_its_image,
    a_new_container_on_a_snapshots_base_gets_its_files
);

async fn a_reset_undoes_everything<E: Engine>(bench: Bench<E>) {
    let image = bench.image(&[("/data/of-the-image", "image\n")], &["/volume", "/var/cache"]).await;
    let look = format!("{SHOW_OWN_PATHS} || true; cat /data/of-the-image /new /in/a /made/here/f 2> /dev/null || true");
    let container = bench.resettable(bench.spec_on(&image, "true")).await;
    let before = bench.run_in(&container, &look).await.text();
    assert!(before.ends_with("image\n"), "{before}");
    for change in ["echo changed > /data/of-the-image", "rm -rf /data"] {
        assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
        bench.engine.ping(&container).await.unwrap();
        bench.engine.inject(&container, None, "/in", Cursor::new(tar_of(&[("a", "source\n")]))).await.unwrap();
        let mut command = bench.command(&format!("echo new > f; echo new > /new; {WRITE_OWN_PATHS}; {change}"));
        command.workdir = Some("/made/here".to_owned());
        assert_eq!(read(bench.engine.start(&container, &command).await.unwrap()).await.code(), 0);
        assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
        assert_eq!(bench.run_in(&container, &look).await.text(), before);
    }
    bench.clean().await;
}

async fn a_sealed_container_goes_on_with_any_files_on_its_image<E: Engine>(bench: Bench<E>) {
    let plain = bench.spec("true");
    assert!(bench.create(&plain).await.resettable.is_err());
    assert!(matches!(bench.engine.reset(&plain.name).await.unwrap(), Reset::Unfit { .. }));
    let container = bench.resettable(bench.spec("true")).await;
    let (engine, other) = (&bench.engine, bench.image(&[("/other", "")], &["/volume"]).await);
    let [first, second] = [bench.snapshot(), bench.snapshot()];
    for (script, snapshot) in [("echo one > /f", &first), ("echo two >> /f", &second)] {
        assert_eq!(bench.run_in(&container, script).await.code(), 0);
        engine.seal(&container, snapshot, SnapshotForm::Fastest, &bench.duty.dir).await.unwrap();
        assert_eq!(engine.reset(&container).await.unwrap(), Reset::Ready);
        assert!(engine.start(&container, &bench.command("true")).await.is_err(), "it has nobody's files");
        assert!(!engine.switch(&container, &other, SnapshotForm::Fastest, None).await.unwrap());
        assert!(engine.switch(&container, snapshot.as_str(), SnapshotForm::Fastest, None).await.unwrap());
    }
    for (image, text) in [(second.as_str(), "one\ntwo\n"), (first.as_str(), "one\n"), (IMAGE, "")] {
        assert_eq!(engine.reset(&container).await.unwrap(), Reset::Ready);
        assert!(engine.switch(&container, image, SnapshotForm::Fastest, None).await.unwrap());
        assert_eq!(bench.run_in(&container, "cat /f 2> /dev/null; echo more >> /f").await.text(), text);
    }
    bench.engine.destroy(&container).await.unwrap();
    assert!(bench.engine.ping(&container).await.is_err());
    bench.clean().await;
}

async fn a_new_container_on_a_snapshots_base_gets_its_files<E: Engine>(bench: Bench<E>) {
    let (engine, snapshot) = (&bench.engine, bench.snapshot());
    let parent = bench.resettable(bench.spec("true")).await;
    assert_eq!(bench.run_in(&parent, "echo one > /f").await.code(), 0);
    engine.seal(&parent, &snapshot, SnapshotForm::Fastest, &bench.duty.dir).await.unwrap();
    let base = engine.base_for_switch(snapshot.as_str()).await.unwrap().unwrap();
    let unused = bench.resettable(bench.spec_on(&base, "true")).await;
    assert!(engine.switch(&unused, snapshot.as_str(), SnapshotForm::Fastest, None).await.unwrap());
    assert_eq!(bench.run_in(&unused, "cat /f").await.text(), "one\n");
    assert_eq!(engine.base_for_switch(bench.snapshot().as_str()).await.unwrap(), None);
    bench.clean().await;
}

/// Prints how a command is confined and what its file system does. The last four lines change files.
const CONFINEMENT: &str = r#"
    grep -E '^(Cap|Seccomp|NoNewPrivs)' /proc/self/status; cat /proc/self/attr/current 2> /dev/null || true
    cat /proc/self/limits; sed -E 's/[0-9a-f]{64}/ID/' /proc/self/cgroup
    awk '{ sub(/.* - /, $5 " " $6 " "); print $1, $2, $3 }' /proc/self/mountinfo | sort
    stat -c '%n %i %h %a %u %y' /p /p/sub/f /bin/sh; stat -c '%a %u %g' /
    echo more | tee -a /p/sub/f /p/alone; stat -c %h /p/sub/f /p/link; stat -c %i /p/alone; cat /p/link
    touch /new; stat -c %d / /new /p/link /bin/sh | uniq | wc -l
    before=$(stat -c %i /p/empty); mv /p/empty /p/moved; [ "$before" = "$(stat -c %i /p/moved)" ] || echo copied
    mv /a /moved; ls /moved"#;

#[tokio::test]
async fn on_docker_a_command_is_confined_and_sees_its_files_as_in_a_new_container() {
    let bench = supervised().await;
    let snapshot = bench.committed(PARENT).await;
    let spec = || {
        let mut spec = ContainerSpec { image: snapshot.to_string(), ..cached(&bench, "/cache", false, CONFINEMENT) };
        spec.shape.tmpfs.insert("/a/b".to_owned(), 1 << 20);
        spec
    };
    let of_new = bench.run(&spec()).await;
    assert_eq!(of_new.code(), 0, "{of_new:?}");
    assert!(of_new.text().contains("/proc/sys ro"), "{of_new:?}");
    // Only rows cannot rename `/a`, as under plain Docker.
    let mut of_rows = spec();
    of_rows.command.provided.row = Some("{}".to_owned());
    let container = bench.resettable(of_rows).await;
    for _ in 0..3 {
        assert_eq!(bench.run_in(&container, CONFINEMENT).await.text(), of_new.text());
        assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
    }
    bench.clean().await;
}

#[tokio::test]
async fn on_docker_a_step_leaves_every_trace_and_the_next_finds_none() {
    // `syslogd -C` makes shared memory, a semaphore and a socket.
    const LEAVE: &str = "export LEFT=1; setsid sleep 1000 & nc -l -p 8080 & syslogd -C16
        echo 192.0.2.1 left >> /etc/hosts; echo search left >> /etc/resolv.conf; touch /dev/shm/left /dev/mqueue/left
        cp /run/secrets/key /dev/shm/key; head -c 100000000 /dev/zero | tail | wc -c
        until [ -S /dev/log ] && netstat -ltn | grep -q 8080 && [ $(wc -l < /proc/sysvipc/sem) = 2 ]; do :; done";
    const LOOK: &str = r"
        grep -lx 'sleep\|nc\|syslogd' /proc/[0-9]*/comm || true; cat /proc/sysvipc/*; netstat -ltn; env | sort
        ls -A /dev /dev/shm /dev/mqueue; ls -A /run/secrets 2> /dev/null || true; cat /etc/hosts /etc/resolv.conf
        grep -E '^(Cap|Seccomp|NoNewPrivs)' /proc/self/status; cat /proc/self/cgroup
        cut -d' ' -f5,6 /proc/self/mountinfo | sort";
    let bench = supervised().await;
    let container = bench.resettable(bench.spec("true")).await;
    let before = bench.run_in(&container, LOOK).await.text();
    for is_sealed in [false, true] {
        assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
        let mut command = bench.command(LEAVE);
        command.provided.secrets = secrets();
        command.env.push(("GIVEN".to_owned(), "1".to_owned()));
        let left = read(bench.engine.start(&container, &command).await.unwrap()).await;
        assert_eq!(left.code(), 0, "{left:?}");
        let snapshot = bench.snapshot();
        if is_sealed {
            bench.engine.seal(&container, &snapshot, SnapshotForm::Fastest, &bench.duty.dir).await.unwrap();
        }
        assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
        if is_sealed {
            assert!(bench.engine.switch(&container, snapshot.as_str(), SnapshotForm::Fastest, None).await.unwrap());
        }
        let found = bench.run_in(&container, LOOK).await;
        assert_eq!(found.text(), before);
        let [first, second] = [left, found].map(|ran| ran.exit.unwrap().usage.unwrap());
        assert!(first.max_rss_bytes > 100_000_000, "{first:?}");
        assert!(second.peak_memory_bytes.unwrap_or(0).max(second.max_rss_bytes) < 50_000_000, "{second:?}");
        // The directory that was made for the secret is one of the step's files, so only its snapshot has it.
        assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
        assert_eq!(bench.run_in(&container, "test -d /run/secrets").await.code() == 0, is_sealed);
    }
    bench.clean().await;
}

#[tokio::test]
async fn on_docker_no_step_finds_the_oom_kills_or_failed_forks_of_another_in_its_cgroup() {
    let bench = supervised().await;
    for script in ["tail /dev/zero || true", "(for _ in $(seq 99); do sleep 1000 & done) || true"] {
        let mut spec = bench.spec("true");
        (spec.resources.memory_bytes, spec.resources.pids) = (Some(32 << 20), Some(32));
        let container = bench.resettable(spec).await;
        assert_eq!(bench.run_in(&container, script).await.code(), 0);
        let reset = bench.engine.reset(&container).await.unwrap();
        assert!(matches!(&reset, Reset::Unfit { because, .. } if because.contains("cgroup")), "{script}: {reset:?}");
    }
    bench.clean().await;
}

#[tokio::test]
async fn on_docker_a_commit_has_the_files_that_a_step_has_failed_with() {
    const CHANGE: &str = "rm /p/link; rm -r /p/sub; mkdir /p/sub; echo new > /p/sub/new; chown 7 /p/empty";
    const LOOK: &str = "stat -c '%n %F %u' $(find /p | sort); cat /p/sub/new";
    let bench = supervised().await;
    let container = bench.resettable(bench.spec_on(bench.committed(PARENT).await.as_str(), "true")).await;
    assert_eq!(bench.run_in(&container, "touch /p/of-a-sibling").await.code(), 0);
    assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
    let left = bench.run_in(&container, &format!("{CHANGE}; {LOOK}")).await.text();
    bench.engine.retire(&container).await.unwrap();
    let copy = bench.snapshot();
    bench.engine.commit(&container, &copy).await.unwrap();
    assert!(left.ends_with("new\n"), "{left}");
    assert_eq!(bench.run(&bench.spec_on(copy.as_str(), LOOK)).await.text(), left);
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_reset_deletes_any_files_and_follows_no_link() {
    let bench = supervised().await;
    let container = bench.resettable(bench.spec("true")).await;
    let neighbour = bench.resettable(bench.spec("true")).await;
    assert_eq!(bench.run_in(&neighbour, "echo kept > /f").await.code(), 0);
    for script in [
        "mkdir /many; cd /many; seq 20000 | xargs touch; chmod 0 . /",
        "ln -s /store /up; ln -s ../../.. /out",
        // Far deeper than a path can be long.
        "deep=$(seq 1000 | sed 's,.*,d/,' | tr -d '\n'); mkdir /top
         for n in $(seq 20); do mkdir -p /next/$deep; mv /top /next/$deep; mv /next /top; done",
    ] {
        assert_eq!(bench.run_in(&container, script).await.code(), 0, "{script}");
        assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready, "{script}");
    }
    bench.engine.clean(&neighbour).await.unwrap();
    assert_eq!(bench.run_in(&neighbour, "cat /f").await.text(), "kept\n");
    let holder = holder_of(&container).await;
    bench.engine.destroy(&container).await.unwrap();
    assert!(!holder.exists());
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_the_mounter_is_confined_and_starts_again_when_it_has_ended() {
    let bench = supervised().await;
    let docker = behind().await;
    let container = bench.resettable(bench.spec("true")).await;
    let inspected = docker.inspect_container(&mounter(&bench), None).await.unwrap();
    let host = inspected.host_config.unwrap();
    assert_eq!((host.network_mode.as_deref(), host.readonly_rootfs), (Some("none"), Some(true)));
    let writable = inspected.mounts.unwrap().into_iter().filter(|mount| mount.rw == Some(true));
    assert_eq!(writable.map(|mount| mount.name).collect::<Vec<_>>(), [Some(STORE.to_owned())]);
    let status = std::fs::read_to_string(format!("/proc/{}/status", inspected.state.unwrap().pid.unwrap())).unwrap();
    assert!(status.contains("Seccomp:\t2"), "{status}");

    docker.kill_container(&mounter(&bench), None).await.unwrap();
    until_removed(&docker, &mounter(&bench)).await;
    assert_eq!(bench.run_in(&container, "echo works > /f; cat /f").await.text(), "works\n");
    assert!(matches!(bench.engine.reset(&container).await.unwrap(), Reset::Unfit { .. }));
    let next = bench.resettable(bench.spec("true")).await;
    assert_eq!(bench.engine.reset(&next).await.unwrap(), Reset::Ready);
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_step_keeps_its_files_when_its_worker_is_killed_and_volumes_are_pruned() {
    let bench = supervised().await;
    let docker = behind().await;
    let spec = ContainerSpec { wants_root: true, ..bench.spec("true") };
    let container = spec.name.clone();
    bench
        .before_its_death(async move |engine| {
            create(&engine, &spec).await.resettable.unwrap();
            engine.inject(&spec.name, None, "/", Cursor::new(tar_of(&[("f", "kept\n")]))).await.unwrap();
        })
        .await;
    until_removed(&docker, &mounter(&bench)).await;
    assert!(docker.remove_volume(STORE, None::<RemoveVolumeOptions>).await.is_err());

    bench.adopt(&container, Offsets::default()).await.unwrap();
    bench.engine.snapshots().await.unwrap();
    assert_eq!(bench.run_in(&container, "cat /f").await.text(), "kept\n");
    let (copy, holder) = (bench.snapshot(), holder_of(&container).await);
    bench.engine.commit(&container, &copy).await.unwrap();
    bench.engine.destroy(&container).await.unwrap();
    assert!(!holder.exists());
    assert_eq!(bench.run(&bench.spec_on(copy.as_str(), "cat /f")).await.text(), "kept\n");
    bench.clean().await;
}

/// The Engine mounts the volume again, with the files of all of the worker's steps.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_no_command_starts_in_a_container_that_somebody_has_restarted() {
    let bench = supervised().await;
    let spec = ContainerSpec { wants_root: true, ..bench.spec("true") };
    let container = spec.name.clone();
    bench.before_its_death(async move |engine| create(&engine, &spec).await.resettable.unwrap()).await;
    let at_once = RestartContainerOptions { t: Some(0), ..Default::default() };
    behind().await.restart_container(container.as_str(), Some(at_once)).await.unwrap();
    bench.adopt(&container, Offsets::default()).await.unwrap();
    let refused = bench.engine.start(&container, &bench.command("true")).await.unwrap_err();
    assert!(refused.to_string().contains("has not got its root"), "{refused}");
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_step_gets_an_ordinary_container_if_the_mounter_does_not_start() {
    let bench = supervised().await;
    bench.begun().await.exec_mode().await.unwrap();
    std::fs::write(bench.duty.dir.join("c/mount"), "in the way of the mounter's directory").unwrap();
    for _ in 0..2 {
        let spec = ContainerSpec { wants_root: true, ..bench.spec_on(IMAGE, "echo works") };
        assert_eq!(bench.create(&spec).await.resettable, Err(ContainerUse::NoLayers));
        assert_eq!(read(bench.start(&spec).await).await.text(), "works\n");
    }
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_store_with_layers_does_not_look_empty_while_the_mounter_does_not_start() {
    let (maker, bench) = (supervised().await, by_mounter().await);
    let (container, snapshot) = (maker.resettable(maker.spec("true")).await, maker.snapshot());
    maker.engine.seal(&container, &snapshot, SnapshotForm::Fastest, &maker.duty.dir).await.unwrap();
    bench.begun().await.exec_mode().await.unwrap();
    let obstacle = bench.duty.dir.join("c/mount");
    std::fs::write(&obstacle, "in the way of the mounter's directory").unwrap();
    bench.engine.snapshot_exists(&snapshot).await.unwrap_err();
    std::fs::remove_file(obstacle).unwrap();
    assert!(bench.engine.snapshot_exists(&snapshot).await.unwrap());
    bench.clean().await;
    maker.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn on_docker_a_port_that_is_still_held_prevents_a_reset() {
    let bench = supervised().await;
    let container = bench.resettable(ContainerSpec { network: Network::Bridge, ..bench.spec("true") }).await;
    assert_eq!(bench.engine.reset(&container).await.unwrap(), Reset::Ready);
    let script = "httpd -p 127.0.0.1:8080 -h /etc; wget -q -O /dev/null http://127.0.0.1:8080/passwd";
    assert_eq!(bench.run_in(&container, script).await.code(), 0);
    let reset = bench.engine.reset(&container).await.unwrap();
    assert!(matches!(reset, Reset::Unfit { why: ContainerUse::PortHeld, .. }), "{reset:?}");
    bench.clean().await;
}

fn mounter(bench: &Bench<DockerEngine>) -> String {
    format!("longshore.{}.mount", bench.duty.worker)
}

async fn until_removed(docker: &Docker, container: &str) {
    let is_gone = async || docker.inspect_container(container, None).await.is_err();
    assert!(poll(Duration::from_millis(20), is_gone).await, "{container} stays");
}
