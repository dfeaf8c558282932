//! A placeholder image is a container's image plus one layer that holds only a marker file.

use std::path::Path;
use std::time::Duration;

use bollard::models::{ContainerInspectResponse, ImageInspect};
use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use longshore_engine::EngineError;
use longshore_engine::layers::Digest;
use longshore_supervisor::overlay::{Exchange, LayerIds, PlaceholderLayer};
use longshore_supervisor::wire::MARKER;
use uuid::Uuid;

use crate::api::{Api, REMOVE_FILES};
use crate::images::{layered, with_unstarted};
use crate::layers::load_above;
use crate::parts::Parts;
use crate::snapshots;

/// The pause between two syncs while a layer is written. A child step then waits only for what was written last.
const SYNC_EVERY: Duration = Duration::from_secs(1);

/// A container, its image, and the name of its placeholder image.
pub(super) struct Subject<'a> {
    pub(super) container: &'a str,
    pub(super) inspected: ContainerInspectResponse,
    pub(super) parent: ImageInspect,
    pub(super) draft: String,
}

impl<'a> Subject<'a> {
    pub(super) async fn inspect(parts: &Parts, container: &'a str) -> Result<Box<Self>, EngineError> {
        let inspected = parts.api.inspect(container).await?;
        snapshots::check_engines_root(container, &inspected)?;
        let parent = parts.snapshots.parent_of(container, &inspected).await?;
        let draft = parts.snapshots.draft_of_container(inspected.id.as_deref().unwrap_or_default());
        Ok(Box::new(Self { container, inspected, parent, draft }))
    }

    /// Describes the exchange of the running container's files for `layer`.
    pub(super) async fn exchange(&self, parts: &Parts, layer: PlaceholderLayer) -> Result<Exchange, EngineError> {
        let overlay = parts.supervisors.plain_overlay(self.container, &self.inspected).await?;
        let image_layers = layered::diff_ids(&self.parent).unwrap_or_default().len();
        Ok(Exchange { overlay, image_layers, layer })
    }
}

/// Loads a placeholder image on top of `parent`, under the name `draft`.
pub(super) async fn create(parts: &Parts, parent: &ImageInspect, draft: &str) -> Result<PlaceholderLayer, EngineError> {
    let (layer, tar) = add_layer(&mut layered::diff_ids(parent).unwrap_or_default(), None);
    load_above(&parts.api, &parts.next_load, draft, parent, tar.into()).await.map(|()| layer)
}

/// Puts a new placeholder on top of `layers`, and returns it with its tar. A copy of a layer has an `origin`.
pub(super) fn add_layer(layers: &mut Vec<Digest>, origin: Option<&Digest>) -> (PlaceholderLayer, Bytes) {
    let secret = Uuid::new_v4().simple().to_string();
    let tar = tar_of(MARKER, &secret);
    let diff_id = Digest::of(&tar);
    let ids = LayerIds {
        diff_id: diff_id.to_string(),
        parent: layers.last().map(Digest::to_string).unwrap_or_default(),
        origin: origin.unwrap_or(&diff_id).to_string(),
    };
    layers.push(diff_id);
    (PlaceholderLayer { secret, ids }, tar)
}

/// Swaps the placeholder's directory with the container's. The container must be idle, and must end before anything
/// uses the image, because its root is still mounted on the same files.
pub(super) async fn fill(parts: &Parts, exchange: Exchange) -> Result<(), EngineError> {
    let home = exchange.overlay.home().to_owned();
    parts.supervisors.in_layers(&home, |store| store.swap(exchange)).await
}

pub(super) async fn sync(parts: &Parts, home: &Path) -> Result<(), EngineError> {
    let directory = home.to_owned();
    parts.supervisors.in_layers(home, |store| store.sync(directory)).await
}

/// Syncs the disk now and then. Returns only after a failure.
pub(super) async fn keep_syncing(parts: &Parts, home: &Path) {
    // One task syncs for all containers, because they share the file system.
    let _only_one = parts.syncing.lock().await;
    loop {
        tokio::time::sleep(SYNC_EVERY).await;
        if sync(parts, home).await.is_err() {
            return;
        }
    }
}

/// Asks the Engine whether a new container of this image has a file.
pub(super) async fn has_file(api: &Api, image: &str, name: &str) -> Result<bool, EngineError> {
    let options = DownloadFromContainerOptionsBuilder::new().path(&format!("/{name}")).build();
    let look = |api: Api, container: String| async move {
        let call = api.client().download_from_container(&container, Some(options)).try_for_each(async |_| Ok(()));
        match api.limited("archive", REMOVE_FILES, call).await {
            // The Engine gives the same status if somebody has pruned the container.
            Err(EngineError::Refused { status: 404, .. }) => api.inspect(&container).await.map(|_| false),
            found => found.map(|()| true),
        }
    };
    with_unstarted(api, image, Vec::new(), look).await
}

/// A tar with one small file of root's.
pub(super) fn tar_of(name: &str, content: &str) -> Bytes {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(content.len() as u64);
    let mut tar = tar::Builder::new(Vec::new());
    let written = tar.append_data(&mut header, name, content.as_bytes()).and_then(|()| tar.into_inner());
    written.expect("INVARIANT: the name is short and relative").into()
}
