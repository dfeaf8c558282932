//! Repairs images that lack the blobs of their layers, on the containerd store.
//!
//! A pull skips each layer that is already unpacked, even if its blob is gone (moby#49784). The exchanged snapshots of
//! 0.4.0 keep the layers of a removed base image in that state. An image that is pulled meanwhile cannot be saved, and
//! newer Engines hide its configuration. A pull fetches the blobs only after everything that holds the layer is gone.
//!
//! INVARIANT: an image is removed only while a [`Note`] has its source and its tags.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use bollard::models::{ImageInspect, ImageSummary};
use longshore_engine::{EngineError, Image, ImageId};
use parking_lot::Mutex;

use super::damage::lacks_blobs;
use super::exchanged;
use super::pull::{IfPresent, Puller, discard};
use super::reference::Reference;
use crate::api::{Api, CONTAINERD_DRIVER, errors};
use crate::notes::{Note, RemovedImage, Topic};

pub(super) struct Repairs {
    api: Api,
    puller: Arc<Puller>,
    /// The ids of the images that need no repair, or that cannot be removed and pulled again.
    checked: Mutex<HashSet<String>>,
    /// Held during a repair, so that no other repair pulls an image before the layer is gone.
    running: tokio::sync::Mutex<()>,
}

impl Repairs {
    pub(super) fn new(api: Api, puller: Arc<Puller>) -> Self {
        Self { api, puller, checked: Mutex::default(), running: tokio::sync::Mutex::default() }
    }

    /// Whether an image that the Engine describes should be repaired before its use.
    pub(super) async fn is_needed(&self, found: &ImageInspect) -> Result<bool, EngineError> {
        // The Engines that report a descriptor describe no damaged image.
        let may_be_damaged =
            found.descriptor.is_none() && found.graph_driver.as_ref().is_some_and(|it| it.name == CONTAINERD_DRIVER);
        let Some(id) = found.id.as_ref().filter(|_| may_be_damaged) else { return Ok(false) };
        let is_ours = found.repo_tags.iter().flatten().all(|name| name.starts_with("longshore/"));
        if is_ours || self.checked.lock().contains(id) {
            return Ok(false);
        }
        // Otherwise any damage has another cause, and might come back after each pull.
        let has_cause = !self.orphans().await?.is_empty() || !self.unfinished().await?.is_empty();
        let is_damaged = has_cause && lacks_blobs(&self.api, id).await?;
        if !is_damaged {
            self.checked.lock().insert(id.clone());
        }
        Ok(is_damaged)
    }

    /// Repairs all damaged images if `wanted` is one of them, because each of them holds the layer too. Returns `None`
    /// if `wanted` was not damaged.
    pub(super) async fn repair(&self, wanted: &Reference) -> Result<Option<Image>, EngineError> {
        let found = self.api.inspect_image(&wanted.to_string()).await?;
        let is_damaged = match &found {
            Some(found) => self.is_needed(found).await?,
            None => lacks_blobs(&self.api, &wanted.to_string()).await?,
        };
        if !is_damaged {
            return Ok(None);
        }
        let _only_one = self.running.lock().await;
        Box::pin(self.pull_damaged_again(wanted, found.as_ref())).await?;
        let unfinished = self.unfinished().await?;
        let is_finished = |image: &Image| unfinished.iter().all(|(_, noted)| noted.id != image.id.0);
        let Some(image) = self.puller.look_up(wanted).await?.filter(is_finished) else {
            let reason = format!(
                "{wanted} lacks the blobs of its layers, because Docker does not pull a layer that is already unpacked \
                 (moby#49784); remove it, and the images and containers that share its layers; if `docker images` \
                 does not list them, `docker image prune --all` removes them with all other unused images"
            );
            return Err(EngineError::Refused { operation: "pull", status: 500, reason });
        };
        self.checked.lock().insert(image.id.0.clone());
        Ok(Some(image))
    }

    /// Goes on with the unfinished repairs of all workers. Fails if `wanted` is a name that may still get its image
    /// back.
    pub(super) async fn finish(&self, wanted: Option<&Reference>) -> Result<(), EngineError> {
        let _only_one = self.running.lock().await;
        self.restore_all(wanted).await
    }

    async fn restore_all(&self, wanted: Option<&Reference>) -> Result<(), EngineError> {
        let mut of_wanted = Ok(());
        for (note, image) in self.unfinished().await? {
            let Err(error) = Box::pin(self.restore(&note, &image)).await else { continue };
            if wanted.is_some_and(|it| has_name(&image, it)) && !matches!(error, EngineError::NoImage { .. }) {
                of_wanted = Err(error);
            } else {
                let RemovedImage { source, tags, .. } = &image;
                let volume = note.name();
                tracing::warn!(source, ?tags, volume, %error, "cannot restore an image; remove the volume to give up");
            }
        }
        of_wanted
    }

