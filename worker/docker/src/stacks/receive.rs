//! Makes a stack from the layers of another host. Each is unpacked into a holder, verified, synced and kept.

use bollard::models::{ImageConfig, ImageInspect, ImageInspectRootFs};
use bytes::Bytes;
use longshore_engine::layers::{Digest, LayerPiece, Restore};
use longshore_engine::{EngineError, ExecMode};
use longshore_supervisor::overlay::{Base, Freeze, Ground, Held, LayerStore, Stack};
use serde::Deserialize;
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::api::{BOOT_ID, errors};
use crate::images::hash;
use crate::parts::Parts;

pub(crate) async fn find_copies(parts: &Parts, origins: &[Digest]) -> Result<Vec<Digest>, EngineError> {
    let supervisors = &parts.supervisors;
    if supervisors.exec_mode().await != ExecMode::Supervised || supervisors.may_give_roots().is_err() {
        return Err(unfit("its containers get no roots of their own"));
    }
    supervisors.start_mounter().await.map_err(as_unfit)?;
    for count in (1..=origins.len()).rev() {
        if find(parts, &origins[..count]).await?.is_some() {
            return Ok(origins[..count].to_vec());
        }
    }
    Ok(Vec::new())
}

/// The stack that has exactly these layers.
async fn find(parts: &Parts, layers: &[Digest]) -> Result<Option<Stack>, EngineError> {
    let Some(top) = layers.last().map(|top| top.hex().to_owned()) else { return Ok(None) };
    let found = parts.supervisors.in_store(|store| store.find_layer(top)).await?;
    Ok(found.filter(|stack| stack.layers.iter().eq(layers.iter().map(Digest::hex))))
}

pub(crate) async fn restore(
    parts: &Parts,
    restore: Restore<'_>,
    mut pieces: mpsc::Receiver<LayerPiece>,
) -> Result<(), EngineError> {
    let mut stack = find(parts, restore.copies).await?;
    if stack.is_none() && !restore.copies.is_empty() {
        return Err(errors::refused("layers", 500, "a layer was removed while the others were fetched".to_owned()));
    }
    let base = find_base(parts, restore, stack.as_ref()).await?;
    let mut dumps = Dumps { boundary: pieces.recv().await, rest: pieces };
    // The holders keep the layers until those have the snapshot's name.
    let mut holders = Vec::new();
    for layer in restore.missing {
        let holder = Uuid::new_v4().simple().to_string();
        holders.push(hold(parts, &holder, &base, stack.as_ref()).await?);
        dumps = unpack(parts, holder.clone(), dumps).await?;
        let (frozen, id) = (holder.clone(), layer.hex().to_owned());
        stack =
            Some(parts.supervisors.in_store(|store| store.freeze(frozen, id, BOOT_ID.clone(), Freeze::Take)).await?);
        parts.supervisors.in_store(LayerStore::sync).await?;
        parts.supervisors.in_store(|store| store.keep(holder)).await.map_err(as_unfit)?;
    }
    let Some(stack) = stack.filter(|_| matches!(dumps.boundary, Some(LayerPiece::End))) else { return Err(cut_off()) };
    parts.snapshots.hold_base(&base.id).await?;
    parts.snapshots.name_stack(&stack, restore.snapshot).await
}

/// Finds an image with the snapshot's ordinary layers and its settings. Layers that are here already must rest on it.
async fn find_base(parts: &Parts, restore: Restore<'_>, copies: Option<&Stack>) -> Result<Base, EngineError> {
    #[derive(Deserialize)]
    struct Pushed {
        config: Option<ImageConfig>,
    }
    let Pushed { config } = serde_json::from_slice(restore.config).map_err(|error| unfit(&error.to_string()))?;
    let layers = Some(restore.base.iter().map(Digest::to_string).collect());
    let root_fs = Some(ImageInspectRootFs { layers, ..Default::default() });
    let wanted = hash::of(&ImageInspect { config, root_fs, ..ImageInspect::default() });
    for name in copies.map_or(restore.hints, |stack| std::slice::from_ref(&stack.base.id)) {
        match parts.images.find(name).await {
            Ok(Some(found)) if found.image.hash == wanted && found.ordinary_base.is_none() => {
                return Ok(Base { id: found.image.id.0, layers: found.layers.len() });
            }
            Err(error) if !errors::lacks_layer(&error) => return Err(error),
            _ => {}
        }
    }
    Err(unfit("no image here has the snapshot's settings"))
}

async fn hold(parts: &Parts, holder: &str, base: &Base, below: Option<&Stack>) -> Result<Held, EngineError> {
    let (holder, below) = (holder.to_owned(), below.map(|stack| stack.top().to_owned()));
    let ground = Ground { base: base.clone(), boot: BOOT_ID.clone() };
    parts.supervisors.in_store(|store| store.hold(holder, ground, below)).await.map_err(as_unfit)
}

/// Unpacks the next dump, and returns once the sender has verified it.
async fn unpack(parts: &Parts, holder: String, mut dumps: Dumps) -> Result<Dumps, EngineError> {
    let restore = move |store: LayerStore| store.restore(holder, &mut dumps).map(|()| dumps);
    let dumps = tokio::select! {
        dumps = parts.supervisors.in_store(restore) => dumps.map_err(as_unfit)?,
        error = parts.supervisors.keep_syncing() => return Err(error),
    };
    if dumps.boundary.is_none() { Err(cut_off()) } else { Ok(dumps) }
}

/// Another try would download everything again and fail likewise, so this asks for ordinary layers at once.
fn as_unfit(error: EngineError) -> EngineError {
    match error {
        EngineError::Refused { reason, .. } => unfit(&reason),
        error => error,
    }
}

fn unfit(why: &str) -> EngineError {
    errors::refused("layers", 400, format!("this host needs ordinary layers: {why}"))
}

fn cut_off() -> EngineError {
    errors::refused("layers", 400, "the stream of layers ended early".to_owned())
}

/// A blocking iterator over the chunks of one dump. After its end, it continues with the next dump.
struct Dumps {
    /// The last piece that was not data. The sender sends one only after it has verified the dump before it.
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
