//! Loads a pushed snapshot into the Engine. Only the missing layers are downloaded, and they are streamed straight to
//! the Engine.

use bytes::Bytes;
use longshore_engine::layers::{Digest, LayerFormat, LayerPiece, Load, Present, Restore, Route};
use longshore_engine::{Engine, EngineError};
use longshore_protocol::SnapshotId;
use longshore_protocol::dockerfile::{PlatformBase, on_this_platform};
use longshore_protocol::transfer::{Fetch, Location, TransferEnd, TransferFault};
use tokio::sync::mpsc;

use super::manifest::{self, Descriptor, Manifest, PackedLayer};
use super::progress::{Progress, TransferError};
use super::shared::Shared;
use super::target::Target;
use super::unpack::unpack;
use crate::remote::registry::Address;
use crate::remote::{RemoteError, collect};
use crate::state::context::Context;
use crate::workspace::commit;

/// How many pieces of up to 1 MiB are buffered between the download and the Engine. This is enough that a short stall
/// on one side does not block the other.
const PIECES_MAX: usize = 4;

/// How many of the newest snapshots are searched for existing layers, if the Engine cannot look up a layer directly.
/// Each snapshot costs one API call.
const HINTS_MAX: usize = 64;

pub(super) async fn fetch<E: Engine>(shared: &Shared<E>, order: &Fetch, progress: &mut Progress) -> TransferEnd {
    let mut route = Route::Quick;
    let error = loop {
        let Err(error) = fetch_once(shared, order, route, progress).await else {
            // P7: add the snapshot to the worker's list before responding, because every heartbeat after the response
            // must list the snapshot.
            shared.context.snapshots.add(&order.snapshot);
            shared.context.host_disk.note_use(&order.snapshot);
            return TransferEnd::Fetched;
        };
        // Retry a refused load with a whole image archive. The Engine might require one, or might have lost a layer in
        // the meantime.
        if route == Route::Quick
            && matches!(error, TransferError::Engine(EngineError::Refused { operation: "load", .. }))
        {
            progress.note(&error);
            route = Route::Slow;
        } else if let Err(error) = progress.retry(error).await {
            break error;
        }
    };
    if matches!(error, TransferError::Engine(EngineError::LayerLost { .. })) {
        remove_damaged(&shared.context).await;
    }
    let (fault, reason) = match error {
        TransferError::Fault(fault, reason) => (fault, reason),
        TransferError::Damaged(reason) => (TransferFault::BlobLost, reason),
        TransferError::Remote(RemoteError::Missing(why)) => {
            (TransferFault::BlobLost, format!("a blob is missing: {why}"))
        }
        error => (TransferFault::CannotFetch, error.to_string()),
    };
    TransferEnd::Failed { fault, reason }
}

/// Removes the snapshots that have lost a layer, so that the next fetch can succeed. The Engine stores a lost layer
/// again only when no image or container has it.
async fn remove_damaged<E: Engine>(context: &Context<E>) {
    context.host_disk.image_lost.send_replace(());
    for id in context.snapshots.all() {
        if matches!(context.find_image(id.as_str()).await, Ok(None)) {
            commit::remove_snapshot(context, &id).await;
        }
    }
}

async fn fetch_once<E: Engine>(
    shared: &Shared<E>,
    order: &Fetch,
    route: Route,
    progress: &mut Progress,
) -> Result<(), TransferError> {
    let context = &*shared.context;
    let snapshot = &order.snapshot;
    if context.engine.find_image(snapshot.as_str()).await?.is_some() {
        return Ok(());
    }
    if *context.host_disk.full.borrow() {
        return Err(TransferError::Fault(TransferFault::CannotFetch, "the Engine's disk is nearly full".to_owned()));
    }
    let unreadable = |error| RemoteError::Refused(format!("the pushed image cannot be read: {error}"));
    let (target, manifest) = open(shared, &order.from).await?;
    let Manifest { config, layers: blobs } = serde_json::from_slice(&manifest).map_err(unreadable)?;
    let config = target.read(target.get(&config).await?, &config.annotations.blake3).await?;
    let layers = manifest::diff_ids(&config).map_err(unreadable)?;
    let unpushed = layers.len().checked_sub(blobs.len());
    let unpushed = unpushed.ok_or_else(|| RemoteError::Refused("the manifest has too many layers".to_owned()))?;

    let pushed = Pushed { target, config, layers, unpushed, blobs };
    let missing = if pushed.blobs.iter().any(|blob| blob.format() == LayerFormat::Dump) {
        Box::pin(restore(shared, order, &pushed)).await?
    } else {
        Box::pin(load(shared, order, &pushed, route)).await?
    };
    progress.moved(missing.iter().map(|blob| blob.annotations.unpacked).sum());
    for (layer, blob) in pushed.layers[unpushed..].iter().zip(&pushed.blobs) {
        shared.remember(layer, PackedLayer { diff_id: layer.clone(), blob: blob.clone() }).await;
    }
    Ok(())
}

