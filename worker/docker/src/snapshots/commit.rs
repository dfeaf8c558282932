//! Commits containers in which nothing runs.

use bollard::models::ContainerInspectResponse;
use longshore_engine::{Committed, ContainerName, EngineError};
use longshore_protocol::SnapshotId;
use tokio::time::Instant;

use super::remove::Snapshots;
use super::{check, config, flatten};
use crate::api::errors;
use crate::supervised::Supervisors;

/// The driver name of the containerd store. That store reports only the size of an image's compressed layers, although
/// it also keeps the unpacked files.
const COMPRESSING_DRIVER: &str = "overlayfs";

impl Snapshots {
    pub(crate) async fn commit(
        &self,
        supervisors: &Supervisors,
        container: &ContainerName,
        snapshot: &SnapshotId,
    ) -> Result<Committed, EngineError> {
        let inspected = self.api.inspect(container.as_str()).await?;
        if is_running(supervisors, container, &inspected).await? {
            return Err(refused(format!("{container} still runs")));
        }
        Box::pin(self.commit_files(supervisors, container, inspected, snapshot)).await
    }

    /// Commits a container's files. The caller must ensure that nothing changes them meanwhile.
    pub(crate) async fn commit_files(
        &self,
        supervisors: &Supervisors,
        container: &ContainerName,
        inspected: ContainerInspectResponse,
        snapshot: &SnapshotId,
    ) -> Result<Committed, EngineError> {
        let parent_id = inspected.image.clone().unwrap_or_default();
        let parent = self.api.inspect_image(&parent_id).await?.ok_or_else(|| EngineError::NoImage {
            reference: parent_id.clone(),
            reason: format!("the image of {container} is gone"),
        })?;
        let checked = check::check(&self.api, supervisors, container, &inspected).await?;
        let draft = self.draft();
        let (repository, tag) = draft.repository_and_tag();

        let is_flat = flatten::is_needed(&parent);
        let began = Instant::now();
        let (made, files) = if is_flat {
            self.commit_flat(container, &parent, repository, tag, checked.free).await?
        } else {
            let own = inspected.config.unwrap_or_default();
            let image = parent.config.clone().unwrap_or_default();
            let limit = self.time_limit.of(checked.bytes);
            let made = config::commit(&self.api, container.as_str(), &own, image, repository, tag, limit).await;
            (made.map_err(|error| errors::gone(error, container.as_str()))?, checked.bytes)
        };
        self.time_limit.record(files, began.elapsed());

        draft.publish(snapshot).await?;
        let size = self.api.inspect_image(&made).await.ok().flatten().and_then(|image| image.size);
        // Count the whole size of a flattened snapshot, because it shares no layer with its parent.
        let shared = if is_flat { Some(0) } else { parent.size };
        let bytes = size.zip(shared).map(|(size, shared)| u64::try_from(size - shared).unwrap_or(0));
        let bytes = if inspected.driver.as_deref() == Some(COMPRESSING_DRIVER) { bytes.max(files) } else { bytes };
        Ok(Committed { bytes, note: checked.note })
    }
}

fn refused(reason: String) -> EngineError {
    EngineError::Refused { operation: "commit", status: 400, reason }
}

async fn is_running(
    supervisors: &Supervisors,
    container: &ContainerName,
    inspected: &ContainerInspectResponse,
) -> Result<bool, EngineError> {
    match supervisors.is_running(container).await {
        Some(running) => running,
        None => Ok(inspected.state.as_ref().and_then(|state| state.running) == Some(true)),
    }
}
