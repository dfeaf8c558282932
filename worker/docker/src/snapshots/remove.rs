//! Removes snapshots. The Engine keeps an image as long as a container uses it; such a snapshot loses its name at once,
//! and is removed with its last container.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use longshore_engine::locks::Locks;
use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::SnapshotId;
use longshore_supervisor::overlay::Removal;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::time_limit::TimeLimit;
use crate::api::{Api, errors, local_name};
use crate::supervised::Supervisors;

/// The repository to which a removed snapshot is renamed while a container still uses it. Only
/// [`Snapshots::remove_unused`] looks for images in this repository.
const REMOVED: &str = "longshore-removed";

/// How many times to try renaming a snapshot that is in use. A concurrent removal of a container can delete the
/// [`REMOVED`] name before the snapshot has lost its original name, as parallel tests have shown. That will not happen
/// this many times in a row.
const RENAME_TRIES: u32 = 5;

/// How often to list the snapshots that are waiting to be deleted, in order to find those that another worker has
/// marked. That worker tries to delete them too. Listing 400 images took a busy Engine 0.3 s, which is too slow to
/// repeat for each removed container.
const LIST_EVERY: Duration = Duration::from_mins(1);

/// Manages the snapshots of an Engine. Clones share the list of snapshots that are waiting to be deleted.
#[derive(Clone)]
pub(crate) struct Snapshots {
    pub(super) api: Api,
    /// One lock for each snapshot. Without it, a snapshot that is tagged during its removal could get its name back.
    pub(super) names: Arc<Locks<SnapshotId>>,
    pub(super) time_limit: TimeLimit,
    pub(super) supervisors: Arc<Supervisors>,
    pub(super) removed: Arc<Mutex<Removed>>,
}

/// Tracks removed snapshots whose images could not be deleted yet, because they were still in use.
#[derive(Default)]
pub(super) struct Removed {
    pub(super) names: BTreeSet<String>,
    /// The drafts (unfinished snapshots) that this process is still writing. All other drafts of its worker are
    /// abandoned.
    pub(super) open_drafts: BTreeSet<String>,
    listed: Option<Instant>,
    /// Maps each stopped container that is kept for debugging to the name that its image would have in the `REMOVED`
    /// repository. The worker does not try to delete that image while the container exists, which may be for an hour.
    /// Each try would fail, and cost a step an API call.
    held: BTreeMap<ContainerName, String>,
}

impl Removed {
    fn free(&self) -> Vec<String> {
        self.names.iter().filter(|name| self.held.values().all(|held| held != *name)).cloned().collect()
    }

    /// Whether it is time to list the images that are waiting to be deleted. Only one caller gets `true`.
    fn is_listing_due(&mut self) -> bool {
        let due = self.listed.is_none_or(|listed| listed.elapsed() >= LIST_EVERY);
        if due {
            self.listed = Some(Instant::now());
        }
        due
    }
}

impl Snapshots {
    pub(crate) fn new(api: Api, supervisors: Arc<Supervisors>) -> Self {
        Self { api, names: Arc::default(), time_limit: TimeLimit::default(), supervisors, removed: Arc::default() }
    }

    /// Records that a container will stay for a long time, so its image cannot be deleted.
    pub(crate) fn hold(&self, container: &ContainerName, image_id: &str) {
        let name = format!("{REMOVED}:{}", image_id.trim_start_matches("sha256:"));
        self.removed.lock().held.insert(container.clone(), name);
    }

    /// Records that a container was removed and no longer holds its image.
    pub(crate) fn release(&self, container: &ContainerName) {
        self.removed.lock().held.remove(container);
    }

    /// Removes a snapshot's name, and the image unless something still needs it.
    pub(crate) async fn remove(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        let _name = self.names.lock(vec![snapshot.clone()]).await;
        // The images go even if the store is out of reach, because that may be for lack of space.
        let stack = self.remove_stack(snapshot, Removal::Gone).await;
        // Only a cached snapshot is made more than once, and so can be both a stack and an image.
        if matches!(stack, Ok(true)) && !snapshot.is_cached() {
            return Ok(());
        }
        self.remove_name(&local_name(snapshot)).await?;
        self.remove_name(snapshot.as_str()).await?;
        // The image's last container may have been removed before the image got its `REMOVED` name, so try deleting the
        // image now.
        self.remove_unused().await.and(stack.map(drop))
    }

