//! [`Layers`] of a Docker Engine.

use std::path::Path;

use longshore_engine::layers::{
    Digest, DiskUsage, LayerPiece, LayerReader, Layered, Layers, Load, Present, RegistryAccess, Route, SnapshotInfo,
};
use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::SnapshotId;
use tokio::sync::mpsc;

use super::api::errors::lacks_layer;
use super::{DockerEngine, layers};

impl Layers for DockerEngine {
    async fn find_image(&self, reference: &str) -> Result<Option<Layered>, EngineError> {
        // An image that lost a layer can be neither pushed nor run.
        match self.parts.images.find(reference).await {
            Err(error) if lacks_layer(&error) => Ok(None),
            Ok(Some(image)) => Ok(self.parts.storage.lost(&image.layers).await?.is_none().then_some(image)),
            found => found,
        }
    }

    async fn read_layers(
        &self,
        image: &Layered,
        route: Route,
        scratch: &Path,
    ) -> Result<Vec<LayerReader>, EngineError> {
        self.parts.storage.read(image, route, scratch).await
    }

    async fn layers_present(&self, layers: &[Digest], hints: &[String], route: Route) -> Result<Present, EngineError> {
        self.parts.storage.present(&self.parts.images, layers, hints, route).await
    }

    async fn load(&self, load: Load<'_>, pieces: mpsc::Receiver<LayerPiece>) -> Result<(), EngineError> {
        layers::load(&self.parts.api, &self.parts.snapshots, &self.parts.next_load, load, pieces).await
    }

    async fn lost_layer(&self, container: &ContainerName) -> Option<String> {
        self.parts.supervisors.lost_layer(container).await
    }

    async fn touch_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        self.parts.snapshots.touch(snapshot).await
    }

    async fn describe_snapshots(&self) -> Result<Vec<SnapshotInfo>, EngineError> {
        self.parts.snapshots.describe().await
    }

    async fn disk_usage(&self) -> Result<Option<DiskUsage>, EngineError> {
        self.parts.storage.disk_usage().await
    }

    async fn registry_access(&self, host: &str) -> RegistryAccess {
        self.parts.images.registry_access(host).await
    }
}
