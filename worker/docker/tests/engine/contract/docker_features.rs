//! Tests the behaviour of outputs, secrets, caches, container settings, services and builds that only a real kernel and
//! Docker Engine can show.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::time::Duration;

use bollard::query_parameters::{RemoveContainerOptionsBuilder, RemoveImageOptions};
use longshore_engine::prelude::*;
use longshore_engine::{Cleaned, ContainerSpec, EngineError, HostCache, Probed};
use longshore_protocol::features::{Build, Probe};
use longshore_protocol::job::Network;
use longshore_protocol::output::Offsets;
use longshore_test_kit::services;
use longshore_test_kit::wait::poll;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::contract::bench::{IMAGE, PATIENCE, create, read, read_until, tar_of};
use crate::contract::docker::pushed;
use crate::contract::docker_kit::{behind, in_both_ways, supervised};
use crate::contract::host_caches::{self, cached};
use crate::contract::outputs::extract;
use crate::contract::secrets::{VALUE, secrets};
use crate::contract::services::{service, until_ready, with_db};

#[tokio::test]
async fn links_among_outputs_stay_links_and_hard_links_become_files() {
    for bench in in_both_ways().await {
        let spec = bench.spec(
            "mkdir -p /w/real; cd /w; echo 1 > real/a.d; ln real/a.d real/b; ln -s /etc real/link; mkfifo real/pipe; \
             ln -s real out; ln -s nowhere dangling",
        );
        assert_eq!(bench.run(&spec).await.code(), 0);
        let entries = extract(&bench.engine, &spec.name, &["out", "real/[b]", "dangling"]).await.1;
        assert_eq!(entries, ["out/", "out/a.d=1", "out/b=1", "out/link->/etc", "real/b=1"]);
        assert_eq!(extract(&bench.engine, &spec.name, &["/[w]/real/b"]).await.1, ["w/real/b=1"]);
        bench.clean().await;
    }
}

#[tokio::test]
async fn a_container_has_its_shape() {
    for bench in in_both_ways().await {
        let mut spec = bench.spec(
            "ulimit -n; for d in /dev/shm /fast; do echo $(($(stat -f -c '%b*%S' $d))); done; \
             echo 'echo runs' > /fast/s; chmod +x /fast/s; /fast/s",
        );
        spec.shape.shm_bytes = Some(8 << 20);
        spec.shape.tmpfs = [("/fast".to_owned(), 1 << 20)].into();
        spec.shape.ulimits = [("nofile".to_owned(), 777)].into();
        assert_eq!(bench.run(&spec).await.text(), "777\n8388608\n1048576\nruns\n");

        // Ask for a limit on open files that no kernel allows.
        let mut spec = bench.spec("true");
        spec.shape.ulimits = [("nofile".to_owned(), 1 << 40)].into();
        let started = async {
            bench.engine.create(&spec).await?;
            bench.engine.start(&spec.name, &spec.command).await
        };
        let refused = started.await;
        assert!(matches!(refused, Err(EngineError::CannotStart { .. })), "{refused:?}");
        bench.clean().await;
    }
}

#[tokio::test]
async fn a_user_owns_its_cache_and_the_directories_that_were_made_for_it() {
    for bench in in_both_ways().await {
        let mut spec =
            cached(&bench, "/etc/made/for/it", false, "stat -c %u /etc /etc/made /etc/made/for /etc/made/for/it");
        spec.command.user = Some("1234".to_owned());
        assert_eq!(bench.run(&spec).await.text(), "0\n1234\n1234\n1234\n");
        host_caches::clean(bench).await;
    }
}

