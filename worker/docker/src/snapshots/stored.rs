//! The snapshots whose layers are in the worker's own store, and the images that they rest on.
//!
//! Such an image has a tag in [`BASES`] for as long as a layer rests on it. So it outlives the name by which a step has
//! found it. A prune of all unused images still removes it, and the snapshots on it then go too.

use std::collections::HashSet;

use bollard::models::ImageInspect;
use longshore_engine::{EngineError, SnapshotForm};
use longshore_protocol::SnapshotId;
use longshore_supervisor::overlay::{Inventory, LayerStore, Removal, Stack};

use super::remove::Snapshots;
use crate::api::errors::lacks_layer;
use crate::images::{EMPTY_IMAGE, ensure_empty_image};
use crate::supervised::BASES;

/// Ends the tag of an image that had no name.
const UNNAMED: &str = "-unnamed";

/// A stack is referred to by this prefix and the id of its top layer, as an image is by its id.
const LAYER: &str = "longshore-layer:";

pub(crate) fn reference_of(stack: &Stack) -> String {
    format!("{LAYER}{}", stack.top())
}

pub(crate) fn has_form(stack: &Stack, form: SnapshotForm) -> bool {
    match form {
        SnapshotForm::Fastest => true,
        SnapshotForm::Copies => stack.is_copy,
        SnapshotForm::Ordinary => false,
    }
}

pub(crate) fn is_stack(reference: &str) -> bool {
    reference.starts_with(LAYER)
}

impl Snapshots {
    /// Finds a snapshot in the store, by its name or its [reference](reference_of). It hides an image of that name.
    pub(crate) async fn stack(&self, reference: &str) -> Result<Option<Stack>, EngineError> {
        let found = if let Some(layer) = reference.strip_prefix(LAYER).map(str::to_owned) {
            self.supervisors.in_any_store(|store| store.find_layer(layer)).await?
        } else if SnapshotId::is_named_by(reference) && !SnapshotId(reference.to_owned()).is_image() {
            let name = reference.to_owned();
            self.supervisors.in_any_store(|store| store.find(name)).await?
        } else {
            None
        };
        Ok(found.flatten())
    }

    /// Inspects the image that a reference names, or that its stack rests on.
    pub(crate) async fn resolve(&self, reference: &str) -> Result<(ImageInspect, Option<Stack>), EngineError> {
        let no_image = |reason: &str| EngineError::NoImage { reference: reference.to_owned(), reason: reason.into() };
        let Some(stack) = self.stack(reference).await? else {
            return Ok((self.api.inspect_image(reference).await?.ok_or_else(|| no_image("it is not here"))?, None));
        };
        let base = self.api.inspect_image(&stack.base.id).await?;
        Ok((base.ok_or_else(|| no_image("the image below it has been removed"))?, Some(stack)))
    }

    /// Whether the store or the Engine has a snapshot, even a damaged one.
    pub(crate) async fn exists(&self, snapshot: &SnapshotId) -> Result<bool, EngineError> {
        Ok(self.stack(snapshot.as_str()).await?.is_some() || self.has_image(snapshot.as_str()).await?)
    }

    async fn has_image(&self, reference: &str) -> Result<bool, EngineError> {
        match self.api.inspect_image(reference).await {
            Err(error) if lacks_layer(&error) => Ok(true),
            found => Ok(found?.is_some()),
        }
    }

    /// Gives a stack, which a holder must be keeping, a snapshot's name.
    pub(crate) async fn name_stack(&self, stack: &Stack, snapshot: &SnapshotId) -> Result<(), EngineError> {
        let (layer, name) = (stack.top().to_owned(), snapshot.to_string());
        self.supervisors.in_store(|store| store.give_name(layer, name)).await
    }

    /// Removes a snapshot from the store. Returns whether it was there.
    pub(super) async fn remove_stack(&self, snapshot: &SnapshotId, removal: Removal) -> Result<bool, EngineError> {
        let name = snapshot.to_string();
        let was_there = self.supervisors.in_any_store(move |store| store.remove(name, removal)).await? == Some(true);
        if was_there {
            self.release_bases().await?;
        }
        Ok(was_there)
    }

