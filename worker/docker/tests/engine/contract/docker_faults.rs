//! Failures between the worker, a real Engine, and its containers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bollard::query_parameters::{KillContainerOptionsBuilder, TopOptionsBuilder, WaitContainerOptions};
use futures_util::StreamExt;
use longshore_engine::prelude::*;
use longshore_engine::{Cleaned, ContainerName, EngineError, ErrorClass, ExitStatus};
use longshore_protocol::output::Offsets;
use longshore_worker_docker::DockerEngine;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use crate::contract::bench::{Bench, Connect, FOR_EVER, Kit, PATIENCE, create, read, read_until};
use crate::contract::docker::run_out_of_memory;
use crate::contract::docker_kit::{address, behind, in_both_ways, kit, supervised as bench};

/// Docker behind a proxy that can cut off all calls of one kind.
struct Proxied {
    bench: Bench<DockerEngine>,
    cut: tokio::sync::watch::Sender<&'static str>,
    _dir: tempfile::TempDir,
}

async fn proxied(direct: bool) -> Proxied {
    proxied_with(direct, |_| {}).await
}

/// Like `proxied`, but `change` may modify each chunk of the Docker Engine's responses.
async fn proxied_with(direct: bool, change: fn(&mut [u8])) -> Proxied {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("docker.sock");
    let address = address().await;
    let listener = UnixListener::bind(&path).unwrap();
    let cut = tokio::sync::watch::Sender::new("nothing");
    let told = cut.subscribe();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let address = address.clone();
            let mut told = told.clone();
            tokio::spawn(async move {
                let mut far = UnixStream::connect(address.strip_prefix("unix://").unwrap()).await.unwrap();
                let mut head = vec![0; 4096];
                let count = near.read(&mut head).await.unwrap();
                let line = String::from_utf8_lossy(&head[..count]).lines().next().unwrap_or_default().to_owned();
                far.write_all(&head[..count]).await.unwrap();
                tokio::select! {
                    biased;
                    _ = told.wait_for(|kind| line.contains(kind)) => {}
                    _ = relay(&mut near, &mut far, change) => {}
                }
            });
        }
    });
    let address = format!("unix://{}", path.display());
    let connect: Connect<DockerEngine> = Arc::new(move || {
        let address = address.clone();
        Box::pin(async move { DockerEngine::connect(Some(&address)).await.unwrap() })
    });
    let bench = Bench::new(Kit { connect, ..kit(direct) }).await;
    Proxied { bench, cut, _dir: dir }
}

async fn relay(near: &mut UnixStream, far: &mut UnixStream, change: fn(&mut [u8])) -> std::io::Result<((), ())> {
    let (mut from_near, mut to_near) = near.split();
    let (mut from_far, mut to_far) = far.split();
    let requests = async {
        tokio::io::copy(&mut from_near, &mut to_far).await?;
        to_far.shutdown().await
    };
    let answers = async {
        let mut piece = vec![0; 64 << 10];
        while let count @ 1.. = from_far.read(&mut piece).await? {
            change(&mut piece[..count]);
            to_near.write_all(&piece[..count]).await?;
        }
        to_near.shutdown().await
    };
    tokio::try_join!(requests, answers)
}

/// On a busy machine, Docker Engine 20.10 learns of one OOM kill in twenty only after the container has exited, and
/// then leaves `OOMKilled` unset.
#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn an_oom_kill_is_known_although_the_containers_state_lacks_it() {
    fn unset(answer: &mut [u8]) {
        let set = br#""OOMKilled":true"#;
        let unset = br#""OOMKilled":null"#;
        if let Some(at) = answer.windows(set.len()).position(|bytes| bytes == set) {
            answer[at..][..unset.len()].copy_from_slice(unset);
        }
    }
    let Proxied { bench, cut: _cut, _dir } = proxied_with(true, unset).await;
    assert!(run_out_of_memory(&bench).await.exit.unwrap().oom_killed);

    // This command is not reported as OOM-killed, although it has the same exit code and limit, and the other
    // container's OOM event still exists.
    let mut spec = bench.spec("exit 137");
    spec.resources.memory_bytes = Some(16 << 20);
    assert!(!bench.run(&spec).await.exit.unwrap().oom_killed);
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn one_error_of_the_engine_leaves_no_namespace_after_the_end() {
    static FAILS: AtomicBool = AtomicBool::new(false);
    fn fail_one_list(answer: &mut [u8]) {
        let passed = b"HTTP/1.1 200";
        let failed = b"HTTP/1.1 500";
        let names = br#""Names":["/"#;
        let lists_containers = answer.starts_with(passed) && answer.windows(names.len()).any(|bytes| bytes == names);
        if lists_containers && FAILS.swap(false, Ordering::SeqCst) {
            answer[..failed.len()].copy_from_slice(failed);
        }
    }
    let Proxied { mut bench, cut: _cut, _dir } = proxied_with(false, fail_one_list).await;
    bench.duty.namespaces = 2;
    let spec = bench.spec("true");
    assert_eq!(bench.run(&spec).await.code(), 0);
    bench.engine.destroy(&spec.name).await.unwrap();
    assert!(bench.engine.holds(&bench.duty.worker).await.unwrap());

    FAILS.store(true, Ordering::SeqCst);
    bench.engine.end().await;
    assert!(!FAILS.load(Ordering::SeqCst), "no call has failed");
    assert!(!bench.engine.holds(&bench.duty.worker).await.unwrap());
}

