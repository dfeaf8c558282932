//! Tests that need a real Docker Engine. They use their own Docker client to check what the `Engine` trait does not
//! show.

use std::collections::HashMap;
use std::io::Cursor;
use std::time::{Duration, SystemTime};

use bollard::models::ImageConfig;
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, EventsOptionsBuilder, PushImageOptionsBuilder, RemoveContainerOptionsBuilder,
    RemoveImageOptions, TagImageOptionsBuilder, UploadToContainerOptionsBuilder,
};
use futures_util::{StreamExt, TryStreamExt, future};
use longshore_engine::prelude::*;
use longshore_engine::{Cleaned, EngineError, ErrorClass, HostCache};
use longshore_protocol::ImageHash;
use longshore_protocol::job::{Network, Resources};
use longshore_test_kit::services;
use longshore_test_kit::wait::poll;
use longshore_worker_docker::DockerEngine;
use uuid::Uuid;

use crate::contract::bench::{Bench, IMAGE, Ran, read, tar_of};
use crate::contract::docker_kit::{behind, in_both_ways, supervised as bench};

/// An image with USER tester, WORKDIR /home/tester, ENV, ENTRYPOINT and CMD.
const CONFIGURED: &str = "longshore-test/configured:latest";

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_missing_engine_comes_with_a_hint() {
    for address in ["unix:///nonexistent/docker.sock", "tcp://127.0.0.1:1"] {
        let error = DockerEngine::connect(Some(address)).await.err().unwrap();
        assert_eq!(error.class(), ErrorClass::Retry);
        let text = error.to_string();
        assert!(text.contains(address) && text.contains("is dockerd running?"), "{text}");
    }
    let error = DockerEngine::connect(Some("ssh://host")).await.err().unwrap();
    assert!(error.to_string().contains("unix://"), "{error}");
}

/// Pushes the tests' image to the registry under a new name, and removes that name from the Engine.
pub async fn pushed() -> String {
    let registry = tokio::task::spawn_blocking(|| services::env("LONGSHORE_TEST_REGISTRY")).await.unwrap();
    let repository = format!("{registry}/engine-contract/{}", Uuid::new_v4().simple());
    let client = behind().await;
    let options = TagImageOptionsBuilder::new().repo(&repository).tag("v1").build();
    client.tag_image(IMAGE, Some(options)).await.unwrap();
    let options = PushImageOptionsBuilder::new().tag("v1").build();
    client.push_image(&repository, Some(options), None).try_for_each(|_| future::ok(())).await.unwrap();
    let reference = format!("{repository}:v1");
    client.remove_image(&reference, None::<RemoveImageOptions>, None).await.unwrap();
    reference
}

