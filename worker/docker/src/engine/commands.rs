//! Implements the trait [`Commands`] for a Docker Engine. Each call goes to the direct or the supervised
//! implementation, depending on how the container was created.

use std::time::Duration;

use longshore_engine::{
    BootTime, CommandSpec, Commands, Connections, ContainerName, EngineError, Extract, Extracted, Running, StepFile,
};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{DockerEngine, recovery};

/// Calls a method of [`Commands`] on the supervised or the direct implementation, depending on whether the container
/// has a supervisor.
macro_rules! in_its_way {
    ($engine:ident.$method:ident($container:ident $(, $argument:ident)*)) => {
        if $engine.parts.supervisors.supervises($container) {
            $engine.parts.supervisors.$method($container $(, $argument)*).await
        } else {
            $engine.parts.direct.$method($container $(, $argument)*).await
        }
    };
}

impl Commands for DockerEngine {
    async fn inject(
        &self,
        container: &ContainerName,
        user: Option<&str>,
        target: &str,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<(), EngineError> {
        in_its_way!(self.inject(container, user, target, tar))
    }

    async fn start(&self, container: &ContainerName, command: &CommandSpec) -> Result<Running, EngineError> {
        recovery::before_use(&self.parts).await?;
        self.parts.supervisors.check_unsealed(container)?;
        in_its_way!(self.start(container, command))
    }

    async fn connections(&self, container: &ContainerName) -> Result<Connections, EngineError> {
        in_its_way!(self.connections(container))
    }

    async fn extend(&self, container: &ContainerName, dead_by: BootTime) -> Result<(), EngineError> {
        in_its_way!(self.extend(container, dead_by))
    }

    async fn stop(&self, container: &ContainerName, grace: Duration) -> Result<(), EngineError> {
        in_its_way!(self.stop(container, grace))
    }

    async fn extract(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> Result<Extracted, EngineError> {
        recovery::before_use(&self.parts).await?;
        in_its_way!(self.extract(container, request, tar))
    }

    async fn read_file(
        &self,
        container: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        recovery::before_use(&self.parts).await?;
        in_its_way!(self.read_file(container, file, bytes_max))
    }
}
