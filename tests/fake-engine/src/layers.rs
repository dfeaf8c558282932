//! Implements [`Snapshots`] and [`Layers`] on an [`EngineState`]. Tests inject faults by method name.

use std::io::Cursor;
use std::path::Path;

use bytes::Bytes;
use longshore_engine::layers::{
    Digest, LayerFormat, LayerPiece, LayerReader, Layered, Load, Present, RegistryAccess, Restore, Route, SnapshotInfo,
};
use longshore_engine::{
    Committed, ContainerName, EngineError, Layers, SnapshotChange, SnapshotForm, SnapshotWatch, Snapshots,
};
use longshore_protocol::SnapshotId;
use serde_json::{Map, Value};
use tokio::sync::mpsc;

use crate::FakeEngine;
use crate::image::Image;
use crate::state::EngineState;

impl Snapshots for FakeEngine {
    async fn commit(&self, name: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        let mut state = self.enter("commit").await?;
        if state.container(name)?.running().is_some() {
            let reason = format!("{name} still runs");
            return Err(EngineError::Refused { operation: "commit", status: 400, reason });
        }
        state.commit(name, snapshot)
    }

    fn expect_snapshot(&self, _: &ContainerName) {}

    /// Commits the container, and takes its files away.
    async fn seal(
        &self,
        name: &ContainerName,
        snapshot: &SnapshotId,
        _: SnapshotForm,
        _: &Path,
    ) -> Result<Committed, EngineError> {
        let sealed = self.lock().containers.get(name).and_then(|container| container.sealed.clone());
        let committed = match sealed {
            Some(committed) if self.lock().tags.contains_key(snapshot.as_str()) => committed,
            _ => self.commit(name, snapshot).await?,
        };
        if !self.lock().container(name)?.seal(&committed) {
            self.kill(name);
        }
        Ok(committed)
    }

    fn ensure_form(&self, _: &SnapshotId, _: SnapshotForm, _: &Path) -> impl Future<Output = Result<(), EngineError>> {
        std::future::ready(Ok(()))
    }

    async fn snapshot_exists(&self, snapshot: &SnapshotId) -> Result<bool, EngineError> {
        Ok(self.enter("snapshot_exists").await?.tags.contains_key(snapshot.as_str()))
    }

    async fn snapshots(&self) -> Result<Vec<SnapshotId>, EngineError> {
        Ok(self.enter("snapshots").await?.snapshots())
    }

    async fn watch_snapshots(&self) -> Result<SnapshotWatch, EngineError> {
        Ok(self.enter("watch_snapshots").await?.watch())
    }

    async fn touch_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        self.enter("touch_snapshot").await?.touch(snapshot.as_str());
        Ok(())
    }

    async fn describe_snapshots(&self) -> Result<Vec<SnapshotInfo>, EngineError> {
        let state = self.enter("describe_snapshots").await?;
        let mut used: Vec<_> = state.used.iter().collect();
        used.sort_by_key(|(_, (order, _))| *order);
        let described =
            used.into_iter().map(|(name, &(_, used_at_ms))| SnapshotInfo { id: SnapshotId(name.clone()), used_at_ms });
        Ok(described.collect())
    }

    async fn remove_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        let mut state = self.enter("remove_snapshot").await?;
        if let Some((id, _)) = state.tags.remove(snapshot.as_str()) {
            state.images.remove(&id); // its containers hold their own
            state.notify(&SnapshotChange::Removed(snapshot.clone()));
        }
        Ok(())
    }
}

impl Layers for FakeEngine {
    async fn read_layers(&self, image: &Layered, _: Route, _: &Path) -> Result<Vec<LayerReader>, EngineError> {
        let mut state = self.enter("read_layers").await?;
        let gone = || EngineError::Refused { operation: "save", status: 404, reason: "no such image".to_owned() };
        let mut layers = state.image(&image.image.id.0).ok_or_else(gone)?.layers.clone();
        if state.faults.damaged_reads > 0 {
            state.faults.damaged_reads -= 1;
            layers.fill(Bytes::from_static(b"damaged"));
        }
        Ok(layers.into_iter().map(|layer| -> LayerReader { Box::new(Cursor::new(layer)) }).collect())
    }

    fn pack_layer(
        &self,
        _: &Layered,
        _: usize,
        _: LayerFormat,
    ) -> impl Future<Output = Result<Option<LayerReader>, EngineError>> {
        std::future::ready(Ok(None))
    }

    fn origins<'a>(&self, _: &'a Layered) -> &'a [Digest] {
        &[]
    }

    fn find_copies(&self, _: &[Digest]) -> impl Future<Output = Result<Vec<Digest>, EngineError>> {
        std::future::ready(Err(cannot_exchange()))
    }

    fn restore(&self, _: Restore<'_>, _: mpsc::Receiver<LayerPiece>) -> impl Future<Output = Result<(), EngineError>> {
        std::future::ready(Err(cannot_exchange()))
    }

    async fn layers_present(&self, layers: &[Digest], _: &[String], _: Route) -> Result<Present, EngineError> {
        let state = self.enter("layers_present").await?;
        Ok(Present { count: longest_chain(&state, layers).len(), ..Present::default() })
    }

    async fn load(&self, load: Load<'_>, mut pieces: mpsc::Receiver<LayerPiece>) -> Result<(), EngineError> {
        let refused = |status, reason: &str| EngineError::Refused { operation: "load", status, reason: reason.into() };
        let mut sent: Vec<Vec<u8>> = Vec::new();
        loop {
            match (pieces.recv().await, sent.last_mut()) {
                (Some(LayerPiece::Begin(_)), _) => sent.push(Vec::new()),
                (Some(LayerPiece::Data(bytes)), Some(layer)) => layer.extend_from_slice(&bytes),
                (Some(LayerPiece::End), _) => break,
                (Some(LayerPiece::Data(_)) | None, _) => return Err(refused(400, "the stream of layers ended early")),
            }
        }
        let mut state = self.enter("load").await?;
        let mut layers = longest_chain(&state, &load.layers[..load.present.count]).to_vec();
        layers.extend(sent.into_iter().map(Bytes::from));
        if diff_ids(&layers) != load.layers {
            return Err(refused(500, "a layer is missing, or has another diff id"));
        }
        let config: Value = serde_json::from_slice(load.config).map_err(|_| refused(500, "no configuration"))?;
        let volumes = config["config"]["Volumes"].as_object().into_iter().flat_map(Map::keys).cloned().collect();
        state.add_image(load.snapshot.to_string(), Image::of_layers(layers, volumes));
        Ok(())
    }

    async fn registry_access(&self, _: &str) -> RegistryAccess {
        let login = self.enter("registry_access").await.ok().and_then(|state| state.login.clone());
        RegistryAccess { login, authorities: Vec::new() }
    }
}

fn cannot_exchange() -> EngineError {
    EngineError::Refused { operation: "layers", status: 400, reason: "this host needs ordinary layers".to_owned() }
}

pub(crate) fn diff_ids(layers: &[Bytes]) -> Vec<Digest> {
    layers.iter().map(|layer| Digest::of(layer)).collect()
}

/// The longest prefix of the wanted layers that a single existing image has.
fn longest_chain<'a>(state: &'a EngineState, wanted: &[Digest]) -> &'a [Bytes] {
    let chains = state.images.values().map(|image| &image.layers[..Digest::shared(&diff_ids(&image.layers), wanted)]);
    chains.max_by_key(|chain| chain.len()).unwrap_or_default()
}
