//! Compresses a layer and uploads it. A blob is named by its hash, which is known only after the whole layer has been
//! compressed.
//!
//! A small blob is kept in memory until its hash is known. A large one goes to the coordinator while it is packed, and
//! gets its name there. For other targets a large blob is kept in a temporary file.

use std::path::Path;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use longshore_engine::layers::LayerReader;
use longshore_engine::scratch::Section;
use longshore_protocol::process::blocking;

use super::manifest::PackedLayer;
use super::pack::{Source, pack};
use super::progress::{Progress, TransferError};
use super::target::Target;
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
        Target::Store(store) if store.takes_streams() => Ok(store.post(bytes).await.map(|()| Packed::Sent)?),
        _ => Ok(Packed::Buffered(Content::File(write(bytes, scratch).await.map_err(TransferError::Disk)?))),
    }
}

async fn write(bytes: Upload, dir: &Path) -> std::io::Result<Section> {
    let dir = dir.to_owned();
    let file = blocking(move || Section::temporary(&dir)).await?;
    bytes.try_fold(file, |mut file, piece| blocking(move || file.append(&piece).map(|()| file))).await
}