#[tokio::test]
async fn a_cache_at_a_volume_of_the_image_is_not_emptied() {
    let bench = supervised().await;
    let image = bench.image(&[], &["/data"]).await;
    let spec = ContainerSpec { image, ..cached(&bench, "/data/", false, "echo kept > /data/a") };
    let name = spec.name.clone();
    let life = bench.before_its_death(async move |engine| {
        create(&engine, &spec).await;
        read(engine.start(&spec.name, &spec.command).await.unwrap()).await;
        engine.clean(&spec.name).await.unwrap()
    });
    assert_eq!(life.await, Cleaned::Ready);
    bench.adopt(&name, Offsets::default()).await.unwrap();
    assert_eq!(bench.engine.clean(&name).await.unwrap(), Cleaned::Ready);
    assert_eq!(bench.run_in(&name, "cat /data/a").await.text(), "kept\n");
    host_caches::clean(bench).await;
}

#[tokio::test]
async fn the_engine_knows_no_secret_and_its_user_can_read_it() {
    let bench = supervised().await;
    let mut spec = bench
        .spec("echo -n $TOKEN | base64; stat -L -c '%u %a' /run/secrets/key; wc -l < /run/secrets/key; sleep 1000");
    spec.command.provided.secrets = secrets();
    spec.command.user = Some("1234".to_owned());
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "***\n1234 400\n2\n").await;

    let inspected = behind().await.inspect_container(spec.name.as_str(), None).await.unwrap();
    assert!(!format!("{inspected:?}").contains(VALUE));
    // Find the container's own layer in `mountinfo`, because the containerd store does not report it.
    let mounts = std::fs::read_to_string(format!("/proc/{}/mountinfo", inspected.state.unwrap().pid.unwrap())).unwrap();
    let layer = mounts.split([',', '\n']).find_map(|option| option.strip_prefix("upperdir=")).unwrap();
    let search = std::process::Command::new("grep").args(["-r", VALUE, layer]).arg(&bench.duty.dir).status().unwrap();
    assert_eq!(search.code(), Some(1), "found on a disk");
    bench.clean().await;
}

#[tokio::test]
async fn a_step_reaches_its_service_by_name() {
    let bench = supervised().await;
    for network in [Network::None, Network::Bridge] {
        let spec = ContainerSpec { network, ..with_db(bench.spec("wget -q -O - http://db:8080/page")) };
        bench.create(&spec).await;
        let server = service("mkdir /www; echo $WORD > /www/page; httpd -f -p 8080 -h /www");
        bench.engine.start_service(&spec.name, &server).await.unwrap();
        let http = |path: &str| Probe::Http { port: 8080, path: path.to_owned() };
        until_ready(&bench.engine, &spec.name, &Probe::Port(8080)).await;
        until_ready(&bench.engine, &spec.name, &http("/page")).await;
        let missing = bench.engine.probe_service(&spec.name, "db", &http("/none")).await.unwrap();
        assert_eq!(missing, Probed::NotReady("status 404".to_owned()));
        assert_eq!(read(bench.start(&spec).await).await.text(), "up\n");
    }
    bench.clean().await;
}

#[tokio::test]
async fn a_service_is_found_when_its_steps_container_is_gone() {
    let bench = supervised().await;
    let spec = with_db(bench.spec("true"));
    bench.create(&spec).await;
    bench.engine.start_service(&spec.name, &service("sleep 1000")).await.unwrap();
    let force = RemoveContainerOptionsBuilder::new().force(true).build();
    behind().await.remove_container(spec.name.as_str(), Some(force)).await.unwrap();
    assert_eq!(bench.containers().await, [spec.name]);
    bench.clean().await;
}

