//! The trait [`Sandboxes`]. Nobody can call one here: `tests/sandboxes` uses Docker.

use futures_util::{StreamExt as _, stream};
use longshore_engine::{Calls, Committed, ContainerName, EngineError, Sandboxes};
use longshore_protocol::SnapshotId;

use crate::engine::FakeEngine;

impl Sandboxes for FakeEngine {
    async fn calls(&self, container: &ContainerName) -> Result<Calls, EngineError> {
        self.enter("calls").await?.supervised(container, "calls")?;
        Ok(stream::pending().boxed())
    }

    async fn commit_held(&self, _: &ContainerName, _: &SnapshotId) -> Result<Committed, EngineError> {
        drop(self.enter("commit_held").await?);
        Err(EngineError::Refused {
            operation: "commit",
            status: 400,
            reason: "nothing holds a sandbox here".to_owned(),
        })
    }
}
