//! Implements the traits [`Snapshots`] and [`Layers`] for a Docker Engine.

use std::path::Path;

use futures_util::FutureExt as _;
use longshore_engine::layers::{
    Digest, LayerFormat, LayerPiece, LayerReader, Layered, Load, Present, RegistryAccess, Restore, Route, SnapshotInfo,
};
use longshore_engine::{Committed, ContainerName, EngineError, Layers, SnapshotForm, SnapshotWatch, Snapshots};
use longshore_protocol::SnapshotId;
use tokio::sync::mpsc;

use crate::api::errors::lacks_layer;
use crate::{DockerEngine, containers, exchange, layers, recovery, snapshots, switched};

impl Snapshots for DockerEngine {
    async fn commit(&self, container: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        recovery::before_use(&self.parts).await?;
        let parts = &self.parts;
        let inspected = parts.api.inspect(container.as_str()).await?;
        snapshots::check_idle(&parts.supervisors, container, &inspected).await?;
        if containers::has_own_root(&inspected) {
            return switched::commit(parts, container, &inspected, snapshot).boxed().await;
        }
        parts
            .snapshots
            .commit_files(&parts.supervisors, container, inspected, snapshot, SnapshotForm::Fastest)
            .boxed()
            .await
    }

    fn expect_snapshot(&self, container: &ContainerName) {
        exchange::expect(&self.parts, container);
    }

    async fn seal(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
        form: SnapshotForm,
        scratch: &Path,
    ) -> Result<Committed, EngineError> {
        recovery::before_use(&self.parts).await?;
        exchange::seal(&self.parts, container, snapshot, form, scratch).boxed().await
    }

    async fn make_ordinary(&self, snapshot: &SnapshotId, scratch: &Path) -> Result<(), EngineError> {
        recovery::before_use(&self.parts).await?;
        exchange::make_ordinary(&self.parts, snapshot, scratch).boxed().await
    }

    async fn snapshot_exists(&self, snapshot: &SnapshotId) -> Result<bool, EngineError> {
        match self.parts.api.inspect_image(snapshot.as_str()).await {
            Err(error) if lacks_layer(&error) => Ok(true),
            found => Ok(found?.is_some()),
        }
    }

    async fn snapshots(&self) -> Result<Vec<SnapshotId>, EngineError> {
        snapshots::list(&self.parts.api).await
    }

    async fn watch_snapshots(&self) -> Result<SnapshotWatch, EngineError> {
        snapshots::watch(&self.parts.api).await
    }

    async fn touch_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        self.parts.snapshots.touch(snapshot).await
    }

    async fn describe_snapshots(&self) -> Result<Vec<SnapshotInfo>, EngineError> {
        self.parts.snapshots.describe().await
    }

    async fn remove_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        self.parts.snapshots.remove(snapshot).await
    }
}

impl Layers for DockerEngine {
    async fn read_layers(
        &self,
        image: &Layered,
        route: Route,
        scratch: &Path,
    ) -> Result<Vec<LayerReader>, EngineError> {
        self.parts.storage.read(image, route, scratch).await
    }

    async fn pack_layer(
        &self,
        image: &Layered,
        index: usize,
        format: LayerFormat,
    ) -> Result<Option<LayerReader>, EngineError> {
        exchange::pack_layer(&self.parts, image, index, format).boxed().await
    }

    async fn origins(&self, image: &Layered) -> Result<Vec<Digest>, EngineError> {
        exchange::origins(&self.parts, image).boxed().await
    }

    async fn find_copies(&self, origins: &[Digest]) -> Result<Vec<Digest>, EngineError> {
        exchange::find_copies(&self.parts, origins).boxed().await
    }

    async fn restore(&self, restore: Restore<'_>, pieces: mpsc::Receiver<LayerPiece>) -> Result<(), EngineError> {
        exchange::restore(&self.parts, restore, pieces).boxed().await
    }

    async fn layers_present(&self, layers: &[Digest], hints: &[String], route: Route) -> Result<Present, EngineError> {
        recovery::before_use(&self.parts).await?;
        // Wait until the drafts (unfinished snapshots) of the worker's previous process are removed, because a power
        // cut may have damaged their layers. `exec_mode` returns only after that removal.
        self.parts.supervisors.exec_mode().await;
        self.parts.storage.present(&self.parts.images, layers, hints, route).await
    }

    async fn load(&self, load: Load<'_>, pieces: mpsc::Receiver<LayerPiece>) -> Result<(), EngineError> {
        recovery::before_use(&self.parts).await?;
        let parts = &self.parts;
        layers::load(&parts.api, &parts.snapshots, &parts.images.verification, &parts.next_load, load, pieces).await
    }

    async fn registry_access(&self, host: &str) -> RegistryAccess {
        self.parts.images.registry_access(host).await
    }
}
