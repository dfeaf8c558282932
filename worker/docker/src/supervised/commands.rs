//! Implements [`Commands`] through a supervisor.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use longshore_engine::{
    BootTime, Calls, CommandSpec, Commands, Connections, ContainerName, EngineError, Extract, Extracted, Running,
    StepFile,
};
use longshore_protocol::features::LinuxCapabilities;
use longshore_supervisor::calls;
use longshore_supervisor::wire::{self, Guards, PROXY_SOCKET, StartCommand};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::inject;
use super::link::Request;
use super::supervisors::{ImageDefaults, Supervisors};
use crate::api::ProxyEnvironment;
use crate::{containers, outputs};

/// The timeout for starting a command. A start normally takes less than a millisecond, but loading the program from a
/// slow disk can take much longer.
const START: Duration = Duration::from_mins(2);

/// How long processes may take to end after the supervisor has killed them. The same timeout applies when the Engine
/// kills a container.
const KILLED: Duration = Duration::from_secs(30);

impl Commands for Supervisors {
    async fn inject(
        &self,
        container: &ContainerName,
        user: Option<&str>,
        target: &str,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<(), EngineError> {
        inject::inject(&self.require(container).await?, user, target, tar).await
    }

    async fn start(&self, container: &ContainerName, command: &CommandSpec) -> Result<Running, EngineError> {
        let supervised = self.require(container).await?;
        self.note_contents(container.as_str(), None);
        if command.argv.is_empty() {
            return Err(EngineError::CannotStart { reason: "an empty command".to_owned(), exit: None });
        }
        if !command.provided.proxy {
            self.unroute(container.as_str()).await?;
        }
        let mut run = run_of(&supervised.image, command, &self.proxies);
        run.guards.processes = supervised.resources.pids.filter(|_| self.runtime().is_some());
        let call = supervised.link.call(|answer| Request::Start(Box::new(run), answer));
        timeout(START, call).await.unwrap_or(Err(EngineError::Slow { operation: "start", limit: START }))
    }

    async fn connections(&self, container: &ContainerName) -> Result<Connections, EngineError> {
        self.require(container).await?;
        let proxy = self.begun()?.listen(container.as_str(), |files, name| files.bind(name, PROXY_SOCKET)).await?;
        let routed = self.route(container.as_str()).await?;
        let inward = self.opener(container.as_str()).await?;
        Ok(Connections { proxy, routed, inward })
    }

    /// Extends the command's lease. The supervisor sends no response to this message.
    async fn extend(&self, container: &ContainerName, dead_by: BootTime) -> Result<(), EngineError> {
        self.require(container).await?.link.send(Request::Extend(dead_by)).await
    }

    /// Stops the command. If the supervisor cannot stop it, the Engine kills the container.
    async fn stop(&self, container: &ContainerName, grace: Duration) -> Result<(), EngineError> {
        let Some(supervised) = self.find(container.as_str()) else {
            return containers::stop(&self.api, container.as_str(), grace).await;
        };
        let call = supervised.link.call(|answer| Request::Stop(grace, answer));
        match timeout(grace.saturating_add(KILLED), call).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => tracing::debug!(%container, %error, "the supervisor is lost: killing the container"),
            Err(_) => tracing::warn!(%container, "the supervisor does not end the command: killing the container"),
        }
        containers::stop(&self.api, container.as_str(), Duration::ZERO).await
    }

    async fn extract(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> Result<Extracted, EngineError> {
        let extracted = outputs::in_time(self.receive_files(container, request, tar)).await?;
        outputs::flush(tar).await.map(|()| extracted)
    }

    async fn read_file(
        &self,
        container: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        outputs::read_file(self, container, file.path(true), bytes_max).await
    }
}

impl Supervisors {
    pub(crate) async fn calls(&self, container: &ContainerName) -> Result<Calls, EngineError> {
        let supervised = self.require(container).await?;
        let begun = self.begun()?;
        let listener = begun.listen(container.as_str(), |files, name| files.bind(name, calls::SOCKET)).await?;
        let door = begun.door(container.as_str(), supervised.pid, listener);
        let sockets = stream::unfold(door, async |mut door| Some((door.supervisor().await, door)));
        Ok(sockets.map(|socket| Ok(Box::new(socket?) as _)).boxed())
    }

