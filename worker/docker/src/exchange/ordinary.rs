//! Turns exchanged layers into ordinary ones. The Engine cannot do that, because it knows only their placeholders.

use std::path::Path;

use longshore_engine::EngineError;
use longshore_engine::layers::{LayerFormat, LayerPiece, Layered, Load};

use longshore_protocol::SnapshotId;
use tokio::sync::mpsc;

use super::directories::Directory;
use crate::api::{errors, local_name};
use crate::layers::{self, each_chunk, measure};
use crate::parts::Parts;

/// How many chunks of a layer's tar are buffered, so that packing and `docker load` overlap.
const PIECES_MAX: usize = 2;

pub(crate) async fn make_ordinary(parts: &Parts, snapshot: &SnapshotId, scratch: &Path) -> Result<(), EngineError> {
    let _only_copy = parts.copying.lock(vec![snapshot.clone()]).await;
    let local = local_name(snapshot);
    let lost = |reason: String| EngineError::NoImage { reference: snapshot.to_string(), reason };
    let image = match parts.images.find(&local).await {
        Err(error) if errors::lacks_layer(&error) => return Err(lost(error.to_string())),
        found => found?,
    };
    let Some(image) = image else { return Ok(()) };
    if let Some(layer) = parts.storage.lost(&image.layers).await? {
        return Err(lost(format!("a layer is missing: {}", layer.display())));
    }
    match Box::pin(copy(parts, &image, snapshot, scratch)).await {
        // Another worker of this Engine has been faster, or has removed the snapshot.
        Err(_) if parts.images.find(&local).await?.is_none() => Ok(()),
        copied => copied,
    }
}

/// Makes an ordinary image with the files of `image`, and gives it the snapshot's name.
pub(super) async fn copy(
    parts: &Parts,
    image: &Layered,
    snapshot: &SnapshotId,
    scratch: &Path,
) -> Result<(), EngineError> {
    let flatten = || Box::pin(parts.snapshots.flatten_image(&image.image.id.0, snapshot));
    let Some(base) = &image.exchanged_above else { return flatten().await };
    let present = parts.storage.present_below(&parts.images, image, base).await?;
    let directories: Option<Vec<_>> = Directory::all_of(parts, image).await?.into_iter().skip(present.count).collect();
    let Some(directories) = directories else { return flatten().await };
    // Pack each layer twice, because a load needs all sizes and digests in advance. That takes no disk space. It also
    // makes the Engine refuse a layer that lost files in between, because somebody removed the image.
    let mut diff_ids = image.layers[..present.count].to_vec();
    let mut sizes = Vec::new();
    for directory in directories {
        let (diff_id, bytes) = measure(directory.pack(parts, LayerFormat::Tar).await?).await?;
        diff_ids.push(diff_id);
        sizes.push((directory, bytes));
    }
    if parts.api.inspect_image(&image.image.id.0).await?.is_none() {
        return Err(errors::refused("layers", 500, format!("{snapshot} was removed while it was copied")));
    }
    let (pieces, received) = mpsc::channel(PIECES_MAX);
    // Send errors are ignored, because a load that stops reading reports its own error.
    let send = async move {
        for (directory, bytes) in sizes {
            let _ = pieces.send(LayerPiece::Begin(bytes)).await;
            let tar = directory.pack(parts, LayerFormat::Tar).await?;
            let pieces = pieces.clone();
            each_chunk(tar, (), move |(), chunk| pieces.blocking_send(LayerPiece::Data(chunk.into())).is_ok()).await?;
        }
        let _ = pieces.send(LayerPiece::End).await;
        Ok(())
    };
    let load = Load { snapshot, config: &image.config_with(&diff_ids), layers: &diff_ids, present: &present, scratch };
    let load = layers::load(&parts.api, &parts.snapshots, &parts.images.verification, &parts.next_load, load, received);
    tokio::try_join!(Box::pin(send), Box::pin(load)).map(drop)
}
