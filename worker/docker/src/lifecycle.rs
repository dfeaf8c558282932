//! Creates and removes a step's container. The container gets a supervisor and a pooled network namespace if the Engine
//! supports them.

use std::io::Cursor;
use std::time::Duration;

use bollard::models::ImageInspect;
use longshore_engine::{
    Cleaned, Commands as _, ContainerName, ContainerSpec, Created, EngineError, ErrorClass, ExecMode,
};
use longshore_protocol::SnapshotId;
use longshore_protocol::job::Network;
use longshore_protocol::reuse::ContainerUse;

use super::api::errors::lacks_layer;
use super::api::local_name;
use super::parts::Parts;
use super::supervised::volumes_of;
use super::{containers, direct, recovery, volumes};

pub(super) async fn create(parts: &Parts, spec: &ContainerSpec) -> Result<Created, EngineError> {
    let created = create_from_current_image(parts, spec).await;
    if created.is_err() {
        parts.snapshots.drop_placeholder(spec.name.as_str()).await;
    }
    created.map_err(|error| {
        if lacks_layer(&error) {
            EngineError::NoImage { reference: spec.image.clone(), reason: format!("a layer is missing: {error}") }
        } else {
            error
        }
    })
}

async fn create_from_current_image(parts: &Parts, spec: &ContainerSpec) -> Result<Created, EngineError> {
    if spec.command.argv.is_empty() {
        return Err(EngineError::CannotStart { reason: "an empty command".to_owned(), exit: None });
    }
    let no_image = || EngineError::NoImage { reference: spec.image.clone(), reason: "it is not here".to_owned() };
    let local = local_name(&SnapshotId(spec.image.clone()));
    loop {
        let image = parts.api.inspect_image(&spec.image).await?.ok_or_else(no_image)?;
        if !image.repo_tags.as_ref().is_some_and(|names| names.contains(&local)) {
            return create_container(parts, spec, &image).await;
        }
        let created = create_container(parts, &ContainerSpec { image: local.clone(), ..spec.clone() }, &image).await;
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

async fn create_container(parts: &Parts, spec: &ContainerSpec, image: &ImageInspect) -> Result<Created, EngineError> {
    Box::pin(recovery::caches::prepare(&parts.api, spec)).await?;
    let resettable = loop {
        if parts.supervisors.exec_mode().await != ExecMode::Supervised {
            direct::create(&parts.api, spec, image.config.as_ref(), &parts.proxies, &parts.ipv6).await?;
            break Err(ContainerUse::Disabled);
        }
        let resettable =
            if spec.for_resets { parts.supervisors.may_give_roots() } else { Err(ContainerUse::FilesKept) };
        match create_supervised(parts, spec, image, resettable.is_ok()).await {
            Err(error) if parts.supervisors.doubt() => {
                tracing::debug!(%error, "checking whether supervisors still work");
            }
            Err(error) => return Err(error),
            Ok(()) if resettable.is_err() => break resettable,
            Ok(()) => break Box::pin(give_root(parts, spec, image)).await?,
        }
    };
    if is_alone(spec) {
        parts.services.expect_none(&spec.name);
    }
    Ok(Created { resettable, volumes: volumes_of(image.config.as_ref()) })
}

/// Gives a new container its first root. If that fails, an ordinary container takes its place.
async fn give_root(
    parts: &Parts,
    spec: &ContainerSpec,
    image: &ImageInspect,
) -> Result<Result<(), ContainerUse>, EngineError> {
    let Err(error) = parts.supervisors.give_root(spec.name.as_str()).await else { return Ok(Ok(())) };
    tracing::info!(container = %spec.name, %error, "cannot give a container a new root, so siblings get new containers");
    destroy(parts, &spec.name).await?;
    create_supervised(parts, spec, image, false).await.map(|()| Err(ContainerUse::NoLayers))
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
    let created = Box::pin(create).await;
    if created.is_err() {
        // Return the network namespace to the pool as clean, because nothing has run in it.
        parts.namespaces.give_back(&spec.name, true).await;
    }
    created.map_err(|error| containers::create_error(error, spec))?;
    let Some(user) = containers::unprivileged_user(spec, config) else { return Ok(()) };
    // The future is boxed because it is large, and few containers need it.
    let given = Box::pin(give_parents_of_mounts(parts, spec, user)).await;
    if given.is_err()
        && let Err(error) = Box::pin(destroy(parts, &spec.name)).await
    {
        tracing::warn!(container = %spec.name, %error, "a container that could not be prepared was not removed");
    }
    given
}

/// Makes the step's user the owner of the parent directories that the Engine created for mount points. They would
/// otherwise belong to root, so a user with a cache at `~/.cache/pip` could not write to `~/.cache`.
async fn give_parents_of_mounts(parts: &Parts, spec: &ContainerSpec, user: &str) -> Result<(), EngineError> {
    let is_read_only = spec.command.provided.member.as_ref().is_some_and(|member| member.read_only.is_some());
    if is_read_only || containers::mount_points(&spec.shape).next().is_none() {
        return Ok(());
    }
    let mut made = containers::added_paths(&parts.api, &spec.name).await?;
    made.retain(|path| containers::mount_points(&spec.shape).any(|mount| mount != path && mount.starts_with(path)));
    let tar = Cursor::new(direct::directories_of_root(&made));
    match parts.supervisors.inject(&spec.name, Some(user), "/", tar).await {
        // Ignore an unknown user here, because the command's start will fail and report it.
        Err(error) if error.class() == ErrorClass::Request => Ok(()),
        injected => injected,
    }
}

pub(super) async fn retire(parts: &Parts, container: &ContainerName) -> Result<(), EngineError> {
    shut_down(parts, container, containers::stop(&parts.api, container.as_str(), Duration::ZERO)).await?;
    parts.snapshots.drop_placeholder(container.as_str()).await;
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
    parts.supervisors.remove_roots(container.as_str()).await;
    parts.snapshots.release(container);
    if may_have_volumes {
        Box::pin(volumes::remove(&parts.api, container)).await?;
    }
    parts.snapshots.drop_placeholder(container.as_str()).await;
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