    /// Tags an image on which a layer now rests.
    pub(crate) async fn hold_base(&self, id: &str) -> Result<(), EngineError> {
        let Some(image) = self.api.inspect_image(id).await? else { return Ok(()) };
        let names: Vec<_> = [image.repo_tags, image.repo_digests].into_iter().flatten().flatten().collect();
        let tag = tag_of(id) + if names.is_empty() { UNNAMED } else { "" };
        if names.iter().any(|name| name.starts_with(&tag_of(id))) { Ok(()) } else { self.api.tag_image(id, &tag).await }
    }

    /// Removes a tag in [`BASES`]. Removing an image's last name deletes it, so one that had no name first loses the
    /// tag to another image.
    async fn untag_base(&self, tag: &str) -> Result<(), EngineError> {
        if tag.ends_with(UNNAMED) && self.image_id(tag).await?.is_some() {
            ensure_empty_image(&self.api).await?;
            self.api.tag_image(EMPTY_IMAGE, tag).await?;
        }
        self.remove_name(tag).await
    }

    /// Untags the images on which no layer rests any more.
    pub(crate) async fn release_bases(&self) -> Result<(), EngineError> {
        for id in self.supervisors.in_any_store(LayerStore::unused_bases).await?.unwrap_or_default() {
            for suffix in ["", UNNAMED] {
                Box::pin(self.untag_base(&(tag_of(&id) + suffix))).await?;
            }
            // Another worker may have put a layer on the image meanwhile, and tagged it just before.
            let base = id.clone();
            if !self.supervisors.in_store(|store| store.forget_base(base)).await? {
                self.hold_base(&id).await?;
            }
        }
        Ok(())
    }

    /// Removes the snapshots that rested on an image which is gone.
    pub(super) async fn remove_stacks_on(&self, id: &str) -> Result<(), EngineError> {
        let id = id.to_owned();
        self.supervisors.in_any_store(|store| store.remove_on(id)).await.map(drop)
    }

    /// Lists the store, after deleting what has lost its container or its image.
    pub(crate) async fn inventory(&self) -> Result<Inventory, EngineError> {
        let Some(found) = self.supervisors.in_any_store(LayerStore::inventory).await? else {
            return Box::pin(self.release_bases_of_pruned_store()).await.map(|()| Inventory::default());
        };
        // List the containers after the holders, because a container exists before its holder does.
        let mut holders: HashSet<_> = found.holders.iter().cloned().collect();
        if !holders.is_empty() {
            for container in self.api.list_containers(Some(("name", "longshore."))).await? {
                holders.remove(&container.id.unwrap_or_default());
            }
        }
        for holder in holders {
            self.supervisors.in_store(|store| store.remove_holder(holder, false)).await?;
        }
        let mut has_lost = false;
        for base in &found.bases {
            if !self.has_image(base).await? {
                self.remove_stacks_on(base).await?;
                has_lost = true;
            }
        }
        self.release_bases().await?;
        if has_lost { self.supervisors.in_store(LayerStore::inventory).await } else { Ok(found) }
    }

    /// For those who make room. If the disk is too full for the mounter to start, they must still find the images.
    pub(super) async fn inventory_unless_full(&self) -> Result<Inventory, EngineError> {
        let found = Box::pin(self.inventory()).await;
        if matches!(found, Err(EngineError::DiskFull { .. })) { Ok(Inventory::default()) } else { found }
    }

    async fn release_bases_of_pruned_store(&self) -> Result<(), EngineError> {
        if !self.api.is_local() {
            return Ok(());
        }
        let names = self.api.list_images(BASES).await?.into_iter().flat_map(|image| image.repo_tags);
        let tags: Vec<_> = names.filter(|name| name.split(':').next() == Some(BASES)).collect();
        if !tags.is_empty() && matches!(self.supervisors.store_directory().await, Ok(None)) {
            for tag in tags {
                self.untag_base(&tag).await?;
            }
        }
        Ok(())
    }
}

fn tag_of(id: &str) -> String {
    format!("{BASES}:{}", id.trim_start_matches("sha256:"))
}
