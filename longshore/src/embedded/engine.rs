//! Finds the Docker Engine on which steps run.

use longshore_engine::prelude::*;
use longshore_engine::{EngineError, EngineInfo};
use longshore_protocol::RunId;
use longshore_worker_docker::DockerEngine;

use crate::failure::Failure;
use crate::state_dir::StateDir;

/// A Docker Engine that was contacted successfully.
pub(crate) struct FoundEngine {
    pub(crate) engine: DockerEngine,
    pub(crate) info: EngineInfo,
}

/// Connects to the Docker Engine, by default the one that the `docker` command uses. Creates nothing on it.
pub(crate) async fn find_engine(address: Option<&str>) -> Result<FoundEngine, Failure> {
    let address = address.filter(|address| !address.is_empty());
    let engine = DockerEngine::connect(address).await.map_err(|error| engine_failure(&error))?;
    let info = engine.info().await.map_err(|error| engine_failure(&error))?;
    Ok(FoundEngine { engine, info })
}

pub(super) fn engine_failure(error: &EngineError) -> Failure {
    match error {
        EngineError::Unreachable { address, reason } => {
            Failure::infra(format!("no Docker Engine answers at {address} ({reason})"))
                .hint("start Docker, or name another Engine with --docker or DOCKER_HOST")
        }
        EngineError::Unusable { reason } => Failure::infra(format!("no usable Docker Engine: {reason}"))
            .hint("start Docker, or name a Docker Engine with --docker or DOCKER_HOST"),
        other => Failure::infra(format!("the Docker Engine cannot be used: {other}"))
            .hint("fix it, or name another Engine with --docker or DOCKER_HOST"),
    }
}

/// Lets `engine` reach the store of layers for a run, before its worker has started and after it has ended.
pub(super) fn open_store(engine: &DockerEngine, state: &StateDir, run: RunId) {
    if let Ok(dir) = std::path::absolute(state.worker_dir(run)) {
        engine.open_store(&state.owner(run), &dir.join("store"));
    }
}

/// Runs `work` while `engine` can reach the store of layers, for a command that has no worker.
pub(super) async fn with_store<T>(engine: &DockerEngine, state: &StateDir, work: impl Future<Output = T>) -> T {
    let visit = RunId::new();
    open_store(engine, state, visit);
    let result = work.await;
    engine.close_store().await;
    if let Err(error) = state.remove_worker_dir(visit) {
        tracing::debug!(%error, "cannot remove the files of a helper container");
    }
    result
}
