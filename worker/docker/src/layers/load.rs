//! Streams an archive into `docker load`. The archive names every layer, but the Engine opens only those that it
//! lacks. `manifest.json` comes last, so an archive that breaks off makes no image.

use futures_util::TryStreamExt as _;
use longshore_engine::EngineError;
use longshore_engine::layers::{LayerPiece, Load};
use longshore_engine::scratch::Section;
use serde_json::json;
use tokio::sync::mpsc;

use super::next_load::NextLoad;
use super::request::{Archive, Request};
use super::saved;
use crate::api::{Api, errors};
use crate::snapshots::Snapshots;

pub(crate) async fn load(
    api: &Api,
    snapshots: &Snapshots,
    next: &NextLoad,
    load: Load<'_>,
    pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let copied = match &load.present.copy_from {
        Some(image) => saved::layers(api, image, load.scratch).await?,
        None => Vec::new(),
    };
    let draft = snapshots.draft();
    let Request { archive, answer } = next.take().await.unwrap_or_else(|| Request::open(api.clone()));
    let answered = async { answer.await.map_err(|error| errors::refused("load", 500, error.to_string()))? };
    if let Err(error) = tokio::try_join!(write(archive, load, draft.name(), copied, pieces), answered) {
        // The containerd store names an image before it unpacks it, and keeps one from which no container can start.
        draft.remove().await;
        return Err(error);
    }
    if api.inspect_image(draft.name()).await?.is_none() {
        return Err(errors::refused("load", 500, format!("{} is not here after it", load.snapshot)));
    }
    draft.publish(load.snapshot).await?;
    next.open(api);
    Ok(())
}

async fn write(
    mut archive: Archive,
    load: Load<'_>,
    image_name: &str,
    copied: Vec<Section>,
    mut pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let broken = |reason: String| errors::refused("load", 400, reason);
    let name = |index: usize| format!("{index}.tar");
    for (index, layer) in copied.into_iter().take(load.present.count).enumerate() {
        archive.begin(&name(index), layer.len()).await;
        let mut chunks = layer.chunks();
        while let Some(chunk) = chunks.try_next().await.map_err(|error| broken(error.to_string()))? {
            archive.put(chunk).await;
        }
    }
    let mut index = load.present.count;
    loop {
        match pieces.recv().await.ok_or_else(|| broken("the layers broke off".to_owned()))? {
            LayerPiece::Begin(bytes) => {
                archive.begin(&name(index), bytes).await;
                index += 1;
            }
            LayerPiece::Data(bytes) => archive.put(bytes).await,
            LayerPiece::End => break,
        }
    }
    let layers: Vec<_> = (0..load.layers.len()).map(name).collect();
    archive.file("config.json", load.config.clone()).await;
    archive.finish(&json!([{"Config": "config.json", "RepoTags": [image_name], "Layers": layers}])).await;
    Ok(())
}
