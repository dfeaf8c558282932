//! A step's container, from its creation to its removal: with a supervisor and a kept network namespace where they work.

use std::time::Duration;

use bollard::models::ImageInspect;
use longshore_protocol::job::Network;

use super::api::errors::lacks_layer;
use super::parts::Parts;
use super::supervised::volumes_of;
use super::{containers, direct};
use crate::engine::{Cleaned, ContainerName, ContainerSpec, Created, EngineError, ExecMode};

pub(super) async fn create(parts: &Parts, spec: &ContainerSpec) -> Result<Created, EngineError> {
    create_container(parts, spec).await.map_err(|error| {
        if lacks_layer(&error) {
            EngineError::NoImage { reference: spec.image.clone(), reason: format!("a layer is missing: {error}") }
        } else {
            error
        }
    })
}

async fn create_container(parts: &Parts, spec: &ContainerSpec) -> Result<Created, EngineError> {
    if spec.command.argv.is_empty() {
        return Err(EngineError::CannotStart { reason: "an empty command".to_owned(), exit: None });
    }
    let no_image = || EngineError::NoImage { reference: spec.image.clone(), reason: "it is not here".to_owned() };
    let image = parts.api.inspect_image(&spec.image).await?.ok_or_else(no_image)?;
    match parts.supervisors.exec_mode().await {
        ExecMode::Supervised => create_supervised(parts, spec, &image).await?,
        ExecMode::Direct { .. } => {
            direct::create(&parts.api, spec, image.config.as_ref(), &parts.proxies, &parts.ipv6).await?;
        }
    }
    Ok(Created { volumes: volumes_of(image.config.as_ref()) })
}

async fn create_supervised(parts: &Parts, spec: &ContainerSpec, image: &ImageInspect) -> Result<(), EngineError> {
    let joined = match spec.network {
        Network::None => parts.namespaces.take(&spec.tenant, &spec.name).await,
        Network::Bridge => None,
    };
    let config = image.config.as_ref();
    let body = containers::supervised_body(spec, config, joined, parts.ipv6.is_there());
    let created = parts.supervisors.create(spec.name.as_str(), body, config, spec.resources).await;
    if created.is_err() {
        // Nothing has run in the namespace.
        parts.namespaces.give_back(&spec.name, true).await;
    }
    created.map_err(|error| containers::create_error(error, spec))
}

pub(super) async fn destroy(parts: &Parts, container: &ContainerName) -> Result<(), EngineError> {
    let in_order = end(parts, container).await;
    containers::remove(&parts.api, container.as_str()).await?;
    parts.supervisors.forget(container.as_str()).await;
    parts.namespaces.give_back(container, in_order).await;
    // This container may have been the last to use a removed snapshot. The container itself is gone, as was asked for, so
    // a failure here is only logged.
    if let Err(error) = parts.snapshots.remove_unused().await {
        tracing::warn!(%container, %error, "a removed snapshot is still here");
    }
    Ok(())
}

/// Ends a container's supervisor, which makes the removal six times as fast. If the container shares a kept namespace, it
/// is cleaned first. Returns whether that worked, so that the namespace can be used again.
async fn end(parts: &Parts, container: &ContainerName) -> bool {
    let supervisors = &parts.supervisors;
    let shares = parts.namespaces.is_used_by(container);
    if shares && matches!(supervisors.is_running(container).await, Some(Ok(true))) {
        // Whoever waits for the command gets its real end, and not the error of a cleaned container.
        if let Err(error) = supervisors.stop(container, Duration::ZERO).await {
            tracing::debug!(%container, %error, "the command of a container that will be removed could not be ended");
        }
    }
    let in_order = shares && matches!(supervisors.clean(container).await, Ok(Cleaned::Ready));
    supervisors.end(container.as_str()).await;
    in_order
}
