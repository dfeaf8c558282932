//! Implements [`Commands`] for containers without a supervisor, in which the step's command is the first process.

use std::time::Duration;

use longshore_engine::{
    BootTime, CommandSpec, Commands, Connections, ContainerName, EngineError, Extract, Extracted, Running, StepFile,
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{extract, inject, run};
use crate::api::{Api, errors};
use crate::{containers, outputs};

/// Runs the one command that a container was created with.
pub(crate) struct Direct(pub(crate) Api);

impl Commands for Direct {
    async fn inject(
        &self,
        container: &ContainerName,
        user: Option<&str>,
        target: &str,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<(), EngineError> {
        inject::inject(&self.0, container, user, target, tar).await
    }

    async fn start(&self, container: &ContainerName, command: &CommandSpec) -> Result<Running, EngineError> {
        if command.lease.is_some() {
            return Err(no_lease("start"));
        }
        run::start(&self.0, container, &command.provided).await
    }

    async fn connections(&self, _: &ContainerName) -> Result<Connections, EngineError> {
        Err(EngineError::CannotStart { reason: "a proxy needs a supervisor".to_owned(), exit: None })
    }

    async fn extend(&self, _: &ContainerName, _: BootTime) -> Result<(), EngineError> {
        Err(no_lease("extend"))
    }

    async fn stop(&self, container: &ContainerName, grace: Duration) -> Result<(), EngineError> {
        containers::stop(&self.0, container.as_str(), grace).await
    }

    async fn extract(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> Result<Extracted, EngineError> {
        let extracted = outputs::in_time(extract::extract(&self.0, container, request, tar)).await?;
        outputs::flush(tar).await.map(|()| extracted)
    }

    async fn read_file(
        &self,
        container: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        outputs::read_file(self, container, file.path(false), bytes_max).await
    }
}

fn no_lease(operation: &'static str) -> EngineError {
    errors::refused(operation, 409, "stopping a command when its lease expires needs a supervisor".to_owned())
}
