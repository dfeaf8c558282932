//! Stores a snapshot where other hosts can fetch it. The manifest goes last, so it never names a blob that is missing.

use longshore_engine::layers::{Digest, Layered, Route};
use longshore_engine::{Engine, EngineError};
use longshore_protocol::SnapshotId;
use longshore_protocol::transfer::{Location, Push, TransferEnd, TransferFault};
use tokio::time::Instant;

use super::manifest::{CONFIG_TYPE, Descriptor, Manifest};
use super::progress::{Progress, TransferError};
use super::shared::{PushedManifest, Shared};
use super::target::Target;
use super::upload::upload;
use crate::remote::Content;
use crate::remote::registry::MANIFEST_TYPE;

pub(super) async fn push<E: Engine>(shared: &Shared<E>, order: &Push, progress: &mut Progress) -> TransferEnd {
    let mut route = Route::Quick;
    let error = loop {
        match push_once(shared, order, route, progress).await {
            Ok(to) => return TransferEnd::Pushed { to },
            // Fall back to the Engine's own export, which may be able to read the layer correctly.
            Err(error @ TransferError::Damaged(_)) if route == Route::Quick => {
                progress.note(&error);
                route = Route::Slow;
            }
            Err(TransferError::Engine(error @ EngineError::Refused { operation: "save", .. }))
                if route == Route::Slow =>
            {
                break TransferError::Damaged(error.to_string());
            }
            Err(error) => {
                if let Err(error) = progress.retry(error).await {
                    break error;
                }
            }
        }
    };
    let fault = match error {
        TransferError::Fault(fault, _) => fault,
        TransferError::Damaged(_) | TransferError::Engine(EngineError::Refused { status: 404, .. }) => {
            TransferFault::NotHere
        }
        TransferError::Engine(_) | TransferError::Remote(_) | TransferError::Disk(_) => TransferFault::CannotPush,
    };
    TransferEnd::Failed { fault, reason: error.to_string() }
}

async fn push_once<E: Engine>(
    shared: &Shared<E>,
    order: &Push,
    route: Route,
    progress: &mut Progress,
) -> Result<Location, TransferError> {
    let context = &shared.context;
    let snapshot = &order.snapshot;
    let base = context.engine.find_image(&order.base).await?;
    let stand_in = || base.clone().filter(|base| SnapshotId::of_image(base.image.hash) == *snapshot);
    let Some(image) = context.engine.find_image(snapshot.as_str()).await?.or_else(stand_in) else {
        return Err(TransferError::Fault(TransferFault::NotHere, format!("the Engine does not have {snapshot}")));
    };
    let target = match &shared.address {
        Some(address) => Target::Registry(shared.registry(address).await?),
        None => Target::Store(&context.blobs.store),
    };
    let whole = order.whole || snapshot.is_image() || shared.address.is_some();
    let first = base.filter(|_| !whole).map_or(0, |base| Digest::shared(&base.layers, &image.layers));
    let layers = push_layers(shared, &target, &image, first, route, progress).await?;
    let config = Descriptor::of(CONFIG_TYPE, &image.config);
    target.put(&config, &Content::Memory(image.config), progress).await?;
    push_manifest(shared, &target, snapshot, Manifest { config, layers }, progress).await
}

/// Uploads an image's layers from index `first` on, and returns the descriptors of their blobs.
async fn push_layers<E: Engine>(
    shared: &Shared<E>,
    target: &Target<'_>,
    image: &Layered,
    first: usize,
    route: Route,
    progress: &mut Progress,
) -> Result<Vec<Descriptor>, TransferError> {
    let scratch = shared.context.disk.dir();
    let mut blobs = Vec::new();
    let mut readers = None;
    for (index, layer) in image.layers.iter().enumerate().skip(first) {
        let _layer = shared.pushing.lock(vec![layer.clone()]).await;
        if let Some(blob) = shared.blob_of(layer).await
            && target.has(&blob).await?
        {
            blobs.push(blob);
            continue;
        }
        // Open the readers only when they are needed, because opening them may export the whole image.
        let readers = match &mut readers {
            Some(readers) => readers,
            none => {
                none.insert(shared.context.engine.read_layers(image, route, scratch).await?.into_iter().enumerate())
            }
        };
        let tar = readers.find_map(|(at, tar)| (at == index).then_some(tar));
        let tar = tar.ok_or_else(|| TransferError::Damaged(format!("the Engine did not export layer {layer}")))?;
        let blob = upload(target, tar, layer, scratch, progress).await?;
        shared.remember(layer, &blob).await;
        blobs.push(blob);
    }
    Ok(blobs)
}

async fn push_manifest<E: Engine>(
    shared: &Shared<E>,
    target: &Target<'_>,
    snapshot: &SnapshotId,
    manifest: Manifest,
    progress: &mut Progress,
) -> Result<Location, TransferError> {
    let encoded = manifest.encode(snapshot);
    let blob = Descriptor::of(MANIFEST_TYPE, &encoded);
    let content = Content::Memory(encoded);
    let Target::Registry(registry) = target else {
        target.put(&blob, &content, progress).await?;
        let parts = [manifest.config].into_iter().chain(manifest.layers).map(|part| part.annotations.blake3);
        return Ok(Location::Blobs { manifest: blob.annotations.blake3, parts: parts.collect() });
    };
    // Tag the manifest, because registries may garbage-collect untagged manifests.
    registry.put_manifest(&snapshot.as_str().trim_start_matches("longshore/").replace(':', "-"), &content).await?;
    if snapshot.owner().is_some() {
        let pushed = PushedManifest { digest: blob.digest.clone(), at: Instant::now(), released: false };
        shared.manifests.lock().await.insert(snapshot.clone(), pushed);
    }
    Ok(Location::Registry { reference: format!("{}@{}", registry.address, blob.digest) })
}
