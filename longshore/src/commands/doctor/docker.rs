//! Checks the Docker Engine's version, storage driver and limits, and tests that it can run commands.

use std::time::Duration;

use longshore_engine::prelude::*;
use longshore_engine::{EngineError, EngineInfo, ExecMode, Unenforced, WorkerSetup};
use longshore_protocol::RunId;
use longshore_worker_docker::DockerEngine;

use super::check::{Check, CheckState};
use super::disk::nearest_existing;
use crate::embedded::{FoundEngine, find_engine};
use crate::state_dir::StateDir;

/// The time limit for the test container. Starting it and importing its image take a quarter of a second each. If this
/// process is killed, the container ends by itself after the same time.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The id prefix of the worker that owns the test container.
const WORKER_PREFIX: &str = "doctor-";

/// The name of the check for supervisors.
const COMMANDS: &str = "commands";

pub(super) async fn check(address: Option<&str>) -> Vec<Check> {
    match find_engine(address).await {
        Ok(FoundEngine { engine, info }) => {
            let mut checks = vec![version(&info), storage_driver(&info)];
            checks.extend(limits(&info));
            checks.extend(containers(&engine).await);
            checks
        }
        Err(failure) => vec![Check::problem("Docker", failure)],
    }
}

fn version(info: &EngineInfo) -> Check {
    Check::new("Docker", CheckState::Ok, format!("Engine {}, API {}, id {}", info.version, info.api_version, info.id))
}

/// Reports Docker's image store and its performance cost (`docs/internals/decisions/layers.md`).
fn storage_driver(info: &EngineInfo) -> Check {
    let driver = &info.storage_driver;
    let known = match driver.as_str() {
        "overlay2" => Some("overlay2: a commit reads only what the step has written"),
        "overlay" if info.version.starts_with("Podman") => {
            Some("overlay, of Podman: snapshots that are ordinary images move between hosts by `podman save`")
        }
        // Only the containerd store has a driver of this name.
        "overlayfs" => Some(
            "overlayfs, of the containerd image store: a commit compares whole trees, so it takes longer on a large image, \
             and snapshots move between hosts by `docker save`",
        ),
        _ => None,
    };
    if let Some(text) = known {
        return Check::new("storage driver", CheckState::Ok, text);
    }
    Check::new("storage driver", CheckState::Warning, format!("{driver}: snapshots may be slow or large"))
        .hint("use overlay2 if the kernel supports it")
}

/// Has a warning for each limit that the Engine cannot enforce.
fn limits(info: &EngineInfo) -> Vec<Check> {
    let name = "limits";
    if info.unenforced.is_empty() {
        return vec![Check::new(name, CheckState::Ok, "the Engine enforces `memory`, `cpus` and `pids`")];
    }
    let warning = |cause: &Unenforced| {
        let refused = match cause {
            Unenforced::Memory | Unenforced::Swap => "steps with that limit and all sandboxes are refused",
            Unenforced::Cpus => "steps and sandboxes with that limit are refused",
            Unenforced::Pids => "steps with that limit are refused, and others can start any number of processes",
        };
        Check::new(name, CheckState::Warning, format!("{cause}; {refused}")).hint(cause.hint())
    };
    info.unenforced.iter().map(warning).collect()
}

/// `roots` is `None` if the operator has turned them off.
fn siblings(roots: Option<&Result<(), String>>) -> Check {
    let Some(roots) = roots else {
        return Check::new(
            "fan-out",
            CheckState::Ok,
            "each child and row gets a new container, as LONGSHORE_SNAPSHOTS says",
        );
    };
    match runtime().map_or(roots.clone(), |runtime| Err(format!("containers run under {runtime}"))) {
        Ok(()) => Check::new("fan-out", CheckState::Ok, "children and rows share containers"),
        Err(because) => {
            Check::new("fan-out", CheckState::Warning, format!("each child and row gets a new container: {because}"))
                .hint("steps work all the same; see \"Siblings in the same container\" in docs/containers.md")
        }
    }
}

fn runtime() -> Option<String> {
    std::env::var("LONGSHORE_RUNTIME").ok().filter(|runtime| !runtime.is_empty())
}

