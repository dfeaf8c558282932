//! A snapshot gets its name only when its files are on the disk. Until then it is a *draft*, named
//! `longshore-draft:<worker>.<random>`. So a power cut can damage only an image that no step will ever look for.

use longshore_engine::EngineError;
use longshore_protocol::{SnapshotId, WorkerId};
use longshore_supervisor::overlay::Removal;
use uuid::Uuid;

use super::remove::Snapshots;
use crate::api::{errors, local_name};
use crate::images::sync_image;

const DRAFTS: &str = "longshore-draft";

/// A *placeholder* of 0.4.0 is a draft with this word and half of its container's id instead of the random part. It may
/// have the only copy of the container's files, so it is not abandoned while the container exists.
const OF_CONTAINER: &str = ".of-";

/// Where an image can be used, which decides its name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    Anywhere,
    /// The image rests on layers that 0.4.0 has [exchanged](crate::images::exchanged).
    ThisEngine,
}

/// The temporary name for an image that is being committed or loaded. If this is dropped before it is published, a
/// later [`Snapshots::remove_unused`] removes the image.
pub(crate) struct Draft<'a> {
    snapshots: &'a Snapshots,
    name: String,
    /// Whether the Engine is known to have no image of this name any more.
    is_removed: bool,
}

impl Snapshots {
    pub(crate) fn draft(&self) -> Draft<'_> {
        let name = format!("{DRAFTS}:{}.{}", self.api.worker(), Uuid::new_v4().simple());
        self.removed.lock().open_drafts.insert(name.clone());
        Draft { snapshots: self, name, is_removed: false }
    }

    /// Whether 0.4.0 has left a placeholder for the container with this id.
    pub(crate) async fn has_placeholder(&self, id: &str) -> Result<bool, EngineError> {
        let name = format!("{DRAFTS}:{}{OF_CONTAINER}{}", self.api.worker(), &id[..id.len() / 2]);
        Ok(self.api.inspect_exactly(&name).await?.is_some())
    }

    /// Gives an image, whose files must be on the disk, a snapshot's name. An older image of that snapshot is removed.
    async fn give_name(&self, image: &str, snapshot: &SnapshotId, reach: Reach) -> Result<(), EngineError> {
        let local = local_name(snapshot);
        let name = if reach == Reach::ThisEngine { &local } else { snapshot.as_str() };
        let _name = self.names.lock(vec![snapshot.clone()]).await;
        let replaced = self.image_id(name).await?;
        match self.api.tag_image(image, name).await {
            // Somebody has pruned the image. Report status 500, so that the caller retries and creates the image again.
            Err(EngineError::Refused { status: 404, reason, .. }) => return Err(errors::refused("tag", 500, reason)),
            tagged => tagged?,
        }
        if let Some(replaced) = replaced
            && let Err(error) = Box::pin(self.remove_if_unnamed(&replaced)).await
        {
            tracing::warn!(%snapshot, image = replaced, %error, "the replaced snapshot could not be removed");
        }
        Box::pin(self.remove_stack(snapshot, Removal::Replaced)).await?;
        if reach == Reach::Anywhere { Box::pin(self.remove_name(&local)).await } else { Ok(()) }
    }

    /// Removes the drafts (unfinished snapshots) that the selected workers have abandoned. Otherwise the Engine could
    /// reuse a draft's damaged layer for a snapshot with the same content.
    pub(crate) async fn remove_drafts(&self, of_worker: impl Fn(&WorkerId) -> bool) -> Result<(), EngineError> {
        for name in self.abandoned_drafts(of_worker).await? {
            self.remove_image(&name).await?;
        }
        Ok(())
    }

    /// Gives up all snapshots that are being written, so that [`remove_drafts`](Self::remove_drafts) removes them too.
    /// After a power cut of a remote Engine, their requests can hang for minutes before they fail.
    pub(crate) fn abandon_drafts(&self) {
        self.removed.lock().open_drafts.clear();
    }

    pub(super) async fn abandoned_drafts(
        &self,
        of_worker: impl Fn(&WorkerId) -> bool,
    ) -> Result<Vec<String>, EngineError> {
        let names = self.api.list_images(DRAFTS).await?.into_iter().flat_map(|image| image.repo_tags);
        let of_workers = names.filter(|name| owner(name).is_some_and(|worker| of_worker(&worker)));
        let closed: Vec<_> = of_workers.filter(|name| !self.removed.lock().open_drafts.contains(name)).collect();
        let mut abandoned = Vec::new();
        for name in closed {
            if let Some((_, container)) = name.split_once(OF_CONTAINER)
                && !self.api.list_containers(Some(("id", container))).await?.is_empty()
            {
                continue;
            }
            abandoned.push(name);
        }
        Ok(abandoned)
    }
}

impl Draft<'_> {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn repository_and_tag(&self) -> (&str, &str) {
        (DRAFTS, &self.name[DRAFTS.len() + 1..])
    }

    /// Syncs the image and gives it the snapshot's name. An older image with that name is removed.
    pub(crate) async fn publish(self, snapshot: &SnapshotId, reach: Reach) -> Result<(), EngineError> {
        let named = match Box::pin(sync_image(&self.snapshots.api, &self.name)).await {
            Ok(()) => Box::pin(self.snapshots.give_name(&self.name, snapshot, reach)).await,
            failed => failed,
        };
        // Removing the draft's name makes the Engine sync its list of names, so the new name becomes durable too.
        self.remove().await;
        named
    }

    /// Removes the temporary name, and the image unless it was published.
    pub(crate) async fn remove(mut self) {
        match Box::pin(self.snapshots.remove_image(&self.name)).await {
            Ok(()) => self.is_removed = true,
            Err(error) => tracing::debug!(draft = self.name, %error, "cannot remove an unfinished snapshot yet"),
        }
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        let mut removed = self.snapshots.removed.lock();
        removed.open_drafts.remove(&self.name);
        if !self.is_removed {
            removed.names.insert(std::mem::take(&mut self.name));
        }
    }
}

/// Returns the worker that a draft's name refers to, or `None` if this is not the name of a draft.
fn owner(name: &str) -> Option<WorkerId> {
    let (worker, _random) = name.strip_prefix(DRAFTS)?.strip_prefix(':')?.split_once('.')?;
    worker.parse().ok()
}
