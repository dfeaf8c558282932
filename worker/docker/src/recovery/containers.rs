//! Removes the containers that a power cut of a remote Docker Engine may have damaged. Their worker has kept running,
//! and would otherwise commit them or read their files.

use bollard::models::ContainerSummaryStateEnum::{PAUSED, RUNNING};
use longshore_engine::{ContainerName, EngineError};
use longshore_protocol::WorkerId;

use crate::api::{Api, Boot};
use crate::containers::{self, names_of};
use crate::notes::{Note, Topic};
use crate::parts::Parts;

/// Removes this worker's containers from an earlier boot, and the unfinished snapshots of all remote workers from such
/// a boot. Then records on the Engine that this worker has containers in the current boot.
pub(super) async fn recover(parts: &Parts, boot: &Boot) -> Result<(), EngineError> {
    let api = &parts.api;
    let notes = Note::list(api).await?.into_iter().filter(|note| note.topic == Topic::Containers);
    let (current, earlier): (Vec<_>, Vec<_>) = notes.partition(|note| note.is_of(boot));
    for note in earlier {
        Box::pin(parts.snapshots.remove_unfinished(&note.worker)).await?;
        if note.is_own(api) {
            remove_stopped(api, &note.worker).await?;
            note.close(api).await;
        }
    }
    if !current.iter().any(|note| note.is_own(api)) {
        Note::open(api, Topic::Containers).await?;
    }
    Ok(())
}

/// Closes the container notes among `ended` whose workers have no step containers left.
pub(super) async fn settle(api: &Api, ended: &[&Note]) -> Result<(), EngineError> {
    for note in ended.iter().filter(|note| note.topic == Topic::Containers) {
        if !containers::list(api).await?.iter().any(|name| name.owner() == note.worker) {
            note.close(api).await;
        }
    }
    Ok(())
}

/// Removes a worker's step containers that are not running. A running container cannot have been through a power cut.
async fn remove_stopped(api: &Api, worker: &WorkerId) -> Result<(), EngineError> {
    let all = api.list_containers(Some(("name", &format!("longshore.{worker}.")))).await?;
    let stopped = all.iter().filter(|container| !matches!(container.state, Some(RUNNING | PAUSED)));
    let names: Vec<_> =
        stopped.flat_map(names_of).filter_map(ContainerName::parse).filter(|it| it.owner() == *worker).collect();
    for name in names {
        containers::remove(api, name.as_str()).await?;
        tracing::info!(container = name.as_str(), "removed a container that a power cut may have damaged");
    }
    Ok(())
}
