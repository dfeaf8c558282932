//! Tracks when snapshots were last used (P27), by tagging them again when they are used. The Engine stores the time at
//! which an image was last tagged. That time survives a restart of the worker, and is visible to all workers of the
//! Engine. For a stack, the store has that time.

use bollard::models::ImageInspect;
use longshore_engine::EngineError;
use longshore_engine::layers::SnapshotInfo;
use longshore_protocol::SnapshotId;

use super::listing;
use super::remove::Snapshots;
use crate::api::errors::lacks_layer;
use crate::api::local_name;

impl Snapshots {
    /// Tags a snapshot again with its current name, which updates its time of last use.
    pub(crate) async fn touch(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        let name = snapshot.to_string();
        if self.supervisors.in_any_store(|store| store.touch(name)).await? == Some(true) {
            return Ok(());
        }
        let _name = self.names.lock(vec![snapshot.clone()]).await;
        for name in [&local_name(snapshot), snapshot.as_str()] {
            match self.api.tag_image(name, name).await {
                Err(EngineError::Refused { status: 404, .. }) => {}
                answer => return answer,
            }
        }
        Ok(())
    }

    /// Lists the snapshots with their times of last use, least recently used first.
    pub(crate) async fn describe(&self) -> Result<Vec<SnapshotInfo>, EngineError> {
        let stacks = self.inventory_unless_full().await?.snapshots.into_iter();
        let mut found: Vec<_> =
            stacks.map(|(id, used_at_ms)| SnapshotInfo { id: SnapshotId(id), used_at_ms }).collect();
        for listed in self.api.list_images("longshore/*").await? {
            let image = match self.api.inspect_image(&listed.id).await {
                // A damaged snapshot gets no timestamps, so that it is evicted first.
                Err(error) if lacks_layer(&error) => Some(ImageInspect::default()),
                image => image?,
            };
            let Some(image) = image else { continue };
            let times = [image.metadata.and_then(|metadata| metadata.last_tag_time), image.created];
            let used_at_ms = times.iter().flatten().find_map(|time| unix_ms(time)).unwrap_or(0);
            found.extend(listing::snapshots(listed.repo_tags).map(|id| SnapshotInfo { id, used_at_ms }));
        }
        found.sort_by_key(|info| info.used_at_ms);
        Ok(found)
    }
}

/// Parses a timestamp into ms since the Unix epoch. Returns `None` if it is invalid or in the year 1, which the Engine
/// uses for "never".
fn unix_ms(time: &str) -> Option<u64> {
    u64::try_from(time.parse::<jiff::Timestamp>().ok()?.as_millisecond()).ok()
}
