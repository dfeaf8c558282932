//! Detects how a Docker Engine stores its images, and chooses the fastest way to read and load layers that the store
//! allows.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::models::SystemInfo;
use longshore_engine::EngineError;
use longshore_engine::layers::{Digest, DiskUsage, LayerReader, Layered, OrdinaryBase, Present, Route};
use longshore_protocol::process::blocking;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::disks::Disks;
use super::overlay::Overlay;
use crate::api::{Api, errors, uses_containerd_store};
use crate::images::{Images, saved};

/// How long the Engine's storage layout is cached. The layout changes only when the Engine restarts with other
/// settings.
const LAYOUT_FOR: Duration = Duration::from_mins(1);

/// An Engine's image store.
pub(crate) struct Storage {
    api: Api,
    disks: Arc<Disks>,
    layout: Mutex<Option<(Instant, Layout)>>,
}

#[derive(Clone)]
struct Layout {
    /// The Engine's data directory, unless it is on another host.
    root: Option<PathBuf>,
    overlay: Option<Overlay>,
    /// Whether an archive for `docker load` must contain all layers, as the containerd store requires.
    needs_whole: bool,
}

impl Storage {
    pub(crate) fn new(api: Api) -> Self {
        Self { api, disks: Arc::default(), layout: Mutex::default() }
    }

    pub(crate) async fn read(
        &self,
        image: &Layered,
        route: Route,
        scratch: &Path,
    ) -> Result<Vec<LayerReader>, EngineError> {
        if let Some(overlay) = self.layout(route).await?.overlay {
            let chain = Digest::chain(&image.layers);
            match blocking(move || chain.iter().map(|id| overlay.read(id)).collect()).await {
                Ok(readers) => return Ok(readers),
                Err(error) => tracing::debug!(%error, "cannot read overlay2's directories, and saves the image"),
            }
        }
        let layers = saved::layers(&self.api, &image.image.id.0, scratch).await?;
        blocking(move || layers.into_iter().map(saved::uncompressed).collect()).await
    }

    /// Looks for a layer whose directory was deleted without the Engine's knowledge, and returns the directory's path.
    /// Finds nothing if this process cannot see the Engine's layers.
    pub(crate) async fn lost(&self, layers: &[Digest]) -> Result<Option<PathBuf>, EngineError> {
        let overlay = self.layout(Route::Quick).await?.overlay;
        let chain = Digest::chain(layers);
        Ok(blocking(move || overlay?.lost(&chain)).await)
    }

    pub(crate) async fn present(
        &self,
        images: &Images,
        layers: &[Digest],
        hints: &[String],
        route: Route,
    ) -> Result<Present, EngineError> {
        if let Some(files) = self.lost(layers).await? {
            // Fail instead of loading on top of a lost layer. A load would succeed, because the Engine still has the
            // lost layer's record, and would produce a broken image.
            return Err(EngineError::LayerLost { layer: files.display().to_string() });
        }
        let Layout { overlay, needs_whole, .. } = self.layout(route).await?;
        if let Some(overlay) = overlay {
            let chain = Digest::chain(layers);
            // Trust the overlay2 directory only if it has at least one of the layers. If no layer is found, the
            // directory may be unreadable, or may belong to another Engine.
            if let count @ 1.. = blocking(move || chain.iter().take_while(|id| overlay.has(id)).count()).await {
                return Ok(Present { count, ..Present::default() });
            }
        }
        // Set `spoils_pulls` for the containerd store, in which a load can break later pulls (moby#49473). That store
        // is recognized as the only one that needs an archive with all layers even on `Route::Quick`.
        let mut best = Present { spoils_pulls: needs_whole && route == Route::Quick, ..Present::default() };
        for hint in hints {
            let found = match images.find(hint).await {
                Err(error) if errors::lacks_layer(&error) => None,
                found => found?,
            };
            // An image with exchanged layers cannot be saved.
            let Some(found) = found.filter(|it| !needs_whole || it.ordinary_base.is_none()) else { continue };
            let count = Digest::shared(layers, &found.layers);
            if count > best.count {
                best = Present { count, copy_from: needs_whole.then_some(found.image.id.0), ..best };
            }
            if count == layers.len() {
                break;
            }
        }
        Ok(best)
    }

    /// The layers that an ordinary copy of `image` can share with its `base`.
    pub(crate) async fn present_below(
        &self,
        images: &Images,
        image: &Layered,
        base: &OrdinaryBase,
    ) -> Result<Present, EngineError> {
        if self.layout(Route::Quick).await?.needs_whole {
            let hint = base.id.clone().map(|id| id.0);
            return self.present(images, &image.layers, hint.as_slice(), Route::Quick).await;
        }
        Ok(Present { count: base.layers.min(image.layers.len()), ..Present::default() })
    }

    pub(crate) async fn disk_usage(&self) -> Result<Option<DiskUsage>, EngineError> {
        let Layout { root, needs_whole: has_containerd_store, .. } = self.layout(Route::Quick).await?;
        let disks = Arc::clone(&self.disks);
        Ok(blocking(move || disks.usage(&root?, has_containerd_store)).await)
    }

    async fn layout(&self, route: Route) -> Result<Layout, EngineError> {
        if route == Route::Slow {
            return Ok(Layout { root: None, overlay: None, needs_whole: true });
        }
        let mut known = self.layout.lock().await;
        if let Some((_, layout)) = known.as_ref().filter(|(asked, _)| asked.elapsed() < LAYOUT_FOR) {
            return Ok(layout.clone());
        }
        let info = self.api.info().await?;
        Ok(known.insert((Instant::now(), self.layout_of(&info))).1.clone())
    }

    /// Caches the Engine's storage layout from an `info` response that another module received. Asking again would
    /// delay a worker's start by some 25 ms.
    pub(crate) fn note(&self, info: &SystemInfo) {
        // Skip the update if the lock is taken, because its holder already knows the storage layout or is asking the
        // Engine for it.
        if let Ok(mut known) = self.layout.try_lock() {
            *known = Some((Instant::now(), self.layout_of(info)));
        }
    }

    fn layout_of(&self, info: &SystemInfo) -> Layout {
        let root = info.docker_root_dir.as_ref().filter(|_| self.api.is_local()).map(PathBuf::from);
        let overlay = root.clone().filter(|_| info.driver.as_deref() == Some("overlay2")).map(Overlay);
        Layout { root, overlay, needs_whole: uses_containerd_store(info) }
    }
}
