//! Copies the files of a container that runs on roots of the worker's own, so that `debug` can show what a step has
//! failed with. The Engine's commit would lack those files.

use bollard::models::ContainerInspectResponse;
use longshore_engine::layers::{LayerFormat, LayerReader};
use longshore_engine::{Committed, ContainerName, EngineError, SnapshotWay};
use longshore_protocol::SnapshotId;
use longshore_supervisor::overlay::Root;

use crate::layers::{NewLayer, load_above, measure};
use crate::parts::Parts;
use crate::snapshots::{self, Reach};

/// Loads the upper directory of an idle or stopped container as a layer on top of the container's image.
pub(super) async fn commit(
    parts: &Parts,
    container: &ContainerName,
    inspected: &ContainerInspectResponse,
    snapshot: &SnapshotId,
) -> Result<Committed, EngineError> {
    let parent = parts.snapshots.parent_of(container.as_str(), inspected).await?;
    let upper = Root::upper_of(container.as_str());
    let survey = parts.supervisors.in_roots(|store| store.survey(upper)?.wait()).await?;
    snapshots::check_names(&survey.contents, container)?;
    snapshots::check_holes(&survey)?;

    // Pack the layer twice, because a load needs its size and digest in advance. That takes no disk space.
    let (diff_id, bytes) = measure(pack(parts, container).await?).await?;
    let layer = NewLayer { diff_id, bytes, tar: pack(parts, container).await? };
    let draft = parts.snapshots.draft();
    load_above(&parts.api, &parts.next_load, draft.name(), &parent, layer).await?;
    draft.publish(snapshot, Reach::ThisEngine).await?;
    Ok(Committed { bytes: Some(survey.contents.bytes), note: None, way: SnapshotWay::Ordinary })
}

async fn pack(parts: &Parts, container: &ContainerName) -> Result<LayerReader, EngineError> {
    let upper = Root::upper_of(container.as_str());
    Ok(Box::new(parts.supervisors.in_roots(|store| store.pack(upper, LayerFormat::Tar)).await?))
}