/// Docker keeps the directories apart, and on Podman the builds are refused.
#[tokio::test]
#[ignore = "long: builds five images"]
async fn builds_of_two_scopes_share_no_cache_directory() {
    let bench = supervised().await;
    let tenant = bench.duty.worker.as_str();
    let run = format!("RUN --mount=type=cache,id={tenant},target=/c mkdir /c/first\n");
    let with_trigger = host_caches::description();
    host_caches::build(&bench, &with_trigger, &format!("FROM {IMAGE}\nonbuild {run}")).await.0.unwrap();
    let direct = format!("FROM {IMAGE}\n{run}");
    let inherited = format!("FROM {}\n", with_trigger.reference(tenant));
    let is_podman = bench.is_podman().await;
    for (scope, dockerfile) in [&direct, &direct, &inherited, &inherited].into_iter().enumerate() {
        let args = [("BUILDKIT_CACHE_MOUNT_NS".to_owned(), scope.to_string())].into();
        let scoped = Build { args, no_cache: true, ..host_caches::description() };
        match host_caches::build(&bench, &scoped, dockerfile).await.0 {
            Err(error) if is_podman => assert!(error.to_string().contains("Podman would share"), "{error}"),
            built => assert!(built.is_ok() && !is_podman, "{built:?}"),
        }
        bench.engine.remove_host_cache(&HostCache::Image(scoped.reference(tenant))).await.unwrap();
    }
    bench.engine.remove_host_cache(&HostCache::Image(with_trigger.reference(tenant))).await.unwrap();
    bench.clean().await;
}

#[tokio::test]
async fn a_build_ends_at_its_target_and_needs_no_image_of_a_later_stage() {
    let bench = supervised().await;
    let registry = tokio::task::spawn_blocking(|| services::env("LONGSHORE_TEST_REGISTRY")).await.unwrap();
    // Use `--chmod` to prove that BuildKit runs the build, because no other builder supports it.
    let dockerfile = format!("FROM {IMAGE} AS first\nCOPY --chmod=700 copied /first\nFROM {registry}/missing:1\n");
    let (failed, progress) = host_caches::build(&bench, &host_caches::description(), &dockerfile).await;
    assert!(matches!(&failed, Err(EngineError::BuildFailed { reason }) if reason.contains("missing:1")), "{failed:?}");
    assert!(progress.contains("missing:1"), "{progress}");

    let first = Build { target: Some("first".to_owned()), ..host_caches::description() };
    let image = host_caches::build(&bench, &first, &dockerfile).await.0.unwrap();
    assert_eq!(bench.run(&bench.spec_on(&image.id.0, "stat -c %a /first")).await.text(), "700\n");
    let engine = bench.engine.clone();
    let built = HostCache::Image(first.reference(bench.duty.worker.as_str()));
    bench.clean().await;
    assert!(engine.remove_host_cache(&built).await.unwrap());
}

#[tokio::test]
async fn a_build_pulls_the_image_that_it_begins_with() {
    let bench = supervised().await;
    let base = pushed().await;
    assert!(behind().await.inspect_image(&base, crate::NO_OPTIONS).await.is_err());
    let dockerfile = format!("FROM {base}\nRUN echo {} > /built\n", bench.duty.worker);
    let image = host_caches::build(&bench, &host_caches::description(), &dockerfile).await.0.unwrap();
    assert_eq!(bench.run(&bench.spec_on(&image.id.0, "cat /built")).await.text().trim(), bench.duty.worker.as_str());
    // Removing the base image by name proves that the worker pulled it. BuildKit's own pull would have left no name.
    behind().await.remove_image(&base, None::<RemoveImageOptions>, None).await.unwrap();
    let engine = bench.engine.clone();
    let built = HostCache::Image(host_caches::description().reference(bench.duty.worker.as_str()));
    bench.clean().await;
    assert!(engine.remove_host_cache(&built).await.unwrap());
}

