//! Stores a snapshot where other hosts can fetch it. The manifest goes last, so it never names a blob that is missing.

use std::ops::Range;

use longshore_engine::layers::{Digest, LayerFormat, Layered, Route};
use longshore_engine::{Engine, EngineError, SnapshotForm};
use longshore_protocol::SnapshotId;
use longshore_protocol::transfer::{Location, Push, TransferEnd, TransferFault};
use tokio::time::Instant;

use super::manifest::{CONFIG_TYPE, Descriptor, Manifest, PackedLayer};
use super::pack::Source;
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
        TransferError::Damaged(_)
        | TransferError::Engine(EngineError::Refused { status: 404, .. } | EngineError::NoImage { .. }) => {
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
    if route == Route::Slow {
        context.engine.ensure_form(snapshot, SnapshotForm::Ordinary, context.disk.dir()).await?;
    }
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
    let origins = if order.may_exchange && !whole { context.engine.origins(&image) } else { &[] };
    let first = match &base {
        Some(base) if !whole => Digest::shared(&base.layers, &image.layers),
        // The base came from another host, without its name. A receiver that lacks a layer asks for the whole image.
        None if !origins.is_empty() => image.layers.len() - origins.len(),
        _ => 0,
    };
    let mut packed = Vec::new();
    if first + origins.len() == image.layers.len() {
        for (index, origin) in (first..).zip(origins) {
            packed
                .push(Box::pin(push_directory(shared, &target, &image, index, Source::Dump(origin), progress)).await?);
        }
    } else {
        // The Engine has the tars of an ordinary image's layers. The layers above are packed from their directories.
        let ordinary = match image.ordinary_base.as_ref().map(|below| &below.id) {
            Some(Some(below)) => context.engine.find_image(&below.0).await?.or(base),
            Some(None) => base,
            None => Some(image.clone()),
        };
        if let Some(ordinary) = ordinary {
            let layers = first..Digest::shared(&ordinary.layers, &image.layers);
            packed = push_layers(shared, &target, &ordinary, layers, route, progress).await?;
        }
        for index in first + packed.len()..image.layers.len() {
            packed.push(Box::pin(push_directory(shared, &target, &image, index, Source::NewTar, progress)).await?);
        }
    }
    let (diff_ids, layers): (Vec<_>, Vec<_>) = packed.into_iter().map(|layer| (layer.diff_id, layer.blob)).unzip();
    let json = image.config_with(&[&image.layers[..first], &diff_ids].concat());
    let config = Descriptor::of(CONFIG_TYPE, &json);
    target.put(&config, &Content::Memory(json), progress).await?;
    push_manifest(shared, &target, snapshot, Manifest { config, layers }, progress).await
}

/// Uploads some layers of an ordinary image.
async fn push_layers<E: Engine>(
    shared: &Shared<E>,
    target: &Target<'_>,
    image: &Layered,
    layers: Range<usize>,
    route: Route,
    progress: &mut Progress,
) -> Result<Vec<PackedLayer>, TransferError> {
    let scratch = shared.context.disk.dir();
    let mut pushed = Vec::new();
    let mut readers = None;
    for index in layers {
        let layer = &image.layers[index];
        let _layer = shared.pushing.lock(vec![layer.clone()]).await;
        if let Some(known) = shared.blob_of(layer, LayerFormat::Tar).await.filter(|known| known.diff_id == *layer)
            && target.has(&known.blob).await?
        {
            pushed.push(known);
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
        let packed = upload(target, tar, Source::Tar(layer), scratch, progress).await?;
        shared.remember(layer, packed.clone()).await;
        pushed.push(packed);
    }
    Ok(pushed)
}

/// Uploads a layer above the ordinary base of an image.
async fn push_directory<E: Engine>(
    shared: &Shared<E>,
    target: &Target<'_>,
    image: &Layered,
    index: usize,
    source: Source<'_>,
    progress: &mut Progress,
) -> Result<PackedLayer, TransferError> {
    let engine = &shared.context.engine;
    let layer = if let Source::Dump(origin) = source { origin } else { &image.layers[index] };
    let _layer = shared.pushing.lock(vec![layer.clone()]).await;
    if let Some(known) = shared.blob_of(layer, source.format()).await
        && target.has(&known.blob).await?
    {
        return Ok(known);
    }
    let unpackable = || TransferError::Damaged(format!("layer {layer} cannot be packed from its directory"));
    let archive = engine.pack_layer(image, index, source.format()).await?.ok_or_else(unpackable)?;
    let packed = upload(target, archive, source, shared.context.disk.dir(), progress).await?;
    // A layer is forgotten before its files are deleted, so this proves that the archive lacks none.
    engine.find_image(&image.image.id.0).await?.ok_or_else(unpackable)?;
    shared.remember(layer, packed.clone()).await;
    Ok(packed)
}

async fn push_manifest<E: Engine>(
    shared: &Shared<E>,
    target: &Target<'_>,
    snapshot: &SnapshotId,
    manifest: Manifest,
    progress: &mut Progress,
) -> Result<Location, TransferError> {
    let encoded = manifest.encode(Some(snapshot));
    let blob = Descriptor::of(MANIFEST_TYPE, &encoded);
    let content = Content::Memory(encoded);
    let Target::Registry(registry) = target else {
        target.put(&blob, &content, progress).await?;
        let exchanged = manifest.layers.iter().any(|layer| layer.format() == LayerFormat::Dump);
        let parts = [manifest.config].into_iter().chain(manifest.layers).map(|part| part.annotations.blake3);
        return Ok(Location::Blobs { manifest: blob.annotations.blake3, parts: parts.collect(), exchanged });
    };
    // Tag the manifest, because registries may garbage-collect untagged manifests.
    registry.put_manifest(&snapshot.as_str().trim_start_matches("longshore/").replace(':', "-"), &content).await?;
    if snapshot.owner().is_some() {
        let pushed = PushedManifest { digest: blob.digest.clone(), at: Instant::now(), released: false };
        shared.manifests.lock().await.insert(snapshot.clone(), pushed);
    }
    Ok(Location::Registry { reference: format!("{}@{}", registry.address, blob.digest) })
}
