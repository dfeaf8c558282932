//! Creates and removes a step's container. The container gets a supervisor and a pooled network namespace if the Engine
//! supports them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::models::ImageInspect;
use futures_util::future::OptionFuture;
use longshore_engine::{
    Cleaned, Commands as _, ContainerName, ContainerSpec, Created, EngineError, ExecMode, SnapshotForm,
};
use longshore_protocol::SnapshotId;
use longshore_protocol::job::Network;
use longshore_protocol::reuse::ContainerUse;
use longshore_supervisor::overlay::{Base, Stack};

use super::api::errors::lacks_layer;
use super::api::local_name;
use super::images::{exchanged, layered};
use super::parts::Parts;
use super::supervised::{FirstRoot, volumes_of};
use super::{containers, direct, recovery, snapshots, volumes};

/// Returns `None` if the image is a stack that this container cannot run on.
pub(super) async fn create(parts: &Parts, spec: &ContainerSpec) -> Result<Option<Created>, EngineError> {
    create_from_current_image(parts, spec).await.map_err(|error| {
        if lacks_layer(&error) {
            EngineError::NoImage { reference: spec.image.clone(), reason: format!("a layer is missing: {error}") }
        } else {
            error
        }
    })
}

async fn create_from_current_image(parts: &Parts, spec: &ContainerSpec) -> Result<Option<Created>, EngineError> {
    if spec.command.argv.is_empty() {
        return Err(EngineError::CannotStart { reason: "an empty command".to_owned(), exit: None });
    }
    let local = local_name(&SnapshotId(spec.image.clone()));
    loop {
        let (image, stack) = Box::pin(parts.snapshots.resolve(&spec.image)).await?;
        if let Some(stack) = stack {
            let on_base = ContainerSpec { image: stack.base.id.clone(), ..spec.clone() };
            return Box::pin(create_container(parts, &on_base, &image, Some(&stack))).await;
        }
        if !image.repo_tags.as_ref().is_some_and(|names| names.contains(&local)) {
            return Box::pin(create_container(parts, spec, &image, None)).await;
        }
        let by_local_name = ContainerSpec { image: local.clone(), ..spec.clone() };
        let created = Box::pin(create_container(parts, &by_local_name, &image, None)).await;
        // Look again if the snapshot has lost its local name meanwhile, because it may have become ordinary.
        if parts.api.inspect_image(&local).await?.is_some() {
            return created;
        }
        // The Engine does not keep an image for a container that it is just creating.
        if created.is_ok() {
            Box::pin(destroy(parts, &spec.name)).await?;
        }
    }
}

async fn create_container(
    parts: &Parts,
    spec: &ContainerSpec,
    image: &ImageInspect,
    stack: Option<&Stack>,
) -> Result<Option<Created>, EngineError> {
    Box::pin(recovery::caches::prepare(&parts.api, spec)).await?;
    // Where roots have worked before, a failure is probably a passing fault, and must not change how a step behaves.
    let mut tries_left = if parts.supervisors.has_given_roots() { 2 } else { 1 };
    let own_root = loop {
        let is_supervised = parts.supervisors.exec_mode().await == ExecMode::Supervised;
        let own_root = match tries_left {
            _ if !is_supervised => Err(ContainerUse::Disabled),
            _ if !spec.wants_root && stack.is_none() => Err(ContainerUse::FilesKept),
            0 => Err(ContainerUse::NoLayers),
            _ => may_get_root(parts, spec, image),
        };
        if own_root.is_err() && stack.is_some() {
            return Ok(None);
        }
        if !is_supervised {
            direct::create(&parts.api, spec, image.config.as_ref(), &parts.proxies, &parts.ipv6).await?;
            break own_root;
        }
        match create_supervised(parts, spec, image, own_root.is_ok()).await {
            Err(error) if !matches!(error, EngineError::DiskFull { .. }) && parts.supervisors.doubt() => {
                tracing::debug!(%error, "checking whether supervisors still work");
            }
            Err(error) => return Err(error),
            Ok(()) if own_root.is_err() || Box::pin(give_root(parts, spec, image, stack)).await? => break own_root,
            Ok(()) => tries_left -= 1,
        }
    };
    if tries_left == 0 {
        parts.supervisors.note_fallback(&spec.name);
    }
    if is_alone(spec) {
        parts.services.expect_none(&spec.name);
    }
    let resettable = if parts.supervisors.runtime().is_some() { Err(ContainerUse::Runtime) } else { own_root };
    Ok(Some(Created { has_root: own_root.is_ok(), resettable, volumes: volumes_of(image.config.as_ref()) }))
}

