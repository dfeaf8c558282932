//! Makes a container's snapshot. The Engine commits a container that runs on the Engine's root. For a root of our own:
//!
//! ```text
//! clean ─▶ resolve and freeze the upper directory ─▶ leave that root, or end the container ─▶ sync ─▶ keep ─▶ name
//! ```
//!
//! The container's holder records how far that has come. So a second call continues with the same files, even in a
//! restarted worker.

use std::path::Path;

use bollard::models::ContainerInspectResponse;
use longshore_engine::layers::Digest;
use longshore_engine::{Cleaned, Committed, ContainerName, EngineError, SnapshotForm, SnapshotWay};
use longshore_protocol::SnapshotId;
use longshore_supervisor::overlay::{Freeze, LayerStore, Root, Stack};
use uuid::Uuid;

use super::ordinary;
use crate::api::{BOOT_ID, errors};
use crate::lifecycle;
use crate::parts::Parts;
use crate::snapshots::{self, LAYERS_MAX};
use crate::supervised::Rooted;

pub(crate) async fn seal(
    parts: &Parts,
    container: &ContainerName,
    snapshot: &SnapshotId,
    form: SnapshotForm,
    scratch: &Path,
) -> Result<Committed, EngineError> {
    // A name that has had an ordinary image keeps one, because a person or a released worker may rely on it.
    let is_replacing = snapshot.is_cached() && parts.snapshots.image_id(snapshot.as_str()).await?.is_some();
    let form = if is_replacing { SnapshotForm::Ordinary } else { form };
    match Box::pin(find_idle(parts, container)).await? {
        Files::Ours(rooted) => Box::pin(stack(parts, container, rooted, snapshot, form, scratch)).await,
        Files::Engines(inspected) => Box::pin(clean_and_commit(parts, container, *inspected, snapshot, form)).await,
    }
}

pub(crate) async fn commit(
    parts: &Parts,
    container: &ContainerName,
    snapshot: &SnapshotId,
) -> Result<Committed, EngineError> {
    let form = SnapshotForm::Fastest;
    match Box::pin(find_idle(parts, container)).await? {
        Files::Ours(rooted) => {
            Box::pin(stack(parts, container, rooted, snapshot, form, parts.supervisors.scratch()?)).await
        }
        Files::Engines(inspected) => {
            Box::pin(parts.snapshots.commit_files(container, *inspected, snapshot, form)).await
        }
    }
}

/// Who has a container's files.
enum Files {
    Ours(Rooted),
    Engines(Box<ContainerInspectResponse>),
}

/// Refuses a container in which a command runs.
async fn find_idle(parts: &Parts, container: &ContainerName) -> Result<Files, EngineError> {
    let supervisors = &parts.supervisors;
    let is_running = supervisors.is_running(container).await.transpose()?;
    let running = || errors::refused("commit", 400, format!("{container} still runs"));
    match (is_running, supervisors.rooted(container.as_str())) {
        (Some(true), _) => return Err(running()),
        (Some(false), Some(rooted)) => return Ok(Files::Ours(rooted)),
        _ => {}
    }
    let inspected = parts.api.inspect(container.as_str()).await?;
    if is_running.is_none() && inspected.state.as_ref().and_then(|state| state.running) == Some(true) {
        return Err(running());
    }
    supervisors.resume_root(container.as_str(), &inspected);
    Ok(supervisors.rooted(container.as_str()).map_or_else(|| Files::Engines(Box::new(inspected)), Files::Ours))
}

async fn stack(
    parts: &Parts,
    container: &ContainerName,
    Rooted { holder, has_tagged_base, .. }: Rooted,
    snapshot: &SnapshotId,
    form: SnapshotForm,
    scratch: &Path,
) -> Result<Committed, EngineError> {
    let how = if form == SnapshotForm::Copies { Freeze::Copy } else { Freeze::Take };
    let (stack, committed) = Box::pin(keep_layer(parts, container, &holder, how)).await?;
    let way = Box::pin(publish(parts, &stack, has_tagged_base, snapshot, form, scratch)).await?;
    if way == SnapshotWay::OwnLayer && stack.layers.len() == 1 {
        // The container's holder now keeps that tag.
        parts.supervisors.change_rooted(container.as_str(), |rooted| rooted.has_tagged_base = true);
    }
    Ok(Committed { way, ..committed })
}

/// Gives a new stack, or else an ordinary copy of it, the snapshot's name.
pub(super) async fn publish(
    parts: &Parts,
    stack: &Stack,
    has_tagged_base: bool,
    snapshot: &SnapshotId,
    form: SnapshotForm,
    scratch: &Path,
) -> Result<SnapshotWay, EngineError> {
    let is_too_deep = stack.base.layers + stack.layers.len() > LAYERS_MAX;
    if !snapshots::has_form(stack, form) || is_too_deep {
        Box::pin(ordinary::copy(parts, stack, snapshot, scratch)).await?;
        if is_too_deep {
            Box::pin(parts.snapshots.flatten_image(snapshot.as_str(), snapshot)).await?;
        }
        return Ok(SnapshotWay::Ordinary);
    }
    if stack.layers.len() == 1 && !has_tagged_base {
        parts.snapshots.hold_base(&stack.base.id).await?;
    }
    parts.snapshots.name_stack(stack, snapshot).await.map(|()| SnapshotWay::OwnLayer)
}

