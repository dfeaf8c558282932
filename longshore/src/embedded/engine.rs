//! Finds the Docker Engine on which steps run.

use longshore_engine::prelude::*;
use longshore_engine::{EngineError, EngineInfo};
use longshore_worker_docker::DockerEngine;

use crate::failure::Failure;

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
