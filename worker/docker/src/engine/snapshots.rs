//! Implements the traits [`Snapshots`] and [`Layers`] for a Docker Engine.

use std::path::Path;

use futures_util::FutureExt as _;
use longshore_engine::layers::{
    Digest, LayerFormat, LayerPiece, LayerReader, Layered, Load, Present, RegistryAccess, Restore, Route, SnapshotInfo,
};
use longshore_engine::{Committed, ContainerName, EngineError, Layers, SnapshotForm, SnapshotWatch, Snapshots};
use longshore_protocol::SnapshotId;
use tokio::sync::mpsc;

use crate::{DockerEngine, layers, recovery, stacks};

impl Snapshots for DockerEngine {
    async fn commit(&self, container: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        recovery::before_use(&self.parts).await?;
        stacks::commit(&self.parts, container, snapshot).boxed().await
    }

    fn expect_snapshot(&self, container: &ContainerName) {
        self.parts.supervisors.sync_while_writing(container);
    }

    async fn seal(
        &self,
        container: &ContainerName,
        snapshot: &SnapshotId,
        form: SnapshotForm,
        scratch: &Path,
    ) -> Result<Committed, EngineError> {
        recovery::before_use(&self.parts).await?;
        stacks::seal(&self.parts, container, snapshot, form, scratch).boxed().await
    }

    async fn ensure_form(&self, snapshot: &SnapshotId, form: SnapshotForm, scratch: &Path) -> Result<(), EngineError> {
        recovery::before_use(&self.parts).await?;
        stacks::ensure_form(&self.parts, snapshot, form, scratch).boxed().await
    }

    async fn snapshot_exists(&self, snapshot: &SnapshotId) -> Result<bool, EngineError> {
        self.parts.snapshots.exists(snapshot).boxed().await
    }

    async fn snapshots(&self) -> Result<Vec<SnapshotId>, EngineError> {
        self.parts.snapshots.list().boxed().await
    }

    async fn watch_snapshots(&self) -> Result<SnapshotWatch, EngineError> {
        self.parts.snapshots.watch().boxed().await
    }

    async fn touch_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        self.parts.snapshots.touch(snapshot).await
    }

    async fn describe_snapshots(&self) -> Result<Vec<SnapshotInfo>, EngineError> {
        self.parts.snapshots.describe().await
    }

    async fn remove_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        self.parts.snapshots.remove(snapshot).boxed().await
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
        stacks::pack_layer(&self.parts, image, index, format).boxed().await
    }

    fn origins<'a>(&self, image: &'a Layered) -> &'a [Digest] {
        stacks::origins(image)
    }

    async fn find_copies(&self, origins: &[Digest]) -> Result<Vec<Digest>, EngineError> {
        stacks::find_copies(&self.parts, origins).boxed().await
    }

    async fn restore(&self, restore: Restore<'_>, pieces: mpsc::Receiver<LayerPiece>) -> Result<(), EngineError> {
        stacks::restore(&self.parts, restore, pieces).boxed().await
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