fn may_get_root(parts: &Parts, spec: &ContainerSpec, image: &ImageInspect) -> Result<(), ContainerUse> {
    parts.supervisors.may_give_roots()?;
    let provided = &spec.command.provided;
    // A GPU's driver is put into the Engine's root, and a compose file can make that root read-only.
    if !provided.devices.is_empty() || provided.member.is_some() {
        return Err(ContainerUse::Unshared);
    }
    // Layers on these images could not be copied into an ordinary one.
    if exchanged::base_of(image.config.as_ref()).is_some() || snapshots::needs_flattening(image) {
        return Err(ContainerUse::NoLayers);
    }
    Ok(())
}

/// Gives a new container its first root. If that fails, this removes the container and returns `false`.
async fn give_root(
    parts: &Parts,
    spec: &ContainerSpec,
    image: &ImageInspect,
    stack: Option<&Stack>,
) -> Result<bool, EngineError> {
    let first = FirstRoot {
        base: Base {
            id: image.id.clone().unwrap_or_default(),
            layers: layered::diff_ids(image).unwrap_or_default().len(),
        },
        // Only an attempt's own snapshot never passes its name on to another image.
        base_name: SnapshotId(spec.image.clone()).owner().map(|_| spec.image.clone()),
        layer: stack.map(|stack| stack.top().to_owned()),
        // A row must behave as on a host that gives no roots.
        renames: spec.command.provided.row.is_none(),
        is_reused: !spec.command.provided.sandbox,
        mount_points: mount_points(spec),
        user: containers::unprivileged_user(spec, image.config.as_ref()).map(str::to_owned),
    };
    let Err(error) = parts.supervisors.give_root(spec.name.as_str(), first).await else { return Ok(true) };
    tracing::info!(container = %spec.name, %error, "cannot give a container a new root, so it gets the Engine's");
    destroy(parts, &spec.name).await?;
    if matches!(error, EngineError::Unreachable { .. } | EngineError::DiskFull { .. }) {
        return Err(error);
    }
    parts.supervisors.note_failed_root();
    Ok(false)
}

/// Gives a container that was reset the files of an image or a stack. Returns `false` if those do not rest on the
/// container's image.
pub(super) async fn switch(
    parts: &Parts,
    container: &ContainerName,
    image: &str,
    form: SnapshotForm,
    user: Option<&str>,
) -> Result<bool, EngineError> {
    let Some(rooted) = parts.supervisors.rooted(container.as_str()) else { return Ok(false) };
    let stack = parts.snapshots.stack(image).await?;
    let base = match &stack {
        Some(stack) => snapshots::has_form(stack, form).then(|| stack.base.id.clone()),
        None if image == rooted.base || rooted.base_name.as_deref() == Some(image) => Some(rooted.base.clone()),
        None => parts.api.inspect_image(image).await?.and_then(|image| image.id),
    };
    if base != Some(rooted.base) {
        return Ok(false);
    }
    parts.supervisors.switch(container, stack.map(|stack| stack.top().to_owned()), user).await.map(|()| true)
}

fn mount_points(spec: &ContainerSpec) -> Vec<PathBuf> {
    containers::mount_points(&spec.shape).map(Path::to_owned).collect()
}

/// Whether a container has neither services nor volumes.
fn is_alone(spec: &ContainerSpec) -> bool {
    spec.hosts.is_empty() && spec.command.provided.member.is_none()
}

async fn create_supervised(
    parts: &Parts,
    spec: &ContainerSpec,
    image: &ImageInspect,
    gets_root: bool,
) -> Result<(), EngineError> {
    let is_plain = spec.network == Network::None && is_alone(spec) && parts.supervisors.runtime().is_none();
    // Do not give a sandbox a pooled network namespace, which it would occupy for hours. Disable Docker's network setup
    // for the sandbox instead, which makes it start just as quickly.
    let is_bare = is_plain && spec.command.provided.sandbox;
    let joined = if is_plain && !is_bare { parts.namespaces.take(&spec.tenant, &spec.name).await } else { None };
    let config = image.config.as_ref();
    let mut body = containers::supervised_body(spec, config, joined, parts.ipv6.is_there());
    if gets_root {
        // Layers will rest on this very image, even if its name goes to another now.
        body.image.clone_from(&image.id);
    }
    body.network_disabled = is_bare.then_some(true);
    if let Some(member) = &spec.command.provided.member {
        let mounts = Box::pin(volumes::mounts(&parts.api, &spec.name, &member.mounts)).await?;
        body.host_config.get_or_insert_default().mounts.get_or_insert_default().extend(mounts);
    }
    let create = async {
        if gets_root {
            parts.supervisors.plan_root(spec.name.as_str(), &mut body).await?;
        }
        parts.supervisors.create(spec.name.as_str(), body, config, spec.resources).await
    };
    // The first such container starts the mounter, which takes as long. `give_root` reports a failure of that.
    let mounter = OptionFuture::from(gets_root.then(|| parts.supervisors.start_mounter()));
    let (created, _) = tokio::join!(Box::pin(create), Box::pin(mounter));
    if created.is_err() {
        // Return the network namespace to the pool as clean, because nothing has run in it.
        parts.namespaces.give_back(&spec.name, true).await;
    }
    created.map_err(|error| containers::create_error(error, spec))?;
    let Some(user) = containers::unprivileged_user(spec, config).filter(|_| !gets_root) else { return Ok(()) };
    // The future is boxed because it is large, and few containers need it.
    let given = Box::pin(give_parents_of_mounts(parts, spec, user)).await;
    if given.is_err()
        && let Err(error) = Box::pin(destroy(parts, &spec.name)).await
    {
        tracing::warn!(container = %spec.name, %error, "a container that could not be prepared was not removed");
    }
    given
}

