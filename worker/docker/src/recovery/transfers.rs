//! Recovers from interrupted pulls and loads. The Engine registers layers, and names a pulled image, before their files
//! are on the disk.

use std::path::Path;

use longshore_engine::EngineError;

use super::orphans;
use crate::api::{Api, uses_containerd_store};
use crate::images::{discard, sync_by_engine};
use crate::notes::{Note, Topic};
use crate::parts::Parts;

/// Removes what interrupted pulls and loads have left behind. This is called before a worker uses any image.
pub(super) async fn recover(parts: &Parts, scratch: &Path) -> Result<(), EngineError> {
    let api = &parts.api;
    let mut notes = Note::list(api).await?;
    if notes.is_empty() {
        return Ok(());
    }
    let boot = api.boot().await?;
    let own: Vec<_> = notes.iter().filter(|note| note.is_of(&boot) && note.is_own(api)).collect();
    // A failure is only logged. The sync needs disk space, and a worker must be able to start on a full disk in order
    // to free some.
    if let Err(error) = settle(parts, &own, &notes).await {
        tracing::warn!(%error, "cannot clean up after interrupted pulls and loads; keeping their recovery markers");
    }

    let cut: Vec<_> = notes.extract_if(.., |note| note.is_transfer() && !note.is_of(&boot)).collect();
    if let Some(since_ms) = cut.iter().map(|note| note.at_ms).min() {
        notes.push(Note::open(api, Topic::Orphans { since_ms }).await?);
    }
    for note in &cut {
        remove_image_of(parts, note).await?;
        note.close(api).await;
    }

    let Some(since_ms) = notes.iter().filter_map(orphans_since).min() else { return Ok(()) };
    if remove_orphans(parts, since_ms, scratch).await? {
        for note in notes.iter().filter(|note| orphans_since(note).is_some()) {
            note.close(api).await;
        }
    } else {
        tracing::info!("a power cut has interrupted a pull or load, so new images are verified");
        parts.images.verification.begin(scratch.to_owned());
    }
    Ok(())
}

/// Closes the notes of pulls and loads among `ended`, which no power cut has interrupted.
pub(super) async fn settle(parts: &Parts, ended: &[&Note], all: &[Note]) -> Result<(), EngineError> {
    let transfers: Vec<_> = ended.iter().filter(|note| note.is_transfer()).collect();
    if transfers.is_empty() {
        return Ok(());
    }
    sync_by_engine(&parts.api).await?;
    let lacks_verification = all.iter().any(|note| orphans_since(note).is_some());
    for note in transfers {
        if lacks_verification {
            remove_image_of(parts, note).await?;
        }
        note.close(&parts.api).await;
    }
    Ok(())
}

fn orphans_since(note: &Note) -> Option<u64> {
    if let Topic::Orphans { since_ms } = note.topic { Some(since_ms) } else { None }
}

/// Tries to remove the layers that belong to no image. Returns whether they are gone.
async fn remove_orphans(parts: &Parts, since_ms: u64, scratch: &Path) -> Result<bool, EngineError> {
    let info = parts.api.info().await?;
    if uses_containerd_store(&info) || parts.api.is_podman() {
        return Ok(false);
    }
    let removed = Box::pin(orphans::remove(parts, &info, since_ms, scratch)).await;
    Ok(removed.inspect_err(|error| tracing::warn!(%error, "cannot remove the layers that no image uses")).is_ok())
}

async fn remove_image_of(parts: &Parts, note: &Note) -> Result<(), EngineError> {
    Box::pin(parts.snapshots.remove_unfinished(&note.worker)).await?;
    if let Topic::Pull { reference, id_before } = &note.topic
        && has_moved(&parts.api, reference, id_before.as_deref()).await?
    {
        discard(&parts.api, reference).await?;
        tracing::info!(reference, "removed the image of an interrupted pull");
    }
    Ok(())
}

async fn has_moved(api: &Api, reference: &str, id_before: Option<&str>) -> Result<bool, EngineError> {
    match api.inspect_image(reference).await {
        // If the Engine refuses to inspect the image, assume that the pull replaced it, because damage can cause that
        // refusal.
        Err(EngineError::Refused { .. }) => Ok(true),
        found => Ok(found?.is_some_and(|image| image.id.as_deref() != id_before)),
    }
}