/// Runs test containers, as a worker does, to see how commands run, make snapshots, reach the network and share
/// containers.
async fn containers(engine: &DockerEngine) -> Vec<Check> {
    let unchecked = |why: String| vec![Check::new(COMMANDS, CheckState::NotChecked, why)];
    let dir = match StateDir::path() {
        Ok(dir) => nearest_existing(&dir),
        Err(failure) => return unchecked(failure.into_text_and_hint().0),
    };
    // Test on the state directory's file system, because another file system could behave differently.
    let dir = match tempfile::Builder::new().prefix(".longshore-doctor-").tempdir_in(&dir) {
        Ok(dir) => dir,
        Err(error) => return unchecked(format!("{}: {error}", dir.display())),
    };
    let worker = format!("{WORKER_PREFIX}{}", RunId::new()).parse().expect("a word and a run's id make a worker id");
    let duty = WorkerSetup {
        namespaces: 0,
        runtime: runtime(),
        switches_roots: std::env::var_os("LONGSHORE_SNAPSHOTS").is_none_or(|how| how != "commit"),
        ..WorkerSetup::new(worker, dir.path().to_owned(), TIMEOUT)
    };
    match tokio::time::timeout(TIMEOUT, try_containers(engine, duty)).await {
        Ok(Ok(checks)) => checks,
        Ok(Err(error)) => {
            vec![Check::new(COMMANDS, CheckState::Warning, format!("cannot run a test container: {error}"))]
        }
        Err(_) => {
            let found = format!("the test container did not start within {} s", TIMEOUT.as_secs());
            vec![Check::new(COMMANDS, CheckState::Warning, found).hint("the Engine may be overloaded; try again")]
        }
    }
}

fn commands(mode: ExecMode) -> Check {
    match mode {
        ExecMode::Supervised => Check::new(COMMANDS, CheckState::Ok, "run by a supervisor in each container"),
        ExecMode::Direct { because } => {
            Check::new(COMMANDS, CheckState::Warning, format!("run without a supervisor, which is slower: {because}"))
                .hint("steps work all the same; see \"Without a supervisor\" in docs/containers.md")
        }
    }
}

fn snapshots(roots: Option<&Result<(), String>>) -> Check {
    let name = "snapshots";
    match roots {
        None => Check::new(name, CheckState::Ok, "copied by `docker commit`, as LONGSHORE_SNAPSHOTS says"),
        Some(Ok(())) => Check::new(name, CheckState::Ok, "kept as the worker's own layers, without copying files"),
        Some(Err(because)) => {
            Check::new(name, CheckState::Warning, format!("copied by `docker commit`, which is slower: {because}"))
                .hint("steps work all the same; see \"Snapshots\" in docs/containers.md")
        }
    }
}

async fn network(engine: &DockerEngine) -> Check {
    let name = "network";
    let routed = match runtime() {
        Some(runtime) => Err(format!("containers run under {runtime}")),
        None => engine.try_routing().await,
    };
    match routed {
        Ok(()) => Check::new(name, CheckState::Ok, "`internet` and `allow` need no proxy settings"),
        Err(because) => {
            Check::new(name, CheckState::Warning, format!("`internet` and `allow` have only an HTTP proxy: {because}"))
                .hint("see \"Network\" in docs/containers.md")
        }
    }
}

async fn try_containers(engine: &DockerEngine, duty: WorkerSetup) -> Result<Vec<Check>, EngineError> {
    let switches_roots = duty.switches_roots;
    engine.begin(duty).await?;
    let mode = engine.exec_mode().await;

    let is_supervised = matches!(mode, Ok(ExecMode::Supervised));
    let roots = match (switches_roots, is_supervised) {
        (false, _) => None,
        (true, false) => Some(Err("containers have no supervisor".to_owned())),
        (true, true) => Some(engine.try_roots().await),
    };
    let network = if is_supervised {
        network(engine).await
    } else {
        Check::new("network", CheckState::NotChecked, "`internet` and `allow` need a supervisor")
    };
    engine.end().await;
    // Remove the exited test containers that killed `doctor` processes left behind.
    let is_doctors = |worker: &longshore_protocol::WorkerId| worker.as_str().starts_with(WORKER_PREFIX);
    if let Err(error) = engine.remove_dead(|worker, has_exited| has_exited && is_doctors(worker)).await {
        tracing::debug!(%error, "cannot remove the container left by a killed `longshore doctor`");
    }
    Ok(vec![commands(mode?), snapshots(roots.as_ref()), network, siblings(roots.as_ref())])
}
