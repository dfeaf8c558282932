//! Syncs the files of images and volumes to disk. The Engine syncs only its metadata and not the files, so after a
//! power cut it would start containers with empty files (`docs/internals/decisions/host-faults.md`).

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use longshore_engine::EngineError;
use longshore_protocol::process::blocking;
use tokio::time::{Instant, timeout};

use super::empty::{EMPTY_IMAGE, ensure_empty_image};
use super::unstarted::{SYNC, with_unstarted};
use crate::api::{Api, errors};

/// Returns when the files of this image are on the disk.
pub(crate) async fn sync_image(api: &Api, image: &str) -> Result<(), EngineError> {
    let began = Instant::now();
    let directory = Box::pin(open_file_system(api, image)).await?;
    let by_engine = directory.is_none();
    sync(api, directory).await?;
    tracing::debug!(image, by_engine, ms = began.elapsed().as_millis(), "synced an image");
    Ok(())
}

/// Returns when the files of all volumes are on the disk.
pub(crate) async fn sync_volumes(api: &Api) -> Result<(), EngineError> {
    let root = api.data_root().await?.map(|root| root.path.clone());
    let open = |root: &Path| File::open(root.join("volumes")).ok().or_else(|| open_on_same_device(root));
    sync(api, blocking(move || open(&root?)).await).await
}

async fn sync(api: &Api, directory: Option<File>) -> Result<(), EngineError> {
    let Some(directory) = directory else { return Box::pin(sync_by_engine(api)).await };
    let synced = timeout(SYNC, blocking(move || rustix::fs::syncfs(directory))).await;
    let synced = synced.map_err(|_| EngineError::Slow { operation: "sync", limit: SYNC })?;
    synced.map_err(|error| errors::refused("sync", 500, error.to_string()))
}

/// Opens some directory on the file system that holds the image's layers, so that this file system can be synced.
/// Returns `None` if this process cannot open one.
async fn open_file_system(api: &Api, image: &str) -> Result<Option<File>, EngineError> {
    let top_layer = api.inspect_image(image).await?.and_then(|image| image.graph_driver?.data.remove("UpperDir"));
    if let Some(top_layer) = top_layer {
        // Try the directory of the image's top layer first. The layer's name is random, so it cannot be mistaken for a
        // directory of another Engine.
        match blocking(move || File::open(top_layer)).await {
            Ok(directory) => return Ok(Some(directory)),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
            Err(_) => return Ok(None),
        }
    }
    let root = api.data_root().await?.filter(|root| root.has_layers).map(|root| root.path.clone());
    Ok(blocking(move || open_on_same_device(&root?)).await)
}

/// Opens `dir`, or its nearest readable ancestor on the same file system. Only root may open `/var/lib/docker`, but
/// `/var/lib` is usually on the same file system. Does blocking I/O.
fn open_on_same_device(dir: &Path) -> Option<File> {
    let device = fs::metadata(dir).ok()?.dev();
    let mut readable = dir.ancestors().filter_map(|ancestor| File::open(ancestor).ok());
    readable.find(|directory| directory.metadata().is_ok_and(|about| about.dev() == device))
}

/// Makes the Engine sync its disk, by creating a container that never starts. The Engine then mounts and unmounts the
/// container's root, and unmounting an overlay makes Linux sync the whole underlying file system.
pub(crate) async fn sync_by_engine(api: &Api) -> Result<(), EngineError> {
    ensure_empty_image(api).await?;
    with_unstarted(api, EMPTY_IMAGE, Vec::new(), |_, _| async { Ok(()) }).await
}
