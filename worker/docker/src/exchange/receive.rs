//! Makes a snapshot from another host's exchanged layers. The Engine loads only their placeholders.
//!
//! ```text
//! load the placeholders ─▶ unpack into each ─▶ sync ─▶ remove the markers ─▶ name
//! ```

use std::path::{Path, PathBuf};

use bollard::models::ImageConfig;
use bytes::Bytes;
use longshore_engine::EngineError;
use longshore_engine::layers::{Digest, LayerPiece, Restore};
use longshore_supervisor::overlay::{LayerStore, PlaceholderLayer};
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;

use super::{placeholder, trial};
use crate::api::errors;
use crate::images::exchanged;
use crate::layers::{Below, load_on_present};
use crate::parts::Parts;
use crate::snapshots::Reach;

pub(crate) async fn find_copies(parts: &Parts, origins: &[Digest]) -> Result<Vec<Digest>, EngineError> {
    let home = home(parts).await?;
    let searched = home.clone();
    let origins = origins.iter().map(Digest::to_string).collect();
    let copies = parts.supervisors.in_layers(&home, |store| store.find_copies(searched, origins)).await?;
    Ok(copies.into_iter().map_while(|diff_id| diff_id.try_into().ok()).collect())
}

pub(crate) async fn restore(
    parts: &Parts,
    restore: Restore<'_>,
    pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let draft = parts.snapshots.draft();
    let restored = Box::pin(restore_as(parts, draft.name(), restore, pieces)).await;
    draft.remove().await;
    restored.map(|()| parts.next_load.open(&parts.api))
}

async fn restore_as(
    parts: &Parts,
    draft: &str,
    restore: Restore<'_>,
    pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let home = home(parts).await?;
    let mut diff_ids = restore.present.to_vec();
    let (layers, tars): (Vec<_>, Vec<_>) =
        restore.missing.iter().map(|origin| placeholder::add_layer(&mut diff_ids, Some(origin))).unzip();
    let config = config(restore, &diff_ids).map_err(|error| errors::refused("layers", 400, error.to_string()))?;
    let below = Below { layers: restore.present.len(), image: restore.base.id.as_ref() };
    load_on_present(&parts.api, &parts.next_load, draft, config, below, tars.into_iter().map(Into::into).collect())
        .await?;

    let directories = tokio::select! {
        unpacked = unpack(parts, &home, &layers, pieces) => unpacked?,
        () = placeholder::keep_syncing(parts, &home) => {
            return Err(errors::refused("sync", 500, "the Engine's disk cannot be synced".to_owned()));
        }
    };
    placeholder::sync(parts, &home).await?;
    for (layer, directory) in layers.into_iter().zip(directories) {
        parts.supervisors.in_layers(&home, |store| store.complete(layer, directory)).await?;
    }
    parts.snapshots.give_name(draft, restore.snapshot, Reach::ThisEngine).await
}

async fn home(parts: &Parts) -> Result<PathBuf, EngineError> {
    let refuse = |why| errors::refused("layers", 400, format!("this host needs ordinary layers, because {why}"));
    trial::verdict(parts).await?.map_err(refuse)
}

/// The pushed configuration, with this Engine's diff ids and the label for exchanged layers.
fn config(restore: Restore<'_>, diff_ids: &[Digest]) -> serde_json::Result<Bytes> {
    let mut config: Map<String, Value> = serde_json::from_slice(restore.config)?;
    let mut settings: ImageConfig = serde_json::from_value(config.remove("config").unwrap_or_default())?;
    exchanged::mark(&mut settings, restore.base);
    config.insert("config".to_owned(), json!(settings));
    config.insert("rootfs".to_owned(), json!({"type": "layers", "diff_ids": diff_ids}));
    Ok(serde_json::to_vec(&config)?.into())
}

/// Unpacks one dump into each placeholder, and returns their directories once the sender has verified all dumps.
async fn unpack(
    parts: &Parts,
    home: &Path,
    layers: &[PlaceholderLayer],
    mut rest: mpsc::Receiver<LayerPiece>,
) -> Result<Vec<PathBuf>, EngineError> {
    let mut dumps = Dumps { boundary: rest.recv().await, rest };
    let mut directories = Vec::new();
    for layer in layers {
        let layer = layer.clone();
        let searched = home.to_owned();
        let restore = move |store: LayerStore| Ok((store.restore(layer, searched, &mut dumps)?, dumps));
        let directory;
        (directory, dumps) = parts.supervisors.in_layers(home, restore).await.map_err(|error| match error {
            // Another try would download everything again and fail likewise, so ask for ordinary layers at once.
            EngineError::Refused { operation: "layers", reason, .. } => errors::refused("layers", 400, reason),
            error => error,
        })?;
        directories.push(directory);
    }
    match dumps.boundary {
        Some(LayerPiece::End) => Ok(directories),
        _ => Err(errors::refused("layers", 400, "the stream of layers ended early".to_owned())),
    }
}

/// A blocking iterator over the chunks of one dump. After its end, it continues with the next dump.
struct Dumps {
    /// The last piece that was not data.
    boundary: Option<LayerPiece>,
    rest: mpsc::Receiver<LayerPiece>,
}

impl Iterator for Dumps {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        match self.rest.blocking_recv() {
            Some(LayerPiece::Data(chunk)) => return Some(chunk),
            boundary => self.boundary = boundary,
        }
        None
    }
}
