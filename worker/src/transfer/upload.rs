//! Compresses a layer and uploads it. A blob is named by its hash, which is known only after the whole layer has been
//! compressed.
//!
//! A small blob is kept in memory until its hash is known. A large one goes to the coordinator while it is packed, and
//! gets its name there. For a registry, a directory or the coordinator's bucket, a large blob is kept in a temporary
//! file.

use std::io;
use std::path::Path;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use longshore_engine::layers::{DiskUsage, LayerReader};
use longshore_engine::scratch::Section;
use longshore_protocol::process::blocking;

use super::manifest::PackedLayer;
use super::pack::{Source, pack};
use super::progress::{Progress, TransferError};
use super::target::Target;
use crate::remote::store::BlobStore;
use crate::remote::{Content, RemoteError, Upload};

/// The largest blob that is kept in memory. Most layers of test steps are smaller, so their hash is known in time to
/// skip the upload if the target already has them.
const IN_MEMORY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Whether a compressed blob has already been sent, or is buffered for upload.
enum Packed {
    Sent,
    Buffered(Content),
}

pub(super) async fn upload(
    target: &Target<'_>,
    archive: LayerReader,
    source: Source<'_>,
    scratch: &Path,
    progress: &mut Progress,
) -> Result<PackedLayer, TransferError> {
    let (packing, bytes) = pack(archive, source);
    let (PackedLayer { diff_id, blob }, packed) = tokio::try_join!(packing, send_or_buffer(target, bytes, scratch))?;
    let is_moved = match packed {
        Packed::Buffered(content) => target.put(&blob, &content, progress).await?,
        Packed::Sent if target.has(&blob).await? => true,
        Packed::Sent => {
            return Err(RemoteError::transient(format!("blob {} was damaged on its way", blob.digest)).into());
        }
    };
    if is_moved {
        progress.moved(blob.annotations.unpacked);
    }
    Ok(PackedLayer { diff_id, blob })
}

async fn send_or_buffer(target: &Target<'_>, mut bytes: Upload, scratch: &Path) -> Result<Packed, TransferError> {
    let mut first = Vec::new();
    while first.len() <= IN_MEMORY_BYTES_MAX {
        match bytes.try_next().await.map_err(TransferError::Disk)? {
            Some(piece) => first.extend_from_slice(&piece),
            None => return Ok(Packed::Buffered(Content::Memory(first.into()))),
        }
    }
    let bytes = stream::iter([Ok(first.into())]).chain(bytes).boxed();
    match target {
        Target::Store(store) if store.has_bucket_for_uploads().await => buffer_or_send(store, bytes, scratch).await,
        Target::Store(store) if store.takes_streams() => send(store, bytes).await,
        _ => Ok(Packed::Buffered(Content::File(write(bytes, scratch).await.map_err(TransferError::Disk)?))),
    }
}

async fn send(store: &BlobStore, bytes: Upload) -> Result<Packed, TransferError> {
    Ok(store.post(bytes).await.map(|()| Packed::Sent)?)
}

/// Keeps a blob in a temporary file, because an address in the bucket needs its hash and size (P38). If the disk has
/// no room for the blob, it goes to the coordinator, which needs neither.
async fn buffer_or_send(store: &BlobStore, mut bytes: Upload, scratch: &Path) -> Result<Packed, TransferError> {
    let dir = scratch.to_owned();
    let Ok(mut file) = blocking(move || Section::temporary(&dir)).await else { return send(store, bytes).await };
    while let Some(piece) = bytes.try_next().await.map_err(TransferError::Disk)? {
        let dir = scratch.to_owned();
        let (grown, kept) = (file.clone(), piece.clone());
        match blocking(move || append_if_room(grown, &kept, &dir)).await {
            Ok(grown) => file = grown,
            Err(error) => {
                tracing::info!(%error, "cannot keep a layer on this disk, so it passes through the coordinator");
                return send(store, file.chunks().chain(stream::iter([Ok(piece)])).chain(bytes).boxed()).await;
            }
        }
    }
    Ok(Packed::Buffered(Content::File(file)))
}

/// Appends to a file in `dir`, unless running steps need the room that is left. This call blocks.
fn append_if_room(mut file: Section, piece: &Bytes, dir: &Path) -> io::Result<Section> {
    if DiskUsage::of(dir).is_some_and(DiskUsage::is_nearly_full) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    file.append(piece).map(|()| file)
}

async fn write(bytes: Upload, dir: &Path) -> io::Result<Section> {
    let dir = dir.to_owned();
    let file = blocking(move || Section::temporary(&dir)).await?;
    bytes.try_fold(file, |mut file, piece| blocking(move || file.append(&piece).map(|()| file))).await
}
