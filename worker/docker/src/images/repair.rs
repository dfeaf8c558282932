//! Repairs images that lack the blobs of their layers, on the containerd store.
//!
//! A pull skips each layer that is already unpacked, even if its blob is gone (moby#49784). The exchanged snapshots of
//! 0.4.0 keep the layers of a removed base image in that state. An image that is pulled meanwhile cannot be saved, and
//! newer Engines hide its configuration. A pull fetches the blobs only after everything that holds the layer is gone.

use std::collections::{BTreeSet, HashSet};
use std::pin::pin;

use bollard::models::{ImageInspect, ImageSummary};
use futures_util::StreamExt as _;
use longshore_engine::{EngineError, ImageId};
use parking_lot::Mutex;

use super::pull::{IfPresent, Images, discard};
use super::reference::Reference;
use super::{exchanged, saved};
use crate::api::{Api, CONTAINERD_DRIVER, QUESTION, errors};

/// `docker save` writes only the manifests of a damaged image. They are far smaller than this.
const MANIFESTS_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Repairs {
    /// The ids of the images that need no repair, or whose repair has been tried.
    checked: Mutex<HashSet<String>>,
    /// Held during a repair, so that no other repair pulls an image before the layer is gone.
    running: tokio::sync::Mutex<()>,
}

/// A damaged image that a registry has.
struct Damaged {
    id: String,
    tags: Vec<Reference>,
    /// The image's reference by digest.
    source: Reference,
}

impl Images {
    /// Whether an image that the Engine describes should be repaired before its use.
    pub(super) async fn awaits_repair(&self, found: &ImageInspect) -> Result<bool, EngineError> {
        // The Engines that report a descriptor describe no damaged image.
        let may_be_damaged =
            found.descriptor.is_none() && found.graph_driver.as_ref().is_some_and(|it| it.name == CONTAINERD_DRIVER);
        let Some(id) = found.id.as_ref().filter(|_| may_be_damaged) else { return Ok(false) };
        let is_ours = found.repo_tags.iter().flatten().all(|name| name.starts_with("longshore/"));
        if is_ours || self.repairs.checked.lock().contains(id) {
            return Ok(false);
        }
        // Without such a snapshot, any damage has another cause, and might come back after each pull.
        let is_damaged = !self.orphans().await?.is_empty() && lacks_blobs(&self.api, id).await?;
        if !is_damaged {
            self.repairs.checked.lock().insert(id.clone());
        }
        Ok(is_damaged)
    }

    /// Repairs all damaged images if `wanted` is one of them, because each of them holds the layer too. Returns whether
    /// `wanted` was damaged.
    pub(super) async fn repair(&self, wanted: &Reference) -> Result<bool, EngineError> {
        let found = self.api.inspect_image(&wanted.to_string()).await?;
        let is_damaged = match &found {
            Some(found) => self.awaits_repair(found).await?,
            None => lacks_blobs(&self.api, &wanted.to_string()).await?,
        };
        if !is_damaged {
            return Ok(false);
        }
        let _only_one = self.repairs.running.lock().await;
        let repaired = Box::pin(self.pull_damaged_again(wanted, found.as_ref())).await;
        self.repairs.checked.lock().extend(found.and_then(|found| found.id));
        repaired.map(|()| true)
    }

