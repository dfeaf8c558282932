//! Implements the trait [`Sandboxes`] for a Docker Engine.

use longshore_engine::{Calls, Committed, ContainerName, EngineError, Sandboxes, SnapshotForm};
use longshore_protocol::SnapshotId;

use crate::DockerEngine;

impl Sandboxes for DockerEngine {
    async fn calls(&self, container: &ContainerName) -> Result<Calls, EngineError> {
        self.parts.supervisors.calls(container).await
    }

    async fn commit_held(&self, container: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        let inspected = self.parts.api.inspect(container.as_str()).await?;
        self.parts
            .snapshots
            .commit_files(&self.parts.supervisors, container, inspected, snapshot, SnapshotForm::Fastest)
            .await
    }
}
