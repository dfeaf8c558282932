//! Streams an archive into `docker load`. The archive names every layer, but the Engine opens only those that it lacks.
//! `manifest.json` comes last, so a truncated archive creates no image.

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use longshore_engine::EngineError;
use longshore_engine::layers::{LayerPiece, Load};
use longshore_engine::scratch::Section;
use serde_json::json;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::next_load::NextLoad;
use super::request::{Archive, Request};
use crate::api::{Api, errors};
use crate::images::{Verification, saved, verify};
use crate::notes::{Note, Topic};
use crate::snapshots::{Reach, Snapshots};

pub(crate) async fn load(
    api: &Api,
    snapshots: &Snapshots,
    verification: &Verification,
    next: &NextLoad,
    load: Load<'_>,
    pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let copied = match &load.present.copy_from {
        Some(image) => saved::layers(api, image, load.scratch).await?,
        None => Vec::new(),
    };
    let scratch = verification.needed(api).await?;
    let draft = snapshots.draft();
    let Request { mut archive, answer } = next.request(api).await;
    let mut note = None;
    let written = async {
        write_layers(&mut archive, load, copied, pieces).await?;
        // Record that a load is in progress, for recovery after a power cut. This is early enough, because the Engine
        // unpacks no layer before the archive has ended.
        note = Some(Note::open(api, Topic::Load).await?);
        let omitted = if load.present.copy_from.is_some() { 0 } else { load.present.count };
        finish(api, archive, draft.name(), load.config.clone(), load.layers.len(), omitted).await;
        Ok(())
    };
    let mut loaded = tokio::try_join!(written, answered(answer)).map(drop);
    if loaded.is_ok()
        && let Some(scratch) = scratch
    {
        loaded = Box::pin(verify(api, draft.name(), &scratch)).await;
    }
    if let Err(error) = loaded {
        // Remove the image of the failed load. The containerd store names an image before it unpacks it, and keeps the
        // unusable image if unpacking fails.
        draft.remove().await;
        if let Some(note) = note {
            note.close_after(api, &error).await;
        }
        return Err(error);
    }
    if api.inspect_image(draft.name()).await?.is_none() {
        return Err(errors::refused("load", 500, format!("{} is missing although it was just loaded", load.snapshot)));
    }
    draft.publish(load.snapshot, Reach::Anywhere).await?;
    if let Some(note) = note {
        note.close(api).await;
    }
    next.open(api);
    Ok(())
}

/// Creates an image from layers that the Engine already has, without sending them. This fails with the containerd
/// store.
pub(crate) async fn load_present(api: &Api, image_name: &str, config: Bytes, layers: usize) -> Result<(), EngineError> {
    let Request { archive, answer } = Request::open(api.clone());
    finish(api, archive, image_name, config, layers, layers).await;
    answered(answer).await
}

async fn answered(answer: AbortOnDropHandle<Result<(), EngineError>>) -> Result<(), EngineError> {
    answer.await.map_err(|error| errors::refused("load", 500, error.to_string()))?
}

async fn write_layers(
    archive: &mut Archive,
    load: Load<'_>,
    copied: Vec<Section>,
    mut pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let broken = |reason: String| errors::refused("load", 400, reason);
    for (index, layer) in copied.into_iter().take(load.present.count).enumerate() {
        archive.begin(&layer_file(index), layer.len()).await;
        let mut chunks = layer.chunks();
        while let Some(chunk) = chunks.try_next().await.map_err(|error| broken(error.to_string()))? {
            archive.put(chunk).await;
        }
    }
    let mut index = load.present.count;
    loop {
        match pieces.recv().await.ok_or_else(|| broken("the stream of layers ended early".to_owned()))? {
            LayerPiece::Begin(bytes) => {
                archive.begin(&layer_file(index), bytes).await;
                index += 1;
            }
            LayerPiece::Data(bytes) => archive.put(bytes).await,
            LayerPiece::End => return Ok(()),
        }
    }
}

/// Ends the archive of an image with so many `layers`, of which the lowest are `omitted`.
async fn finish(api: &Api, mut archive: Archive, image_name: &str, config: Bytes, layers: usize, omitted: usize) {
    let layers: Vec<_> = (0..layers).map(layer_file).collect();
    // Podman wants a file for each layer, although it too reads only those that it lacks.
    for name in layers.iter().take(omitted).filter(|_| api.is_podman()) {
        archive.begin(name, 0).await;
    }
    let image_name = api.exact(image_name);
    archive.file("config.json", config).await;
    archive.finish(&json!([{"Config": "config.json", "RepoTags": [image_name], "Layers": layers}])).await;
}

fn layer_file(index: usize) -> String {
    format!("{index}.tar")
}