    /// The ids of the snapshots of 0.4.0 whose base image is gone.
    async fn orphans(&self) -> Result<Vec<String>, EngineError> {
        let mut orphans = Vec::new();
        for image in self.api.filter_images(&[("label", exchanged::LABEL), ("label!", exchanged::KEEPS_BASE)]).await? {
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
        let mut suspects = Vec::new();
        // An Engine that describes damaged images does not list them.
        if let Some(ImageInspect { id: Some(id), repo_tags, .. }) = found {
            suspects.push((id, repo_tags.as_deref().unwrap_or_default()));
        } else {
            for image in &all {
                if self.api.inspect_image(&image.id).await?.is_none() {
                    suspects.push((&image.id, &image.repo_tags));
                }
            }
        }
        let mut damaged = Vec::new();
        for (id, names) in suspects {
            if !self.is_in_use(id).await? && lacks_blobs(&self.api, id).await? {
                damaged.extend(self.find_source(id, names, wanted).await);
            }
        }
        if !damaged.iter().any(|image| image.tags.contains(wanted) || image.source == *wanted) {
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
        // Go on after an error, so that each image that was removed is pulled again.
        let mut first_error = Ok(());
        for Damaged { id, tags, source } in &damaged {
            let tags: Vec<_> = tags.iter().map(Reference::to_string).collect();
            tracing::warn!(%source, ?tags, "an image lacks the blobs of its layers, so it is removed and pulled again");
            first_error = first_error.and(discard(&self.api, id).await);
        }
        for image in &damaged {
            first_error = first_error.and(self.pull_back(image).await);
        }
        first_error
    }

    async fn is_in_use(&self, id: &str) -> Result<bool, EngineError> {
        Ok(self.api.list_containers(None).await?.iter().any(|container| container.image_id.as_deref() == Some(id)))
    }

    /// Looks for a repository that has exactly this image. Its tags may have moved since the pull.
    async fn find_source(&self, id: &str, names: &[String], wanted: &Reference) -> Option<Damaged> {
        // The Engine lists a damaged image's id among its names.
        let names = names.iter().filter(|name| *name != id);
        let names: Vec<_> = names.filter_map(|name| Reference::parse(name).ok()).collect();
        let mut repositories: BTreeSet<_> = names.iter().map(Reference::name).collect();
        repositories.retain(|name| !name.starts_with("docker.io/longshore/"));
        if repositories.is_empty() {
            repositories.insert(wanted.name());
        }
        for repository in repositories {
            let source = format!("{repository}@{id}");
            if self.registry_digest(&source).await.is_ok() {
                let tags = names.into_iter().filter(Reference::is_tag).collect();
                return Some(Damaged { id: id.to_owned(), tags, source: Reference::parse(&source).ok()? });
            }
        }
        None
    }

    /// Pulls a removed image, and gives it its tags again.
    async fn pull_back(&self, Damaged { id, tags, source }: &Damaged) -> Result<(), EngineError> {
        let pulled = Box::pin(self.pull_if_needed(source, IfPresent::Repair)).await;
        // An image that is still damaged counts as a failed pull, but must get its tags back too.
        for tag in tags {
            if let Err(error) = self.api.tag_image(id, &tag.to_string()).await {
                return pulled.and(Err(error));
            }
        }
        pulled.map(drop)
    }
}

/// The ordinary image below an exchanged snapshot.
fn base_of(image: &ImageSummary) -> Option<ImageId> {
    exchanged::base_in(&image.labels)?.id
}

/// Whether the Engine has an image, and saves it without its layers.
async fn lacks_blobs(api: &Api, image: &str) -> Result<bool, EngineError> {
    let api = api.clone();
    let image = image.to_owned();
    // A task reads the archive to its end, because Engine 26 keeps the blobs of an interrupted save for ever.
    let read = tokio::spawn(async move {
        let mut pieces = pin!(api.client().export_image(&image));
        let mut archive = Vec::new();
        while let Some(piece) = api.limited("save", QUESTION, async { pieces.next().await.transpose() }).await? {
            if archive.len() < MANIFESTS_BYTES_MAX {
                archive.extend_from_slice(&piece);
            }
        }
        Ok(archive.len() < MANIFESTS_BYTES_MAX && saved::lacks_layers(&archive).unwrap_or(false))
    });
    match read.await.map_err(|error| errors::refused("save", 500, error.to_string()))? {
        Err(EngineError::Refused { .. }) => Ok(false),
        answer => answer,
    }
}
