//! Protects against caches that a power cut has damaged. Steps do not wait for their caches to be synced to disk.
//! Instead, a worker leaves a note (a marker on the Engine) for each cache that it uses, and syncs the caches when it
//! stops. A cache with a note from an earlier boot is deleted before its next use.

use bollard::models::{ContainerSummary, ContainerSummaryStateEnum};
use longshore_engine::{ContainerName, ContainerSpec, EngineError, HostCache};

use crate::api::Api;
use crate::containers::{self, names_of};
use crate::images::sync_volumes;
use crate::notes::{Note, Topic};

/// Deletes those caches of a step that a power cut may have damaged, and opens a note that marks each cache as
/// unsynced. This is called before the step's container is created.
pub(crate) async fn prepare(api: &Api, spec: &ContainerSpec) -> Result<(), EngineError> {
    // Without this lock, one step could delete a cache that another step has just recreated.
    static PREPARING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    if spec.shape.caches.is_empty() {
        return Ok(());
    }
    let _preparing = PREPARING.lock().await;
    let boot = api.boot().await?;
    let notes = Note::list(api).await?;
    for cache in &spec.shape.caches {
        let volume = HostCache::volume(&spec.tenant, &cache.key).name().to_owned();
        let of_cache = notes.iter().filter(|note| is_about(note, &volume));
        let (current, earlier): (Vec<_>, Vec<_>) = of_cache.partition(|note| note.is_of(&boot));
        if !earlier.is_empty() && drop_cache(api, &volume).await? {
            tracing::info!(path = cache.path, volume, "dropped a cache that a power cut may have damaged");
            for note in earlier {
                note.close(api).await;
            }
        }
        if !current.iter().any(|note| note.is_own(api)) {
            Note::open(api, Topic::Cache { volume }).await?;
        }
    }
    Ok(())
}

/// Closes the notes of a cache that was removed. The notes of other live workers stay, because one of those workers may
/// be recreating the cache.
pub(crate) async fn forget(api: &Api, volume: &str) -> Result<(), EngineError> {
    let boot = api.boot().await?;
    for note in Note::list(api).await? {
        if is_about(&note, volume) && (note.is_own(api) || !note.is_of(&boot)) {
            note.close(api).await;
        }
    }
    Ok(())
}

/// Syncs the caches that the notes in `ended` refer to, and closes those notes. A note stays open while a container of
/// its worker is still using the cache, as a sandbox can after the worker has stopped.
pub(super) async fn settle(api: &Api, ended: &[&Note]) -> Result<(), EngineError> {
    let mut unused = Vec::new();
    for note in ended {
        if let Topic::Cache { volume } = &note.topic
            && !users(api, volume).await?.iter().any(|user| user.is_running && user.name.owner() == note.worker)
        {
            unused.push(note);
        }
    }
    if !unused.is_empty() {
        sync_volumes(api).await?;
    }
    for note in unused {
        note.close(api).await;
    }
    Ok(())
}

fn is_about(note: &Note, name: &str) -> bool {
    matches!(&note.topic, Topic::Cache { volume } if volume == name)
}

/// Deletes a cache. Returns `false` instead if a running step uses it. No container survives a power cut, so in that
/// case the host has not lost power.
async fn drop_cache(api: &Api, volume: &str) -> Result<bool, EngineError> {
    let users = users(api, volume).await?;
    if users.iter().any(|user| user.is_running) {
        return Ok(false);
    }
    for user in users {
        containers::remove(api, user.name.as_str()).await?;
    }
    api.remove_volume(volume).await.map(|()| true)
}

/// A step's container that has a cache.
struct User {
    name: ContainerName,
    is_running: bool,
}

async fn users(api: &Api, volume: &str) -> Result<Vec<User>, EngineError> {
    use ContainerSummaryStateEnum::{PAUSED, RUNNING};
    let user = |container: &ContainerSummary| {
        let name = names_of(container).find_map(ContainerName::parse)?;
        Some(User { name, is_running: matches!(container.state, Some(RUNNING | PAUSED)) })
    };
    Ok(api.list_containers(Some(("volume", volume))).await?.iter().filter_map(user).collect())
}