fn unix_now() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs()
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn twenty_requests_for_an_image_make_one_pull() {
    let bench = bench().await;
    let reference = pushed().await;
    let since = unix_now() - 1;
    let asked = (0..20).map(|_| bench.engine.ensure_image(&reference));
    let ids: Vec<_> = future::join_all(asked).await.into_iter().map(Result::unwrap).collect();
    assert!(ids.windows(2).all(|pair| pair[0] == pair[1]));

    let client = behind().await;
    let filters = HashMap::from([("type", vec!["image"]), ("event", vec!["pull"])]);
    let until = (unix_now() + 1).to_string();
    let options = EventsOptionsBuilder::new().since(&since.to_string()).until(&until).filters(&filters).build();
    let pulls = client.events(Some(options)).filter(|event| {
        let actor = event.as_ref().unwrap().actor.clone();
        // Podman has the name among the attributes.
        let names = actor.map(|it| [it.id, it.attributes.and_then(|mut all| all.remove("name"))]);
        future::ready(names.is_some_and(|names| names.contains(&Some(reference.clone()))))
    });
    assert_eq!(pulls.count().await, 1);

    let pulled = HostCache::pulled(&reference, ids[0].hash);
    assert_eq!(bench.engine.take_pulled(), std::slice::from_ref(&pulled));
    let replaced = HostCache::pulled(&reference, ImageHash::of(b"what the name stood for before"));
    for (image, stays) in [(replaced, true), (pulled, false)] {
        assert!(bench.engine.remove_host_cache(&image).await.unwrap());
        assert_eq!(client.inspect_image(&reference, crate::NO_OPTIONS).await.is_ok(), stays);
    }
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_missing_tag_is_reported_with_the_reason() {
    let bench = bench().await;
    let reference = pushed().await.replace(":v1", ":v2");
    let error = bench.engine.ensure_image(&reference).await.unwrap_err();
    let EngineError::NoImage { reference: told, reason } = &error else { panic!("{error:?}") };
    assert_eq!(*told, reference);
    // Accept either message. The containerd store sends a `HEAD` request, whose response has no error text.
    assert!(reason.contains("manifest unknown") || reason.ends_with(":v2: not found"), "{reason}");
    // An unreachable registry gives a retryable error, because it might come back.
    let error = bench.engine.ensure_image("127.0.0.1:1/nobody:v1").await.unwrap_err();
    assert_eq!(error.class(), ErrorClass::Retry, "{error:?}");
}

async fn config_of(image: &str) -> ImageConfig {
    behind().await.inspect_image(image, crate::NO_OPTIONS).await.unwrap().config.unwrap()
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_chain_of_commits_keeps_the_images_own_configuration() {
    for bench in in_both_ways().await {
        for image in [CONFIGURED, IMAGE] {
            let original = config_of(image).await;
            let mut base = image.to_owned();
            for link in 0..2 {
                let mut spec = bench.spec_on(&base, "echo $TOKEN > /tmp/t");
                let env = [("TOKEN", format!("secret-{link}")), ("PATH", "/bin:/usr/bin".to_owned())];
                spec.command.env = env.map(|(name, value)| (name.to_owned(), value)).to_vec();
                spec.command.user = Some("1000:1000".to_owned());
                spec.command.workdir = Some("/tmp".to_owned());
                assert_eq!(bench.run(&spec).await.code(), 0);
                let snapshot = bench.snapshot();
                bench.engine.commit(&spec.name, &snapshot).await.unwrap();
                kept_as(&config_of(snapshot.as_str()).await, &original);
                base = snapshot.0;
            }
        }
        bench.clean().await;
    }
}

/// Checks that a commit has the image's own configuration, and nothing of a step's or a supervisor's.
fn kept_as(kept: &ImageConfig, original: &ImageConfig) {
    let own = |value: &Option<String>, neutral: &str| value.clone().filter(|v| v != neutral).unwrap_or_default();
    assert_eq!(own(&kept.user, "0"), own(&original.user, "0"));
    assert_eq!(own(&kept.working_dir, "/"), own(&original.working_dir, "/"));
    let list = |value: &Option<Vec<String>>| value.clone().unwrap_or_default();
    assert_eq!(list(&kept.entrypoint), list(&original.entrypoint));
    assert_eq!(list(&kept.cmd), list(&original.cmd));
    // Ignore the variable's bare name. On commit, the Docker Engine merges in the container's variables, and a name
    // without a value is the only way to keep the step's value out.
    let env: Vec<String> = list(&kept.env).into_iter().filter(|entry| entry != "TOKEN").collect();
    assert_eq!(env, list(&original.env));
    assert_eq!(kept.labels.clone().unwrap_or_default(), original.labels.clone().unwrap_or_default());
    assert_eq!(kept.healthcheck, original.healthcheck);
    assert_eq!(kept.volumes.clone().unwrap_or_default(), original.volumes.clone().unwrap_or_default());
}

/// When it commits a sparse file, the Docker Engine writes the holes as zeros.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_sparse_file_that_a_commit_writes_in_full_is_reported() {
    let [supervised, direct] = in_both_ways().await;
    // The containerd store does not say where a container's files are: only a supervisor sees them.
    let is_containerd = direct.engine.info().await.unwrap().storage_driver == "overlayfs";
    for (bench, cleans) in [(supervised, is_containerd)].into_iter().chain((!is_containerd).then_some((direct, false)))
    {
        let spec = bench.spec("mkdir /vm; truncate -s 70M /vm/disk; echo small > /vm/small");
        assert_eq!(bench.run(&spec).await.code(), 0);
        if cleans {
            assert_eq!(bench.engine.clean(&spec.name).await.unwrap(), Cleaned::Ready);
        }
        let committed = bench.engine.commit(&spec.name, &bench.snapshot()).await.unwrap();
        assert!(committed.bytes.is_some_and(|bytes| bytes >= 70 << 20), "{committed:?}");
        assert!(committed.note.as_ref().is_some_and(|note| note.contains("/vm/disk (74 MB")), "{committed:?}");
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn the_kernel_enforces_limits_and_hardening() {
    for bench in in_both_ways().await {
        let mut spec = bench.spec(
            "cd /sys/fs/cgroup
             cat memory/memory.limit_in_bytes memory.max 2>/dev/null || :
             cat pids/pids.max pids.max 2>/dev/null || :
             cat cpu/cpu.cfs_quota_us 2>/dev/null || cut -d' ' -f1 cpu.max
             grep -E 'NoNewPrivs|CapEff' /proc/self/status
             cat /proc/self/oom_score_adj
             ls /sys/class/net",
        );
        spec.resources = Resources { memory_bytes: Some(64 << 20), cpus: Some(0.5), pids: Some(77) };
        let ran = bench.run(&spec).await;
        let words: Vec<String> = ran.text().split_whitespace().map(str::to_owned).collect();
        // Capabilities by bit: AUDIT_WRITE 29, CHOWN 0, DAC_OVERRIDE 1, FOWNER 3, FSETID 4, KILL 5,
        // NET_BIND_SERVICE 10, SETFCAP 31, SETGID 6, SETUID 7, SYS_CHROOT 18.
        let bits: u64 = [0, 1, 3, 4, 5, 6, 7, 10, 18, 29, 31].iter().map(|bit| 1 << bit).sum();
        let bits = format!("{bits:016x}");
        let expected = ["67108864", "77", "50000", "CapEff:", &bits, "NoNewPrivs:", "1", "1000", "lo"];
        assert_eq!(words, expected, "{ran:?}");

        let config = behind().await.inspect_container(spec.name.as_str(), None).await.unwrap();
        let host = config.host_config.unwrap();
        assert_eq!((host.memory_swap, host.auto_remove), (Some(64 << 20), Some(false)));
        assert_ne!(host.init, Some(true));
        assert_eq!(host.log_config.unwrap().typ.as_deref(), Some("none"));
        assert_eq!(config.config.unwrap().labels.unwrap_or_default(), HashMap::new());

        let mut bridged = bench.spec("ls /sys/class/net");
        bridged.network = Network::Bridge;
        assert!(bench.run(&bridged).await.text().contains("eth0"));
        bench.clean().await;
    }
}

pub async fn run_out_of_memory(bench: &Bench<DockerEngine>) -> Ran {
    // `tail` buffers its last line, which never ends here. The script waits first, because the Docker Engine watches
    // for OOM kills only once the container has started.
    let mut spec = bench.spec("until [ -e /started ]; do usleep 20000; done; exec tail /dev/zero");
    spec.resources.memory_bytes = Some(16 << 20);
    bench.create(&spec).await;
    let running = bench.start(&spec).await;
    let options = UploadToContainerOptionsBuilder::new().path("/").build();
    let started = bollard::body_full(tar_of(&[("started", "")]).into());
    behind().await.upload_to_container(spec.name.as_str(), Some(options), started).await.unwrap();
    read(running).await
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn an_oom_kill_differs_from_a_kill() {
    for bench in in_both_ways().await {
        let ran = run_out_of_memory(&bench).await;
        assert_eq!(ran.status(), bench.killed());
        assert!(ran.exit.unwrap().oom_killed);
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn injected_files_belong_to_the_steps_user_and_nothing_else_changes() {
    for bench in in_both_ways().await {
        let script =
            "cd /; stat -c '%U %a %n' /home /home/tester /home/tester/deep /home/tester/deep/er/f /tmp /tmp/sub";
        let spec = bench.spec_on(CONFIGURED, script); // its own USER is tester
        bench.create(&spec).await;
        let tar = tar_of(&[("./", ""), ("f", "x")]);
        bench.engine.inject(&spec.name, None, "/home/tester/deep/er", Cursor::new(tar)).await.unwrap();
        let tar = tar_of(&[("./", ""), ("sub/", "")]);
        bench.engine.inject(&spec.name, Some("tester"), "/tmp", Cursor::new(tar)).await.unwrap();
        let ran = read(bench.start(&spec).await).await;
        let expected = "root 755 /home\ntester 755 /home/tester\ntester 755 /home/tester/deep\n\
                        tester 640 /home/tester/deep/er/f\nroot 1777 /tmp\ntester 750 /tmp/sub\n";
        assert_eq!(ran.text(), expected, "{ran:?}");
        bench.clean().await;
    }
}

/// In this image, `/bin` is a link to `usr/bin`. The file that precedes it in the tar is larger than the amount that
/// the worker buffers before it queries the Docker Engine.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn sources_in_the_images_program_directory_leave_its_shell() {
    for bench in in_both_ways().await {
        let spec = bench.spec("/bin/tool; readlink /bin; stat -c '%U %a' /usr/bin; stat -c %s /a-large");
        bench.create(&spec).await;
        let mut builder = tar::Builder::new(Vec::new());
        let large = "x".repeat(10_000_000);
        for (name, content) in [("a-large", large.as_str()), ("bin/", ""), ("bin/tool", "#!/bin/sh\necho works\n")] {
            let mut header = tar::Header::new_gnu();
            let kind = if name.ends_with('/') { tar::EntryType::Directory } else { tar::EntryType::Regular };
            header.set_entry_type(kind);
            header.set_mode(0o700);
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, name, content.as_bytes()).unwrap();
        }
        let tar = Cursor::new(builder.into_inner().unwrap());
        bench.engine.inject(&spec.name, None, "/", tar).await.unwrap();
        let ran = read(bench.start(&spec).await).await;
        assert_eq!(ran.text(), "works\nusr/bin\nroot 755\n10000000\n", "{ran:?}");
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_link_does_not_replace_the_images_files() {
    for bench in in_both_ways().await {
        let spec = bench.spec("ls /etc/passwd; readlink /empty");
        bench.create(&spec).await;
        let link = |name: &str| {
            let mut builder = tar::Builder::new(Vec::new());
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_mode(0o777);
            header.set_size(0);
            builder.append_link(&mut header, name, "elsewhere").unwrap();
            Cursor::new(builder.into_inner().unwrap())
        };
        let error = bench.engine.inject(&spec.name, None, "/", link("etc")).await.unwrap_err();
        assert_eq!(error.class(), ErrorClass::Request, "{error:?}");
        assert!(error.to_string().contains("/etc is a non-empty directory"), "{error}");
        let empty = tar_of(&[("empty/", "")]);
        bench.engine.inject(&spec.name, None, "/", Cursor::new(empty)).await.unwrap();
        bench.engine.inject(&spec.name, None, "/", link("empty")).await.unwrap();
        assert_eq!(read(bench.start(&spec).await).await.text(), "/etc/passwd\nelsewhere\n");
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_step_that_is_not_root_opens_its_streams_by_name() {
    for bench in in_both_ways().await {
        let mut spec = bench.spec("echo both | tee /dev/stderr; echo out > /dev/stdout");
        spec.command.user = Some("tester".to_owned());
        let ran = bench.run(&spec).await;
        assert_eq!((ran.stdout.as_slice(), ran.stderr.as_slice()), (&b"both\nout\n"[..], &b"both\n"[..]), "{ran:?}");
        // The command's stdout and stderr belong to the step's user. Another user can write to them, but not open them
        // again. Podman lets every user open them.
        let expected = if bench.is_direct_on_podman().await { "heard\nx\n" } else { "heard\nno\n" };
        let ran =
            bench.run_script("su -s /bin/sh tester -c 'echo heard; echo x 2>/dev/null > /dev/stdout' || echo no").await;
        assert_eq!(ran.text(), expected, "{ran:?}");
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_new_working_directory_belongs_to_the_steps_user() {
    for bench in in_both_ways().await {
        let script = "touch here; stat -c '%U %a %n' /made /made/for/it /home";
        for (image, user) in [(IMAGE, Some("tester".to_owned())), (CONFIGURED, None)] {
            let mut spec = bench.spec_on(image, script);
            spec.command.user = user;
            spec.command.workdir = Some("/made/for/it".to_owned());
            let ran = bench.run(&spec).await;
            assert_eq!(ran.text(), "tester 755 /made\ntester 755 /made/for/it\nroot 755 /home\n", "{ran:?}");
        }
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_steps_own_name_resolves_and_ipv6_has_a_loopback() {
    for bench in in_both_ways().await {
        for network in [Network::None, Network::Bridge] {
            let mut spec = bench.spec("hostname -i; httpd -p '[::1]:99'; [ $HOSTNAME = $(hostname) ]");
            spec.network = network;
            let ran = bench.run(&spec).await;
            assert_eq!((ran.code(), ran.text().lines().count()), (0, 1), "{network:?}: {ran:?}");
            assert_eq!(ran.text() == "127.0.0.1\n", network == Network::None, "{ran:?}");
        }
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_command_of_an_unknown_user_cannot_be_started() {
    for bench in in_both_ways().await {
        let mut spec = bench.spec("true");
        spec.command.user = Some("nosuch".to_owned());
        bench.create(&spec).await;
        let tar = Cursor::new(tar_of(&[]));
        let error = bench.engine.start(&spec.name, &spec.command).await.unwrap_err();
        assert!(matches!(error, EngineError::CannotStart { exit: None, .. }), "{error:?}");
        let error = bench.engine.inject(&spec.name, Some("nosuch"), "/x", tar).await.unwrap_err();
        assert_eq!(error.class(), ErrorClass::Request, "{error:?}");
        assert!(error.to_string().contains("nosuch"), "{error}");
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_removed_snapshot_leaves_no_image_behind() {
    for bench in in_both_ways().await {
        let snapshot = bench.committed("echo kept > /file").await;
        let spec = bench.spec_on(snapshot.as_str(), "cat /file");
        bench.create(&spec).await;
        let client = behind().await;
        let id = client.inspect_image(snapshot.as_str(), crate::NO_OPTIONS).await.unwrap().id.unwrap();
        bench.engine.remove_snapshot(&snapshot).await.unwrap();
        client.inspect_image(&id, crate::NO_OPTIONS).await.unwrap();
        // A child snapshot also keeps the removed snapshot's image in use.
        let child = bench.snapshot();
        bench.engine.commit(&spec.name, &child).await.unwrap();
        bench.engine.destroy(&spec.name).await.unwrap();
        bench.engine.remove_snapshot(&child).await.unwrap();
        until_gone(&id).await;
        bench.clean().await;
    }
}

#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_snapshot_that_a_stopped_worker_removed_goes_when_the_worker_that_used_it_stops() {
    let remover = bench().await;
    let user = bench().await;
    let snapshot = remover.committed("echo kept > /file").await;
    let id = behind().await.inspect_image(snapshot.as_str(), crate::NO_OPTIONS).await.unwrap().id.unwrap();
    // The worker lists removed snapshots when it first removes a container, and then not again for a minute.
    let first = user.spec("true");
    user.create(&first).await;
    user.engine.destroy(&first.name).await.unwrap();
    user.create(&user.spec_on(snapshot.as_str(), "true")).await;

    remover.clean().await;
    behind().await.inspect_image(&id, crate::NO_OPTIONS).await.unwrap();
    user.clean().await;
    until_gone(&id).await;
}

/// Waits until an image is gone. Another test's worker may have removed the image's last tag, and still be deleting the
/// image.
async fn until_gone(image_id: &str) {
    let client = behind().await;
    let is_gone = || async { client.inspect_image(image_id, crate::NO_OPTIONS).await.is_err() };
    assert!(poll(Duration::from_millis(50), is_gone).await, "the image is not removed");
}

/// Neither the supervisor's mount nor injected files leave traces in an image.
#[tokio::test]
#[ignore = "long: an edge case of a real Engine"]
async fn a_commit_has_only_the_steps_files() {
    let bench = bench().await;
    let before = bench.committed("true").await;
    let spec = bench.spec("echo x > /of-the-step");
    bench.create(&spec).await;
    bench.engine.inject(&spec.name, None, "/injected", Cursor::new(tar_of(&[("f", "x")]))).await.unwrap();
    assert_eq!(read(bench.start(&spec).await).await.code(), 0);
    assert_eq!(bench.engine.clean(&spec.name).await.unwrap(), Cleaned::Ready);
    let after = bench.snapshot();
    bench.engine.commit(&spec.name, &after).await.unwrap();
    let before = paths_of(before.as_str()).await;
    let after = paths_of(after.as_str()).await;
    let new: Vec<_> = after.iter().filter(|path| !before.contains(path)).collect();
    assert_eq!(new, ["injected/", "injected/f", "of-the-step"]);
    assert!(before.iter().all(|path| !path.contains("longshore")), "{before:?}");
    bench.clean().await;
}

/// All paths of an image, sorted, as a new container has them.
async fn paths_of(image: &str) -> Vec<String> {
    let client = behind().await;
    let name = format!("test-{}", Uuid::new_v4().simple());
    let options = CreateContainerOptionsBuilder::new().name(&name).build();
    let body = bollard::models::ContainerCreateBody {
        image: Some(image.to_owned()),
        cmd: Some(vec!["none".to_owned()]),
        ..Default::default()
    };
    client.create_container(Some(options), body).await.unwrap();
    let chunks: Vec<bytes::Bytes> = client.export_container(&name).try_collect().await.unwrap();
    let options = RemoveContainerOptionsBuilder::new().force(true).build();
    client.remove_container(&name, Some(options)).await.unwrap();
    let mut archive = tar::Archive::new(Cursor::new(chunks.concat()));
    let entries = archive.entries().unwrap().map(Result::unwrap);
    let mut paths: Vec<_> = entries.map(|entry| entry.path().unwrap().display().to_string()).collect();
    paths.sort();
    paths
}
