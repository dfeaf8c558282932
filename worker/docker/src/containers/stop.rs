//! Stops, removes and lists containers, using only the Engine's API and not the container's supervisor.

use std::collections::HashSet;
use std::time::Duration;

use bollard::models::ContainerSummary;
use bollard::query_parameters::{
    KillContainerOptionsBuilder, RemoveContainerOptionsBuilder, WaitContainerOptionsBuilder,
};
use futures_util::stream::StreamExt;
use longshore_engine::{ContainerName, EngineError};

use crate::api::{Api, QUESTION};

/// How long a killed container may take to end. A process that is blocked in the kernel, for example on a stuck disk or
/// network mount, cannot be killed. The timeout reports this problem of the host to the caller.
const KILLED: Duration = Duration::from_secs(30);

/// How long the Engine may take to notice that a container has ended. Engine 20.10 fails to kill one that is ending.
const ENDING: Duration = Duration::from_secs(10);

/// The timeout for removing a container. Removing a large layer is a slow `rm -r` on the Engine's disk.
const REMOVE: Duration = Duration::from_mins(2);

/// The pause before checking again on a container that another client is removing. It is about as long as a removal
/// takes.
const REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// Stops a container with SIGTERM, followed by SIGKILL after `grace`. The API's stop call is not used, because it sends
/// the image's STOPSIGNAL.
pub(crate) async fn stop(api: &Api, container: &str, grace: Duration) -> Result<(), EngineError> {
    if !grace.is_zero() {
        if !signal(api, container, "SIGTERM").await? {
            return Ok(());
        }
        match tokio::time::timeout(grace, ended(api, container)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => tracing::debug!(%container, %error, "could not wait for its end: killing it"),
            Err(_) => {} // the grace period is over
        }
    }
    if !signal(api, container, "SIGKILL").await? {
        return Ok(());
    }
    let slow = EngineError::Slow { operation: "kill", limit: KILLED };
    tokio::time::timeout(KILLED, ended(api, container)).await.unwrap_or(Err(slow))
}

/// Waits for a container that was told to end, and kills it if it does not.
pub(crate) async fn await_end(api: &Api, container: &str) -> Result<(), EngineError> {
    match tokio::time::timeout(ENDING, ended(api, container)).await {
        Ok(answer) => answer,
        Err(_) => stop(api, container, Duration::ZERO).await,
    }
}

/// Sends a signal to a container. Returns whether the container was running.
async fn signal(api: &Api, container: &str, signal: &str) -> Result<bool, EngineError> {
    let options = KillContainerOptionsBuilder::new().signal(signal).build();
    let call = api.client().kill_container(container, Some(options));
    match api.limited("kill", QUESTION, call).await {
        Ok(()) => Ok(true),
        // Status 404 means that the container does not exist, and 409 that it is not running.
        Err(EngineError::Refused { status: 404 | 409, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Waits until the container is no longer running. [`Running::exit`](longshore_engine::Running) reports how it ended.
async fn ended(api: &Api, container: &str) -> Result<(), EngineError> {
    use bollard::errors::Error as ClientError;
    let options = WaitContainerOptionsBuilder::new().condition("not-running").build();
    match api.client().wait_container(container, Some(options)).next().await {
        Some(
            Ok(_)
            | Err(
                ClientError::DockerContainerWaitError { .. }
                | ClientError::DockerResponseServerError { status_code: 404, .. },
            ),
        ) => Ok(()),
        Some(Err(error)) => Err(api.error("wait", error)),
        None => Err(api.lost("the connection to the Engine was lost while waiting for a container to exit")),
    }
}

/// Removes any container, by name. `Ok` also if it does not exist.
pub(crate) async fn remove(api: &Api, container: &str) -> Result<(), EngineError> {
    let until = tokio::time::Instant::now() + REMOVE;
    loop {
        let options = RemoveContainerOptionsBuilder::new().v(true).force(true).build();
        let call = api.client().remove_container(container, Some(options));
        match api.limited("remove", REMOVE, call).await {
            Ok(()) | Err(EngineError::Refused { status: 404, .. }) => return Ok(()),
            // Another client is removing the container. Wait and retry, because this function must not return before
            // the container is gone.
            Err(EngineError::Refused { status: 409, .. }) if tokio::time::Instant::now() < until => {
                tokio::time::sleep(REMOVAL_PAUSE).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Lists the containers that were created for attempts. A container that has been removed is still listed if any of its
/// service containers exists.
pub(crate) async fn list(api: &Api) -> Result<Vec<ContainerName>, EngineError> {
    let found = api.list_containers(Some(("name", "longshore."))).await?;
    let of_attempt = |name| ContainerName::parse(name).or_else(|| ContainerName::of_service(name));
    let mut seen = HashSet::new();
    Ok(found.iter().flat_map(names_of).filter_map(of_attempt).filter(|name| seen.insert(name.clone())).collect())
}

/// A container's names, without the leading `/`.
pub(crate) fn names_of(container: &ContainerSummary) -> impl Iterator<Item = &str> {
    let names = container.names.iter().flatten();
    names.map(|name| name.strip_prefix('/').unwrap_or(name))
}
