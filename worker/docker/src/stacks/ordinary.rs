//! Copies a snapshot that only Longshore can use into an ordinary image.

use std::path::Path;

use longshore_engine::layers::{Digest, LayerFormat, LayerPiece, Load, OrdinaryBase};
use longshore_engine::{EngineError, ImageId, SnapshotForm};
use longshore_protocol::SnapshotId;
use longshore_supervisor::overlay::Stack;
use tokio::sync::mpsc;

use super::read;
use crate::api::{errors, local_name};
use crate::layers::{self, each_chunk, measure};
use crate::parts::Parts;
use crate::snapshots::{has_form, reference_of};

/// How many chunks of a layer's tar are buffered, so that packing and `docker load` overlap.
const PIECES_MAX: usize = 2;

pub(crate) async fn ensure_form(
    parts: &Parts,
    snapshot: &SnapshotId,
    form: SnapshotForm,
    scratch: &Path,
) -> Result<(), EngineError> {
    if form == SnapshotForm::Fastest {
        return Ok(());
    }
    let _only_copy = parts.copying.lock(vec![snapshot.clone()]).await;
    let Some(stack) = parts.snapshots.stack(snapshot.as_str()).await? else {
        return Box::pin(flatten_exchanged(parts, snapshot)).await;
    };
    if has_form(&stack, form) {
        return Ok(());
    }
    match Box::pin(copy(parts, &stack, snapshot, scratch)).await {
        // Another worker of this Engine has been faster, or has removed the snapshot.
        Err(_) if parts.snapshots.stack(snapshot.as_str()).await?.is_none() => Ok(()),
        copied => copied,
    }
}

/// Makes an ordinary image with the files of a stack, and gives it the snapshot's name.
pub(super) async fn copy(
    parts: &Parts,
    stack: &Stack,
    snapshot: &SnapshotId,
    scratch: &Path,
) -> Result<(), EngineError> {
    let image = read::describe(parts, stack).await?;
    let image = image.ok_or_else(|| lost(snapshot, "the image below it has been removed".to_owned()))?;
    check_layers(parts, &image.layers, snapshot).await?;
    let base = OrdinaryBase { id: Some(ImageId(stack.base.id.clone())), layers: stack.base.layers };
    let present = parts.storage.present_below(&parts.images, &image, &base).await?;
    if present.count != base.layers {
        return Err(lost(snapshot, "the image below it cannot be read".to_owned()));
    }
    // Pack each layer twice, because a load needs all sizes and digests in advance. That takes no disk space. It also
    // makes the Engine refuse a layer that lost files in between, because somebody removed the snapshot.
    let mut diff_ids = image.layers[..base.layers].to_vec();
    let mut sizes = Vec::new();
    for layer in read::origins(&image) {
        let (diff_id, bytes) = measure(read::pack(parts, layer, LayerFormat::Tar).await?).await?;
        diff_ids.push(diff_id);
        sizes.push((layer, bytes));
    }
    if parts.snapshots.stack(&reference_of(stack)).await?.is_none() {
        return Err(errors::refused("layers", 500, format!("{snapshot} was removed while it was copied")));
    }
    let (pieces, received) = mpsc::channel(PIECES_MAX);
    // Send errors are ignored, because a load that stops reading reports its own error.
    let send = async move {
        for (layer, bytes) in sizes {
            let _ = pieces.send(LayerPiece::Begin(bytes)).await;
            let tar = read::pack(parts, layer, LayerFormat::Tar).await?;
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

/// Replaces a snapshot of 0.4.0 whose layers the Engine can run but not save. Does nothing for any other.
async fn flatten_exchanged(parts: &Parts, snapshot: &SnapshotId) -> Result<(), EngineError> {
    let local = local_name(snapshot);
    let image = match parts.images.find(&local).await {
        Err(error) if errors::lacks_layer(&error) => return Err(lost(snapshot, error.to_string())),
        found => found?,
    };
    let Some(image) = image else { return Ok(()) };
    check_layers(parts, &image.layers, snapshot).await?;
    match Box::pin(parts.snapshots.flatten_image(&image.image.id.0, snapshot)).await {
        Err(_) if parts.images.find(&local).await?.is_none() => Ok(()),
        copied => copied,
    }
}

async fn check_layers(parts: &Parts, layers: &[Digest], snapshot: &SnapshotId) -> Result<(), EngineError> {
    let missing = parts.storage.lost(layers).await?;
    missing.map_or(Ok(()), |layer| Err(lost(snapshot, format!("a layer is missing: {}", layer.display()))))
}

fn lost(snapshot: &SnapshotId, reason: String) -> EngineError {
    EngineError::NoImage { reference: snapshot.to_string(), reason }
}