    /// Removes one name, even if a container uses its image.
    pub(super) async fn remove_name(&self, name: &str) -> Result<(), EngineError> {
        for _ in 0..RENAME_TRIES {
            match self.remove_image(name).await {
                Err(EngineError::Refused { status: 409, .. }) => {} // a container uses it
                removed => return removed,
            }
            let Some(id) = self.image_id(name).await? else { return Ok(()) };
            // Give the image a second name first. If an image has two names, the Engine removes one of them without
            // checking whether the image is in use.
            self.name_removed(&id).await?;
        }
        self.remove_image(name).await
    }

    /// The id of the image that has exactly this name.
    pub(crate) async fn image_id(&self, name: &str) -> Result<Option<String>, EngineError> {
        match self.api.inspect_exactly(name).await {
            // Find an image that has lost a layer by listing images. That is slower than inspecting it, but does not
            // read the layers.
            Err(error) if errors::lacks_layer(&error) => {
                Ok(self.api.list_images(name).await?.pop().map(|image| image.id))
            }
            found => Ok(found?.and_then(|image| image.id)),
        }
    }

    /// Tags an image in the `REMOVED` repository, which marks it for deletion once no container uses it.
    async fn name_removed(&self, image_id: &str) -> Result<(), EngineError> {
        let name = format!("{REMOVED}:{}", image_id.trim_start_matches("sha256:"));
        match self.api.tag_image(image_id, &name).await {
            Ok(()) => {
                self.removed.lock().names.insert(name);
                Ok(())
            }
            // A missing image is not an error: its last container has ended meanwhile, and the image was removed.
            Err(EngineError::Refused { status: 404, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Deletes the images of removed snapshots that nothing uses any more. This is called after a container or a
    /// snapshot is removed, since it may have been an image's last user. Images whose worker has died are found by a
    /// listing: at the first call of each process, then once a minute, and at its [`end`](Self::end).
    pub(crate) async fn remove_unused(&self) -> Result<(), EngineError> {
        let is_listing_due = self.removed.lock().is_listing_due();
        if is_listing_due {
            // Look for abandoned drafts (unfinished snapshots) too. One can appear at any time, because the Engine
            // finishes a commit even if its caller has died.
            let drafts = self.abandoned_drafts(|worker| worker.as_str() == self.api.worker());
            let (found, drafts) = tokio::try_join!(self.api.list_images(REMOVED), Box::pin(drafts))?;
            self.removed.lock().names.extend(drafts);
            self.removed.lock().names.extend(found.into_iter().flat_map(|image| image.repo_tags));
        }
        let names = self.removed.lock().free();
        for name in names {
            match self.remove_image(&name).await {
                Ok(()) => drop(self.removed.lock().names.remove(&name)),
                Err(EngineError::Refused { status: 409, .. }) => {} // still in use
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Runs [`remove_unused`](Self::remove_unused) one last time, with a fresh listing. Another worker of this Engine
    /// may have removed a snapshot that one of our containers was using, and may have stopped since. Nobody else would
    /// then delete that image.
    pub(crate) async fn end(&self) {
        self.removed.lock().listed = None;
        if let Err(error) = self.remove_unused().await {
            tracing::warn!(%error, "a removed snapshot may still be here");
        }
    }

    /// Deletes an image if it has no name. If the image is still in use, it gets a [`REMOVED`] name instead, so that it
    /// is deleted later.
    pub(crate) async fn remove_if_unnamed(&self, image_id: &str) -> Result<(), EngineError> {
        let Some(image) = self.api.inspect_image(image_id).await? else { return Ok(()) };
        if image.repo_tags.is_some_and(|tags| !tags.is_empty()) {
            return Ok(());
        }
        match self.api.remove_image(image_id, false).await {
            Err(EngineError::Refused { status: 409, .. }) => self.name_removed(image_id).await, // in use
            deleted => deleted.map(drop),
        }
    }

    /// Untags an image. If that was the image's last name, the image and its unnamed parents are deleted. Also succeeds
    /// if there is no such image.
    pub(crate) async fn remove_image(&self, name: &str) -> Result<(), EngineError> {
        let deleted = self.api.remove_image(name, false).await?;
        // Delete the image again by its id. If another image was derived from it, the containerd store reports it as
        // deleted but keeps it forever. Deleting it is safe, because the derived image has all of its layers. In other
        // stores the image is already gone.
        match deleted.into_iter().find_map(|item| item.deleted) {
            Some(id) => self.remove_if_unnamed(&id).await,
            None => Ok(()),
        }
    }
}