/// A pushed snapshot.
struct Pushed<'a> {
    target: Target<'a>,
    config: Bytes,
    /// The diff ids of all layers. A dump has its origin instead.
    layers: Vec<Digest>,
    /// How many of the lowest layers have no blob.
    unpushed: usize,
    blobs: Vec<Descriptor>,
}

/// Loads ordinary layers, and returns the blobs that it has downloaded.
async fn load<'a, E: Engine>(
    shared: &Shared<E>,
    order: &Fetch,
    Pushed { target, config, layers, unpushed, blobs }: &'a Pushed<'_>,
    route: Route,
) -> Result<&'a [Descriptor], TransferError> {
    let context = &*shared.context;
    let snapshot = &order.snapshot;
    // Find out which layers are missing. Another fetch may be loading some of them, so the code below waits for that
    // fetch and then checks again.
    let before = find_layers(context, order, layers, *unpushed, route).await?;
    if before.spoils_pulls && before.count < layers.len() {
        pull_bases(shared, order).await?;
    }
    let _missing = shared.fetching.lock(Digest::chain(layers).split_off(before.count)).await;
    let present = find_layers(context, order, layers, *unpushed, route).await?;

    let missing = &blobs[present.count - unpushed..];
    let (pieces, received) = mpsc::channel(PIECES_MAX);
    let load = Load { snapshot, config, layers, present: &present, scratch: context.disk.dir() };
    tokio::try_join!(download(target, missing, &pieces), async { Ok(context.engine.load(load, received).await?) })?;
    // Add the snapshot before unlocking the layers, because waiting fetches look for their layers in the listed
    // snapshots.
    context.snapshots.add(snapshot);
    Ok(missing)
}

/// Like [`load`], but for dumps.
async fn restore<'a, E: Engine>(
    shared: &Shared<E>,
    order: &Fetch,
    Pushed { target, config, layers, unpushed, blobs }: &'a Pushed<'_>,
) -> Result<&'a [Descriptor], TransferError> {
    let engine = &shared.context.engine;
    let (ordinary, origins) = layers.split_at(*unpushed);

    let before = engine.find_copies(origins).await?;
    find_layers(&shared.context, order, ordinary, *unpushed, Route::Quick).await?;
    let _missing = shared.fetching.lock(origins[before.len()..].to_vec()).await;
    let copies = engine.find_copies(origins).await?;

    let missing = &blobs[copies.len()..];
    let restore = Restore {
        snapshot: &order.snapshot,
        config,
        base: ordinary,
        hints: &hints(&shared.context, order),
        copies: &copies,
        missing: &origins[copies.len()..],
    };
    let (pieces, received) = mpsc::channel(PIECES_MAX);
    // Let both sides finish after an error: the download then finds a damaged blob, and the Engine frees its disk.
    let downloading = async move { download(target, missing, &pieces).await };
    let (downloaded, restored) = tokio::join!(downloading, engine.restore(restore, received));
    downloaded?;
    restored?;
    Ok(missing)
}