/// Gives the step's user the directories that the Engine has created above its mount points.
async fn give_parents_of_mounts(parts: &Parts, spec: &ContainerSpec, user: &str) -> Result<(), EngineError> {
    let is_read_only = spec.command.provided.member.as_ref().is_some_and(|member| member.read_only.is_some());
    if is_read_only || containers::mount_points(&spec.shape).next().is_none() {
        return Ok(());
    }
    let made = containers::added_paths(&parts.api, &spec.name).await?;
    parts.supervisors.give_parents(&spec.name, user, made, &mount_points(spec)).await
}

pub(super) async fn retire(parts: &Parts, container: &ContainerName) -> Result<(), EngineError> {
    shut_down(parts, container, containers::stop(&parts.api, container.as_str(), Duration::ZERO)).await?;
    parts.snapshots.hold(container, &parts.api.inspect(container.as_str()).await?.image.unwrap_or_default());
    Ok(())
}

/// Ends a container in which no command runs, and keeps its files.
pub(super) async fn stop_idle(parts: &Parts, container: &ContainerName) -> Result<(), EngineError> {
    shut_down(parts, container, containers::await_end(&parts.api, container.as_str())).await
}

pub(super) async fn destroy(parts: &Parts, container: &ContainerName) -> Result<(), EngineError> {
    let may_have_volumes = parts.services.may_exist(container);
    shut_down(parts, container, containers::remove(&parts.api, container.as_str())).await?;
    if parts.supervisors.remove_root(container.as_str()).await
        && let Err(error) = Box::pin(parts.snapshots.release_bases()).await
    {
        tracing::debug!(%container, %error, "cannot untag the images that no layer needs yet");
    }
    parts.snapshots.release(container);
    if may_have_volumes {
        Box::pin(volumes::remove(&parts.api, container)).await?;
    }
    // Delete the images of removed snapshots, in case this container was the last to use one. A failure is only logged,
    // because the container itself was removed successfully.
    if let Err(error) = parts.snapshots.remove_unused().await {
        tracing::warn!(%container, %error, "a removed snapshot is still here");
    }
    Ok(())
}

/// Frees all of a container's resources except its files. The container must no longer be running after `finish`.
async fn shut_down(
    parts: &Parts,
    container: &ContainerName,
    finish: impl Future<Output = Result<(), EngineError>>,
) -> Result<(), EngineError> {
    // Remove the services first, because a pooled network namespace must be left clean. Do not return early on an
    // error, because the step's command must be stopped even if the Engine does not respond.
    let services = parts.services.remove(container).await;
    let in_order = end(parts, container).await;
    services?;
    finish.await?;
    parts.supervisors.forget(container.as_str()).await;
    parts.supervisors.stop_syncing(container.as_str());
    parts.services.forget(container);
    parts.namespaces.give_back(container, in_order).await;
    Ok(())
}

/// Tells a container's supervisor to exit, which makes removing the container six times as fast. A container that uses
/// a pooled network namespace is cleaned first. Returns whether the cleaning succeeded, in which case the namespace can
/// be reused.
async fn end(parts: &Parts, container: &ContainerName) -> bool {
    let supervisors = &parts.supervisors;
    let shares = parts.namespaces.is_used_by(container);
    if shares && matches!(supervisors.is_running(container).await, Some(Ok(true))) {
        // Stop the command first, so that a caller who waits for it gets its real exit instead of an error about a
        // cleaned container.
        if let Err(error) = supervisors.stop(container, Duration::ZERO).await {
            tracing::debug!(%container, %error, "the command of a container that will be removed could not be ended");
        }
    }
    // Socket files do not matter to the namespace, so nobody searches for them.
    let in_order = shares
        && matches!(supervisors.clean_listed(container, Some(Vec::new())).await, Ok(Cleaned::Ready))
        && supervisors.unroute(container.as_str()).await.is_ok();
    supervisors.end(container.as_str()).await;
    in_order
}