/// A cancelled step drops its build.
#[tokio::test]
async fn a_build_that_is_dropped_leaves_no_process() {
    let bench = supervised().await;
    let tenant = bench.duty.worker.as_str();
    let description = host_caches::description();
    let dockerfile = format!("FROM {IMAGE}\nRUN echo $((6 * 7)) is up; sleep 600; echo {tenant}\n");
    let context = Cursor::new(tar_of(&[("d/", ""), ("d/File", &dockerfile)]));
    let (progress, mut lines) = mpsc::channel::<String>(1);
    let is_running = || some_process_has(&format!("sleep 600; echo {tenant}"));
    let begun = async {
        while !lines.recv().await.unwrap().contains("42 is up") {}
        assert!(is_running(), "this test must see the Engine's processes");
    };
    let reference = description.reference(tenant);
    let parents = BTreeMap::new();
    tokio::select! {
        ended = bench.begun().await.build_image(&reference, &description, &parents, context, progress) => panic!("{ended:?}"),
        begun = timeout(4 * PATIENCE, begun) => begun.expect("the build's command starts"),
    }
    // Poll, because the Engine sends no event when a build's process ends.
    let ended = poll(Duration::from_millis(50), || async { !is_running() }).await;
    assert!(ended, "the Engine does not end the build's command");
    bench.clean().await;
}

/// On Podman the instructions of a build share a namespace for processes, which must not show.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_builds_instruction_has_its_orphans_reaped_and_leaves_none_to_the_next() {
    let bench = supervised().await;
    let build = Build { no_cache: true, ..host_caches::description() };
    let dockerfile = format!(
        "FROM {IMAGE}\n\
         RUN (setsid sleep 600 >/dev/null 2>&1 &); until pidof sleep; do usleep 1000; done\n\
         RUN ! pidof sleep\n\
         RUN (true & echo $! >/orphan); timeout 20 sh -c 'while [ -e /proc/$(cat /orphan) ]; do usleep 1000; done'; exit $?\n"
    );
    let (built, progress) = host_caches::build(&bench, &build, &dockerfile).await;
    assert!(built.is_ok(), "{built:?}: {progress}");
    bench.engine.remove_host_cache(&HostCache::Image(build.reference(bench.duty.worker.as_str()))).await.unwrap();
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_build_does_not_get_the_hosts_network() {
    for bench in in_both_ways().await {
        let build = Build { no_cache: true, ..host_caches::description() };
        let asks = format!("FROM {IMAGE}\nRUN --network=host true\n");
        let refused = host_caches::build(&bench, &build, &asks).await.0;
        assert!(
            matches!(&refused, Err(EngineError::BuildFailed { reason }) if reason.contains("network")),
            "{refused:?}"
        );
        // The Engine's own network has no `eth0`.
        let looks = format!("FROM {IMAGE}\nRUN cat /proc/net/dev; grep -q eth0: /proc/net/dev\n");
        let (built, progress) = host_caches::build(&bench, &build, &looks).await;
        assert!(built.is_ok(), "{built:?}: {progress}");
        bench.engine.remove_host_cache(&HostCache::Image(build.reference(bench.duty.worker.as_str()))).await.unwrap();
        bench.clean().await;
    }
}

/// Whether the command line of a process on this host has this text.
fn some_process_has(text: &str) -> bool {
    let mut dirs = std::fs::read_dir("/proc").unwrap().flatten();
    dirs.any(|dir| std::fs::read_to_string(dir.path().join("cmdline")).is_ok_and(|line| line.contains(text)))
}

#[tokio::test]
async fn a_device_that_the_engine_lacks_is_its_hosts_fault() {
    for bench in in_both_ways().await {
        let engine = bench.begun().await;
        engine.ensure_image(IMAGE).await.unwrap();
        for (device, says) in [("GPU-of-no-host", "gpu"), ("example.com/none=0", "cdi")] {
            let mut spec = bench.spec("true");
            spec.shape.gpus = 1;
            spec.command.provided.devices = vec![device.to_owned()];
            let started = async {
                engine.create(&spec).await?;
                engine.start(&spec.name, &spec.command).await
            };
            let error = started.await.unwrap_err();
            let is_about_it = |reason: &str| reason.to_lowercase().contains(says);
            assert!(matches!(&error, EngineError::Refused { reason, .. } if is_about_it(reason)), "{error:?}");
        }
        bench.clean().await;
    }
}
