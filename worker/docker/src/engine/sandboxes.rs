//! Implements the trait [`Sandboxes`] for a Docker Engine.

use std::net::Ipv4Addr;

use bollard::models::{HealthConfig, ImageInspect};
use longshore_engine::{Calls, Committed, ContainerName, EngineError, Sandboxes};
use longshore_protocol::SnapshotId;
use longshore_supervisor::calls::{Health, Program};
use tokio::io::AsyncRead;

use crate::{DockerEngine, stacks, volumes};

impl Sandboxes for DockerEngine {
    async fn calls(&self, container: &ContainerName) -> Result<Calls, EngineError> {
        self.parts.supervisors.calls(container).await
    }

    async fn program(&self, container: &ContainerName) -> Result<Program, EngineError> {
        let inspected = self.parts.api.inspect(container.as_str()).await?;
        let whole = self.parts.snapshots.parent_of(container.as_str(), &inspected).await?;
        // The host's paths, and the names that others have given the image, are not for the sandbox's tenant.
        let shown = ImageInspect { graph_driver: None, repo_tags: None, repo_digests: None, ..whole };
        let json = serde_json::to_string(&shown).ok();
        let image = shown.config.unwrap_or_default();
        Ok(Program {
            image: json,
            entrypoint: image.entrypoint,
            command: image.cmd,
            health: health(image.healthcheck.unwrap_or_default()),
        })
    }

    async fn attach(
        &self,
        sandbox: &ContainerName,
        container: &ContainerName,
        address: Ipv4Addr,
    ) -> Result<(), EngineError> {
        self.parts.supervisors.attach(sandbox.as_str(), container.as_str(), address).await
    }

    async fn fill_volume(
        &self,
        sandbox: &ContainerName,
        volume: usize,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<(), EngineError> {
        Box::pin(volumes::fill(&self.parts.api, sandbox, volume, tar)).await
    }

    async fn seed_volume(
        &self,
        sandbox: &ContainerName,
        volume: usize,
        image: &str,
        path: &str,
    ) -> Result<(), EngineError> {
        Box::pin(volumes::seed(&self.parts.api, sandbox, volume, image, path)).await
    }

    async fn commit_held(&self, container: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        Box::pin(stacks::fork(&self.parts, container, snapshot)).await
    }
}

fn health(check: HealthConfig) -> Health {
    let ms = |nanoseconds: Option<i64>| nanoseconds.unwrap_or(0).unsigned_abs() / 1_000_000;
    Health {
        test: check.test.unwrap_or_default(),
        interval_ms: ms(check.interval),
        timeout_ms: ms(check.timeout),
        start_period_ms: ms(check.start_period),
        start_interval_ms: ms(check.start_interval),
        retries: check.retries.unwrap_or(0).unsigned_abs(),
    }
}
