//! Checks the Docker Engine's version and storage driver, and tests that it can run commands.

use std::time::Duration;

use longshore_engine::prelude::*;
use longshore_engine::{EngineError, EngineInfo, ExecMode, WorkerSetup};
use longshore_protocol::RunId;
use longshore_worker_docker::{DockerEngine, sees_layers};

use super::check::{Check, CheckState};
use super::disk::nearest_existing;
use crate::embedded::{FoundEngine, find_engine};
use crate::state_dir::StateDir;

/// The time limit for the test container. Starting it and importing its image take a quarter of a second each. If this
/// process is killed, the container ends by itself after the same time.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The id prefix of the worker that owns the test container.
const WORKER_PREFIX: &str = "doctor-";

pub(super) async fn check(address: Option<&str>) -> Vec<Check> {
    match find_engine(address).await {
        Ok(FoundEngine { engine, info }) => {
            vec![version(&info), storage_driver(&info), commands(&engine).await, siblings(&info)]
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

/// Checks whether a worker that runs as this user can reuse containers between steps that start from the same files
/// (`docs/internals/decisions/siblings.md`).
fn siblings(info: &EngineInfo) -> Check {
    if sees_layers(info) {
        let how =
            if WorkerSetup::is_unprivileged() { "; a read-only container reads the layers for this user" } else { "" };
        return Check::new("fan-out", CheckState::Ok, format!("children and rows share containers{how}"));
    }
    Check::new(
        "fan-out",
        CheckState::Warning,
        "each child of a step gets a new container, about as slowly as by `docker run`",
    )
    .hint("sharing needs overlayfs, and as root CAP_SYS_ADMIN and the Engine's directory; steps work all the same")
}

/// Runs a test container, as a worker does, to see whether a supervisor can run commands.
async fn commands(engine: &DockerEngine) -> Check {
    let name = "commands";
    let dir = match StateDir::path() {
        Ok(dir) => nearest_existing(&dir),
        Err(failure) => return Check::new(name, CheckState::NotChecked, failure.into_text_and_hint().0),
    };
    // Test on the state directory's file system, because another file system could behave differently.
    let dir = match tempfile::Builder::new().prefix(".longshore-doctor-").tempdir_in(&dir) {
        Ok(dir) => dir,
        Err(error) => return Check::new(name, CheckState::NotChecked, format!("{}: {error}", dir.display())),
    };
    let worker = format!("{WORKER_PREFIX}{}", RunId::new()).parse().expect("a word and a run's id make a worker id");
    let duty = WorkerSetup { namespaces: 0, ..WorkerSetup::new(worker, dir.path().to_owned(), TIMEOUT) };
    match tokio::time::timeout(TIMEOUT, try_container(engine, duty)).await {
        Ok(Ok(ExecMode::Supervised)) => Check::new(name, CheckState::Ok, "run by a supervisor in each container"),
        Ok(Ok(ExecMode::Direct { because })) => {
            Check::new(name, CheckState::Warning, format!("run without a supervisor, which is slower: {because}"))
                .hint("steps work all the same; see \"Without a supervisor\" in docs/containers.md")
        }
        Ok(Err(error)) => Check::new(name, CheckState::Warning, format!("cannot run a test container: {error}")),
        Err(_) => {
            let found = format!("the test container did not start within {} s", TIMEOUT.as_secs());
            Check::new(name, CheckState::Warning, found).hint("the Engine may be overloaded; try again")
        }
    }
}

async fn try_container(engine: &DockerEngine, duty: WorkerSetup) -> Result<ExecMode, EngineError> {
    engine.begin(duty).await?;
    let way = engine.exec_mode().await;
    engine.end().await;
    // Remove the exited test containers that killed `doctor` processes left behind.
    let is_doctors = |worker: &longshore_protocol::WorkerId| worker.as_str().starts_with(WORKER_PREFIX);
    if let Err(error) = engine.remove_dead(|worker, has_exited| has_exited && is_doctors(worker)).await {
        tracing::debug!(%error, "cannot remove the container left by a killed `longshore doctor`");
    }
    way
}
