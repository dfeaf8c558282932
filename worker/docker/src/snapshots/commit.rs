//! Commits containers in which nothing runs.

use bollard::models::{ContainerInspectResponse, ImageInspect};
use longshore_engine::{Committed, ContainerName, EngineError, SnapshotForm, SnapshotWay};
use longshore_protocol::SnapshotId;
use tokio::time::Instant;

use super::draft::Reach;
use super::remove::Snapshots;
use super::{check, flatten};
use crate::api::{CONTAINERD_DRIVER, errors};
use crate::containers::has_own_root;
use crate::images::exchanged;

impl Snapshots {
    /// The image from which a container was created.
    pub(crate) async fn parent_of(
        &self,
        container: &str,
        inspected: &ContainerInspectResponse,
    ) -> Result<ImageInspect, EngineError> {
        let reference = inspected.image.clone().unwrap_or_default();
        let parent = self.api.inspect_image(&reference).await?;
        parent.ok_or_else(|| EngineError::NoImage { reference, reason: format!("the image of {container} is gone") })
    }

    /// Commits a container's files. The caller must ensure that nothing changes them meanwhile.
    pub(crate) async fn commit_files(
        &self,
        container: &ContainerName,
        inspected: ContainerInspectResponse,
        snapshot: &SnapshotId,
        form: SnapshotForm,
    ) -> Result<Committed, EngineError> {
        // The Engine does not see the files of such a container, and would commit it without them.
        if has_own_root(&inspected) {
            return Err(errors::refused("commit", 400, format!("{container} has a root of the worker's own")));
        }
        let parent = self.parent_of(container.as_str(), &inspected).await?;
        let checked = check::check(&self.api, &self.supervisors, container, &inspected).await?;
        let draft = self.draft();

        let has_exchanged = exchanged::base_of(parent.config.as_ref()).is_some();
        let is_flat = flatten::is_needed(&parent) || has_exchanged && form != SnapshotForm::Fastest;
        let began = Instant::now();
        let files = if is_flat {
            self.commit_flat(container.as_str(), &parent, &draft, checked.free).await?
        } else {
            let own = inspected.config.unwrap_or_default();
            let image = parent.config.clone().unwrap_or_default();
            let limit = self.time_limit.of(checked.bytes);
            let made = Box::pin(self.commit_as(container.as_str(), &own, image, &draft, limit)).await;
            made.map_err(|error| errors::gone(error, container.as_str()))?;
            checked.bytes
        };
        self.time_limit.record(files, began.elapsed());

        let size = self.api.inspect_exactly(draft.name()).await.ok().flatten().and_then(|image| image.size);
        draft.publish(snapshot, if has_exchanged && !is_flat { Reach::ThisEngine } else { Reach::Anywhere }).await?;
        // Count the whole size of a flattened snapshot, because it shares no layer with its parent.
        let shared = if is_flat { Some(0) } else { parent.size };
        let bytes = size.zip(shared).map(|(size, shared)| u64::try_from(size - shared).unwrap_or(0));
        // The containerd store reports only the size of an image's compressed layers, although it also keeps the
        // unpacked files.
        let bytes = if inspected.driver.as_deref() == Some(CONTAINERD_DRIVER) { bytes.max(files) } else { bytes };
        Ok(Committed { bytes, note: checked.note, way: SnapshotWay::Ordinary })
    }
}
