//! Recovers from a power cut of the Docker Engine's host (`docs/internals/decisions/host-faults.md`). Workers mark their
//! unsynced writes with [notes](crate::notes). Marked writes from the host's current boot are synced, and those from an
//! earlier boot are removed:
//!
//! 1. [`containers`] removes the containers of workers that run on another machine;
//! 2. [`transfers`] removes the images of interrupted pulls and loads, and [`orphans`] the layers that no image has;
//! 3. [`caches`] drops cache directories.

pub(crate) mod caches;
mod containers;
mod orphans;
mod transfers;

use std::path::Path;

use futures_util::future::BoxFuture;
use longshore_engine::EngineError;
use longshore_protocol::WorkerId;
use tokio::sync::Mutex;

use crate::notes::Note;
use crate::parts::{Parts, RemoteRecovery};

/// Removes what a power cut has damaged before this worker started, and finishes the interrupted repairs of images.
pub(crate) async fn at_start(parts: &Parts, scratch: &Path) -> Result<(), EngineError> {
    remove_damage(parts, scratch).await?;
    parts.images.finish_repairs().await
}

async fn remove_damage(parts: &Parts, scratch: &Path) -> Result<(), EngineError> {
    if parts.api.data_root().await?.is_some() {
        return Box::pin(transfers::recover(parts, scratch)).await;
    }
    parts.remote_recovery.get_or_init(|| RemoteRecovery { scratch: scratch.to_owned(), running: Mutex::default() });
    match before_use(parts).await {
        // The worker must be able to start on a full disk in order to free space. The next use tries the recovery again.
        Err(EngineError::DiskFull { .. }) => Ok(()),
        recovered => recovered,
    }
}

/// Recovers if a remote Engine has restarted since the last call. Every operation that relies on the files of an image
/// or a container calls this first. It does nothing for a local Engine, whose power cut also ends the worker.
pub(crate) fn before_use(parts: &Parts) -> BoxFuture<'_, Result<(), EngineError>> {
    Box::pin(async move {
        let Some(remote) = parts.remote_recovery.get() else { return Ok(()) };
        let boot = parts.api.boot().await?;
        let _running = remote.running.lock().await;
        if parts.api.recovered_boot().is_some_and(|recovered| recovered.is_same_as(&boot)) {
            return Ok(());
        }
        parts.snapshots.abandon_drafts();
        Box::pin(containers::recover(parts, &boot)).await?;
        Box::pin(transfers::recover(parts, &remote.scratch)).await?;
        parts.api.set_recovered_boot(boot);
        Ok(())
    })
}

/// Syncs what the selected workers have written in this boot, and closes their notes. They must have ended their work.
pub(crate) async fn settle(parts: &Parts, has_ended: impl Fn(&WorkerId) -> bool) -> Result<(), EngineError> {
    let all = Note::list(&parts.api).await?;
    if all.is_empty() {
        return Ok(());
    }
    let boot = parts.api.boot().await?;
    let mut ended: Vec<_> = all.iter().filter(|note| has_ended(&note.worker)).collect();
    Box::pin(containers::settle(&parts.api, &ended)).await?;
    ended.retain(|note| note.is_of(&boot));
    Box::pin(caches::settle(&parts.api, &ended)).await?;
    Box::pin(transfers::settle(parts, &ended, &all)).await
}
