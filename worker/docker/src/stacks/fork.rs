//! Makes a snapshot of a sandbox, which keeps its files. The layer is a copy of its upper directory.

use longshore_engine::{Committed, ContainerName, EngineError, SnapshotForm};
use longshore_protocol::SnapshotId;
use longshore_supervisor::overlay::{Freeze, LayerStore, Survey};
use longshore_supervisor::wire::Contents;
use uuid::Uuid;

use super::seal::{new_layer_id, publish};
use crate::api::BOOT_ID;
use crate::parts::Parts;
use crate::snapshots;

/// The caller keeps the sandbox's processes suspended.
pub(crate) async fn fork(
    parts: &Parts,
    container: &ContainerName,
    snapshot: &SnapshotId,
) -> Result<Committed, EngineError> {
    let (supervisors, form) = (&parts.supervisors, SnapshotForm::Fastest);
    let Some(rooted) = supervisors.rooted(container.as_str()) else {
        let inspected = parts.api.inspect(container.as_str()).await?;
        return Box::pin(parts.snapshots.commit_files(container, inspected, snapshot, form)).await;
    };
    let original = || rooted.holder.clone();
    let (listed, surveyed) = (original(), original());
    let (listing, Survey { contents, stored_bytes }) = tokio::try_join!(
        supervisors.in_mounter(|store| store.list(listed)),
        supervisors.in_mounter(|store| store.survey_holder(surveyed))
    )?;
    snapshots::check_names(&contents, container)?;
    // The copy keeps holes.
    snapshots::assess(&Contents { bytes: stored_bytes, sparse: Vec::new(), ..contents })?;

    let holder = Uuid::new_v4().simple().to_string();
    let (copy, of, has_renamed) = (holder.clone(), original(), listing.is_some_and(|listing| listing.has_renamed));
    // `_held` keeps the layer until it has the snapshot's name. The sync below also has to write what the sandbox has
    // written, so that is done during the copy.
    let (_held, ()) = tokio::try_join!(
        supervisors.in_mounter(move |store| store.hold_copy(copy, of, has_renamed)),
        supervisors.in_store(LayerStore::sync)
    )?;
    let frozen = holder.clone();
    let stack =
        supervisors.in_store(|store| store.freeze(frozen, new_layer_id(), BOOT_ID.clone(), Freeze::Take)).await?;
    // Only the copy has the files of renamed directories.
    let surveyed = holder.clone();
    let ((), survey) = tokio::try_join!(
        supervisors.in_store(LayerStore::sync),
        supervisors.in_store(|store| store.survey_holder(surveyed))
    )?;
    supervisors.in_store(|store| store.keep(holder)).await?;
    let way = Box::pin(publish(parts, &stack, false, snapshot, form, supervisors.scratch()?)).await?;
    Ok(Committed { bytes: Some(survey.stored_bytes), note: None, way })
}