    /// Pulls a removed image, and gives it its tags again. Its note stays open while it is damaged, because some
    /// Engines do not list a damaged image, and the next repair must remove it too.
    async fn restore(&self, note: &Note, RemovedImage { id, source, tags }: &RemovedImage) -> Result<(), EngineError> {
        let mut is_damaged = lacks_blobs(&self.api, id).await?;
        if !is_damaged {
            let source = Reference::parse(source).map_err(|reason| errors::refused("pull", 500, reason))?;
            let pulled = self.puller.pull_if_needed(&source, IfPresent::Repair).await;
            // The pull of an image that is damaged again can count as failed.
            is_damaged = lacks_blobs(&self.api, id).await?;
            if !is_damaged {
                pulled?;
            }
        }
        for tag in tags {
            // Somebody may have given the tag to another image since.
            if self.api.inspect_image(tag).await?.is_none() {
                self.api.tag_image(id, tag).await?;
            }
        }
        if !is_damaged {
            note.close(&self.api).await;
        }
        Ok(())
    }

    async fn unfinished(&self) -> Result<Vec<(Note, RemovedImage)>, EngineError> {
        let with_image = |note: Note| {
            let Topic::Repair(image) = &note.topic else { return None };
            let image = image.clone();
            Some((note, image))
        };
        Ok(Note::list(&self.api).await?.into_iter().filter_map(with_image).collect())
    }

    /// The ids of the snapshots of 0.4.0 whose base image is gone.
    async fn orphans(&self) -> Result<Vec<String>, EngineError> {
        let mut orphans = Vec::new();
        for image in self.api.filter_images(&[("label", exchanged::LABEL)]).await? {
            let Some(ImageId(base)) = base_of(&image) else { continue };
            if self.api.inspect_image(&base).await?.is_none() {
                orphans.push(image.id);
            }
        }
        Ok(orphans)
    }

    /// `found` describes `wanted`, unless the Engine hides its configuration.
    async fn pull_damaged_again(&self, wanted: &Reference, found: Option<&ImageInspect>) -> Result<(), EngineError> {
        let all = self.api.filter_images(&[]).await?;
        let noted: Vec<_> = self.unfinished().await?.into_iter().map(|(_, image)| image).collect();
        let mut suspects = BTreeMap::new();
        // An Engine that describes damaged images does not list them.
        if let Some(found) = found {
            let mut known = vec![found.clone()];
            for image in &noted {
                known.extend(self.api.inspect_image(&image.id).await?);
            }
            suspects.extend(known.into_iter().filter_map(|it| Some((it.id?, it.repo_tags.unwrap_or_default()))));
        } else {
            for image in &all {
                if self.api.inspect_image(&image.id).await?.is_none() {
                    suspects.insert(image.id.clone(), image.repo_tags.clone());
                }
            }
        }
        let mut damaged = Vec::new();
        for (id, names) in &suspects {
            if !self.is_in_use(id).await? && lacks_blobs(&self.api, id).await? {
                damaged.extend(self.find_source(id, names, wanted).await);
            }
        }
        if !damaged.iter().any(|image| has_name(image, wanted)) {
            return Ok(());
        }
        let is_damaged = |ImageId(base): ImageId| damaged.iter().any(|image| image.id == base);
        let mut snapshots = self.orphans().await?;
        snapshots.extend(all.iter().filter(|image| base_of(image).is_some_and(is_damaged)).map(|it| it.id.clone()));
        for snapshot in snapshots {
            if !self.is_in_use(&snapshot).await? {
                discard(&self.api, &snapshot).await?;
            }
        }
        for image in &damaged {
            if !noted.contains(image) {
                Note::open(&self.api, Topic::Repair(image.clone())).await?;
            }
        }
        let mut removed = Ok(());
        for RemovedImage { id, source, tags } in &damaged {
            tracing::warn!(source, ?tags, "an image lacks the blobs of its layers, so it is removed and pulled again");
            removed = removed.and(discard(&self.api, id).await);
        }
        removed.and(self.restore_all(Some(wanted)).await)
    }

    async fn is_in_use(&self, id: &str) -> Result<bool, EngineError> {
        Ok(self.api.list_containers(None).await?.iter().any(|container| container.image_id.as_deref() == Some(id)))
    }

    /// Looks for a repository that has exactly this image. Its tags may have moved since the pull.
    async fn find_source(&self, id: &str, names: &[String], wanted: &Reference) -> Option<RemovedImage> {
        // The Engine lists a damaged image's id among its names.
        let names = names.iter().filter(|name| *name != id);
        let names: Vec<_> = names.filter_map(|name| Reference::parse(name).ok()).collect();
        let mut repositories: BTreeSet<_> = names.iter().map(Reference::name).collect();
        repositories.retain(|name| {
            !name.starts_with("docker.io/longshore/") && !name.starts_with("docker.io/library/longshore-")
        });
        if repositories.is_empty() {
            repositories.insert(wanted.name());
        }
        for repository in repositories {
            let source = format!("{repository}@{id}");
            if self.puller.registry_digest(&source).await.is_ok() {
                let tags = names.iter().filter(|name| name.is_tag()).map(Reference::to_string).collect();
                return Some(RemovedImage { id: id.to_owned(), source, tags });
            }
        }
        None
    }
}

fn has_name(image: &RemovedImage, name: &Reference) -> bool {
    let name = name.to_string();
    image.source == name || image.tags.contains(&name)
}

/// The ordinary image below an exchanged snapshot.
fn base_of(image: &ImageSummary) -> Option<ImageId> {
    exchanged::base_in(&image.labels)?.id
}