    /// Whether a command is running in the container. Returns `None` if the container has no supervisor.
    pub(crate) async fn is_running(&self, container: &ContainerName) -> Option<Result<bool, EngineError>> {
        let supervised = self.find(container.as_str())?;
        Some(supervised.link.call(Request::IsRunning).await)
    }
}

/// Builds the message that starts a command. The user's proxy variables override the image's settings, and the step's
/// settings override both.
fn run_of(image: &ImageDefaults, command: &CommandSpec, proxies: &ProxyEnvironment) -> StartCommand {
    // Leave out proxies with passwords, because a sandbox's user can read its environment.
    let without_passwords = command.provided.sandbox.then(|| proxies.without_passwords());
    let proxies = without_passwords.as_ref().unwrap_or(proxies);
    let dropped = command.provided.member.as_ref().map(|member| &member.dropped_capabilities);
    StartCommand {
        id: command.attempt.clone(),
        argv: command.argv.clone(),
        // If two variables have the same name, the last one wins.
        env: image.env.iter().cloned().chain(proxies.below(&command.env)).collect(),
        workdir: command.workdir.clone().filter(|dir| !dir.is_empty()).or_else(|| image.workdir.clone()),
        user: command.user.clone().filter(|user| !user.is_empty()).or_else(|| image.user.clone()),
        limit_ms: u64::try_from(command.limit.as_millis()).unwrap_or(u64::MAX),
        lease: command.lease.map(|lease| wire::Lease {
            dead_by_ms: lease.dead_by.0,
            grace_ms: u64::try_from(lease.grace.as_millis()).unwrap_or(u64::MAX),
        }),
        volumes: image.volumes.clone(),
        secrets: command.provided.secrets.clone(),
        values: command.provided.values,
        summary: command.provided.summary,
        checksum: command.provided.checksum,
        row: command.provided.row.clone(),
        caches: command.provided.caches.clone(),
        unmounted: command.provided.unmounted.clone(),
        guards: Guards {
            disk_bytes: command.provided.disk_bytes,
            processes: None,
            proxy: command.provided.proxy,
            sandbox: command.provided.sandbox,
            only_starts: command.provided.only_starts,
            capabilities: dropped.filter(|it| !it.is_empty()).map(|it| LinuxCapabilities::mask_without(it)),
        },
    }
}

#[cfg(test)]
mod tests {
    use longshore_engine::{CommandLease, Provided};

    use super::*;

    #[test]
    fn a_steps_settings_replace_the_images() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let image = ImageDefaults {
            env: vec![pair("A", "image")],
            workdir: Some("/image".to_owned()),
            user: Some("image".to_owned()),
            volumes: vec!["/v".to_owned()],
        };
        let mut command = CommandSpec {
            attempt: "f".to_owned(),
            argv: vec!["true".to_owned()],
            env: vec![pair("A", "step")],
            workdir: None,
            user: Some(String::new()),
            limit: Duration::from_millis(1500),
            lease: Some(CommandLease { dead_by: BootTime(7_000), grace: Duration::from_secs(5) }),
            provided: Provided::default(),
        };
        let run = run_of(&image, &command, &ProxyEnvironment::default());
        assert_eq!(run.env, [pair("A", "image"), pair("A", "step")]);
        assert_eq!((run.workdir.as_deref(), run.user.as_deref()), (Some("/image"), Some("image")));
        assert_eq!((run.limit_ms, run.volumes), (1500, image.volumes.clone()));
        assert_eq!(run.lease, Some(wire::Lease { dead_by_ms: 7_000, grace_ms: 5_000 }));
        command.workdir = Some("/step".to_owned());
        command.user = Some("0".to_owned());
        let run = run_of(&image, &command, &ProxyEnvironment::default());
        assert_eq!((run.workdir.as_deref(), run.user.as_deref()), (Some("/step"), Some("0")));
    }
}