/// Adds what a container has written to the store.
async fn keep_layer(
    parts: &Parts,
    container: &ContainerName,
    holder: &str,
    how: Freeze,
) -> Result<(Stack, Committed), EngineError> {
    let supervisors = &parts.supervisors;
    let id = || holder.to_owned();
    supervisors.stop_syncing(container.as_str());
    let (mut may_stay, mut has_renamed, mut note) = (false, false, None);
    let listed = id();
    if let Some(listing) = supervisors.in_store(|store| store.list(listed)).await? {
        may_stay = clean(parts, container, listing.sockets).await? && !parts.services.may_exist(container);
        has_renamed = listing.has_renamed;
        // The verdict of a step must not depend on whether its files ever leave this host.
        snapshots::check_names(&listing.contents, container)?;
        if how == Freeze::Copy {
            let surveyed = id();
            note = snapshots::assess(&supervisors.in_store(|store| store.survey_holder(surveyed)).await?.contents)?;
        }
    }
    supervisors.change_rooted(container.as_str(), |rooted| rooted.is_sealed = true);
    if !may_stay {
        Box::pin(lifecycle::stop_idle(parts, container)).await?;
    }
    if has_renamed {
        let resolved = id();
        Box::pin(supervisors.in_mounter(|store| store.resolve(resolved))).await?;
    }
    let (frozen, layer) = (id(), new_layer_id());
    let stack = supervisors.in_store(move |store| store.freeze(frozen, layer, BOOT_ID.clone(), how)).await?;
    let sync = async {
        if may_stay {
            let Err(error) = supervisors.with_root(container.as_str(), Root::leave).await else { return Ok(()) };
            tracing::debug!(%container, %error, "a container cannot leave its files, and ends");
            Box::pin(lifecycle::stop_idle(parts, container)).await?;
        }
        supervisors.in_store(LayerStore::sync).await
    };
    let (surveyed, kept) = (id(), id());
    let (synced, survey) = tokio::join!(sync, supervisors.in_store(|store| store.survey_holder(surveyed)));
    let survey = synced.and(survey)?;
    supervisors.in_store(|store| store.keep(kept)).await?;
    Ok((stack, Committed { bytes: Some(survey.stored_bytes), note, way: SnapshotWay::OwnLayer }))
}

pub(super) fn new_layer_id() -> String {
    Digest::of(Uuid::new_v4().as_bytes()).hex().to_owned()
}

/// Cleans a container that may have stopped. Returns whether its supervisor is its only process.
async fn clean(parts: &Parts, container: &ContainerName, sockets: Option<Vec<String>>) -> Result<bool, EngineError> {
    if !parts.supervisors.supervises(container) {
        return Ok(false);
    }
    is_clean(container, parts.supervisors.clean_listed(container, sockets).await)
}

fn is_clean(container: &ContainerName, cleaned: Result<Cleaned, EngineError>) -> Result<bool, EngineError> {
    match cleaned {
        Ok(cleaned) => Ok(cleaned == Cleaned::Ready),
        Err(error @ EngineError::BlockingTable { .. }) => Err(error),
        Err(error) => {
            tracing::debug!(%container, %error, "cannot clean a container before its snapshot");
            Ok(false)
        }
    }
}

async fn clean_and_commit(
    parts: &Parts,
    container: &ContainerName,
    inspected: ContainerInspectResponse,
    snapshot: &SnapshotId,
    form: SnapshotForm,
) -> Result<Committed, EngineError> {
    let way = parts.supervisors.why_commit(container);
    // A commit ignores sockets: if a step replaced a file by a socket, the old file would be in the snapshot.
    if parts.supervisors.supervises(container) {
        is_clean(container, parts.supervisors.clean(container).await)?;
    }
    // A worker of 0.4.0 may have given the container's files to a placeholder image. That shows only once it has stopped.
    if parts.snapshots.has_placeholder(inspected.id.as_deref().unwrap_or_default()).await? {
        Box::pin(lifecycle::stop_idle(parts, container)).await?;
    }
    let committed = Box::pin(parts.snapshots.commit_files(container, inspected, snapshot, form)).await?;
    let is_needed_anyway = form == SnapshotForm::Ordinary && way != SnapshotWay::CommitConfigured;
    Ok(Committed { way: if is_needed_anyway { SnapshotWay::Ordinary } else { way }, ..committed })
}