#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn a_broken_connection_to_the_engine_is_reported_at_once() {
    for call in ["/wait", "/attach"] {
        let Proxied { bench, cut, _dir } = proxied(true).await;
        // The command writes nothing, so only the connection shows that something is wrong.
        let spec = bench.spec("echo up; sleep 3600");
        bench.create(&spec).await;
        let mut running = bench.start(&spec).await;
        read_until(&mut running, "up\n").await;
        cut.send_replace(call);
        let ran = timeout(PATIENCE, read(running)).await.expect("at once");
        assert!(matches!(ran.exit, Err(EngineError::Unreachable { .. })), "{call}: {ran:?}");
        cut.send_replace("nothing");
        bench.clean().await;
    }
}

/// The worker and the supervisor are connected directly.
#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn a_supervised_command_does_not_need_the_engine() {
    let Proxied { bench, cut, _dir } = proxied(false).await;
    let spec = bench.spec("trap 'echo down; exit 4' TERM; echo up; sleep 3600 & wait");
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    cut.send_replace("/"); // in every call
    bench.engine.info().await.unwrap_err();
    timeout(PATIENCE, bench.engine.stop(&spec.name, FOR_EVER)).await.expect("at once").unwrap();
    let ran = timeout(PATIENCE, read(running)).await.expect("at once");
    assert_eq!((ran.text().as_str(), ran.code()), ("down\n", 4));
    cut.send_replace("nothing");
    bench.clean().await;
}

#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn a_command_that_closes_its_output_goes_on_and_its_exit_code_counts() {
    for bench in in_both_ways().await {
        let ran = bench.run_script("echo up; exec >&- 2>&-; sleep 1; exit 4").await;
        assert_eq!((ran.text().as_str(), ran.code()), ("up\n", 4));
        bench.clean().await;
    }
}

/// A kill from outside is never the step's fault, and must be reported at once.
#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn a_container_that_is_killed_from_outside_is_reported_at_once() {
    let bench = bench().await;
    let running = bench.spec("echo up; sleep 3600");
    let parked = bench.spec("true");
    bench.create(&running).await;
    let mut started = bench.start(&running).await;
    read_until(&mut started, "up\n").await;
    bench.run(&parked).await;
    assert_eq!(bench.engine.clean(&parked.name).await.unwrap(), Cleaned::Ready);
    let kill = KillContainerOptionsBuilder::new().signal("KILL").build();
    for name in [&running.name, &parked.name] {
        behind().await.kill_container(name.as_str(), Some(kill.clone())).await.unwrap();
    }
    let ran = timeout(PATIENCE, read(started)).await.expect("at once");
    let error = ran.exit.expect_err("nobody can tell how it would have ended");
    assert_eq!(error.class(), ErrorClass::Host, "{error:?}");
    timeout(PATIENCE, bench.engine.start(&parked.name, &parked.command)).await.expect("at once").unwrap_err();
    bench.clean().await;
}

/// Three generations of processes that ignore TERM, one in its own session.
const TREE: &str = "trap '' TERM; (trap '' TERM; setsid sleep 3601 &); sh -c 'trap \"\" TERM; sleep 3602; :' & ";

/// When a command has ended or was stopped, all that it started is gone, however it tried to escape.
#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn no_process_is_left_behind() {
    let bench = bench().await;
    let processes = async |name: &ContainerName| {
        let options = TopOptionsBuilder::new().ps_args("-eo pid,args").build();
        let top = behind().await.top_processes(name.as_str(), Some(options)).await.unwrap();
        top.processes.unwrap_or_default()
    };
    let spec = bench.spec(&format!("{TREE} echo up; wait; sleep 3600"));
    bench.create(&spec).await;
    let mut running = bench.start(&spec).await;
    read_until(&mut running, "up\n").await;
    bench.engine.stop(&spec.name, Duration::from_millis(100)).await.unwrap();
    assert_eq!(processes(&spec.name).await.len(), 1, "its supervisor");
    assert_eq!(read(running).await.status(), ExitStatus::Signal(9));

    assert_eq!(bench.engine.clean(&spec.name).await.unwrap(), Cleaned::Ready);
    let ran = timeout(PATIENCE, bench.run_in(&spec.name, &format!("{TREE} echo left; exit 3"))).await.expect("at once");
    assert_eq!((ran.text().as_str(), ran.code()), ("left\n", 3));
    assert_eq!(processes(&spec.name).await.len(), 1, "its supervisor");
    bench.clean().await;
}

/// P17: nothing runs on if the worker never comes back.
#[tokio::test]
#[ignore = "long: a fault of a real Engine"]
async fn p17_containers_that_nobody_adopts_end() {
    let mut bench = bench().await;
    // Allow a few seconds, because the orphan timeout begins at the supervisor's start, which the worker learns of only
    // from the Engine's response.
    bench.duty.orphan = Duration::from_secs(5);
    let running = bench.spec("trap '' TERM; echo up; sleep 3600");
    let idle = bench.spec("true");
    let first = running.clone();
    let second = idle.clone();
    bench
        .before_its_death(|engine| async move {
            create(&engine, &second).await;
            create(&engine, &first).await;
            let mut started = engine.start(&first.name, &first.command).await.unwrap();
            read_until(&mut started, "up\n").await;
        })
        .await;
    for spec in [&running, &idle] {
        let client = behind().await;
        let mut ended = client.wait_container(spec.name.as_str(), None::<WaitContainerOptions>);
        // Ignore the result of the wait, which is an error for any exit code but 0. It only matters that the container
        // has ended.
        timeout(PATIENCE, ended.next()).await.expect("it ends itself").unwrap().ok();
        let error = bench.adopt(&spec.name, Offsets::default()).await.unwrap_err();
        assert!(matches!(error, EngineError::Gone { .. }), "{error:?}");
    }
    bench.clean().await;
}