/// Downloads a pushed snapshot's manifest. Also returns the store or registry that has its blobs.
async fn open<'a, E: Engine>(shared: &'a Shared<E>, from: &Location) -> Result<(Target<'a>, Bytes), TransferError> {
    match from {
        Location::Blobs { manifest, .. } => {
            let store = &shared.context.blobs.store;
            let target = Target::Store(store);
            let manifest = target.read(store.get(manifest).await?, manifest).await?;
            Ok((target, manifest))
        }
        Location::Registry { reference } => {
            let (address, digest) = reference.rsplit_once('@').unwrap_or((reference, ""));
            let address = Address::parse(address).map_err(RemoteError::Refused)?;
            let digest = Digest::try_from(digest.to_owned()).map_err(RemoteError::Refused)?;
            let registry = shared.registry(&address.reached_like(shared.address.as_ref())).await?;
            let manifest = collect(registry.get_manifest(&digest).await?).await?;
            if Digest::of(&manifest) != digest {
                return Err(TransferError::Damaged(format!("manifest {digest} is damaged")));
            }
            Ok((Target::Registry(registry), manifest))
        }
    }
}

/// Pulls a snapshot's base images before its layers are loaded. A base image that no registry has is transferred with
/// the snapshot.
async fn pull_bases<E: Engine>(shared: &Shared<E>, order: &Fetch) -> Result<(), EngineError> {
    for base in bases(order) {
        if shared.is_not_pulled(&base).await {
            continue;
        }
        match shared.context.engine.ensure_image(&base).await {
            Ok(_) => shared.context.note_pulls(),
            Err(error @ (EngineError::Unreachable { .. } | EngineError::DiskFull { .. })) => return Err(error),
            Err(error) => {
                tracing::info!(base, %error, "cannot pull a base image, so its layers come with the snapshot");
                shared.note_not_pulled(base).await;
            }
        }
    }
    Ok(())
}

fn bases(order: &Fetch) -> impl Iterator<Item = String> {
    let pullable = order.built_from.iter().filter(|name| PlatformBase::parse(name).is_none());
    [order.base.clone()].into_iter().chain(pullable.map(|image| on_this_platform(image)))
}

/// The images that may have some of a snapshot's layers, the most likely first.
fn hints<E: Engine>(context: &Context<E>, order: &Fetch) -> Vec<String> {
    let (images, others): (Vec<_>, Vec<_>) = context.snapshots.all().into_iter().partition(SnapshotId::is_image);
    let snapshots = images.into_iter().chain(others.into_iter().take(HINTS_MAX)).map(|snapshot| snapshot.0);
    bases(order).chain(snapshots).collect()
}

/// Finds which of a snapshot's layers the Engine has. The lowest `unpushed` layers cannot be downloaded with the
/// snapshot, so this pulls the base image if they are missing.
async fn find_layers<E: Engine>(
    context: &Context<E>,
    order: &Fetch,
    layers: &[Digest],
    unpushed: usize,
    route: Route,
) -> Result<Present, TransferError> {
    let hints = hints(context, order);
    let present = context.engine.layers_present(layers, &hints, route).await?;
    if present.count >= unpushed {
        return Ok(present);
    }
    let base_missing = |reason| TransferError::Fault(TransferFault::BaseMissing, reason);
    context.engine.ensure_image(&order.base).await.map_err(|error| match error {
        EngineError::Unreachable { .. } | EngineError::DiskFull { .. } => error.into(),
        error => base_missing(error.to_string()),
    })?;
    let present = context.engine.layers_present(layers, &hints, route).await?;
    if present.count < unpushed {
        return Err(base_missing(format!("{} refers to a different image on this Engine", order.base)));
    }
    Ok(present)
}

async fn download(
    target: &Target<'_>,
    blobs: &[Descriptor],
    load: &mpsc::Sender<LayerPiece>,
) -> Result<(), TransferError> {
    for blob in blobs {
        match unpack(target.get(blob).await?, blob, load).await {
            Err(TransferError::Damaged(reason)) => return Err(target.damaged(&blob.annotations.blake3, reason).await),
            unpacked => unpacked?,
        }
    }
    // Ignore a send error. If `Layers::load` has stopped reading, it reports its own error.
    let _ = load.send(LayerPiece::End).await;
    Ok(())
}
