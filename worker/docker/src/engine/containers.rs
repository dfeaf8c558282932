//! [`Containers`], [`Commands`], [`Reuse`] and [`Services`] of a Docker Engine.

use std::time::Duration;

use longshore_engine::{
    Adopted, BootTime, Cleaned, CommandSpec, Commands, ContainerName, ContainerSpec, Containers, Created, EngineError,
    Extract, Extracted, Probed, Reuse, Running, ServiceExit, Services, StepFile,
};
use longshore_protocol::features::{Probe, Service};
use longshore_protocol::job::Resources;
use longshore_protocol::output::Offsets;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{DockerEngine, containers, direct, lifecycle, outputs};

impl Containers for DockerEngine {
    async fn create(&self, spec: &ContainerSpec) -> Result<Created, EngineError> {
        lifecycle::create(&self.parts, spec).await
    }

    async fn inject(
        &self,
        container: &ContainerName,
        user: Option<&str>,
        target: &str,
        tar: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<(), EngineError> {
        match self.parts.supervisors.inject(container, user, target, tar).await {
            Ok(answer) => answer,
            Err(tar) => direct::inject(&self.parts.api, container, user, target, tar).await,
        }
    }

    async fn adopt(&self, container: &ContainerName, have: Offsets) -> Result<Adopted, EngineError> {
        self.parts.supervisors.adopt(container, have).await
    }

    async fn destroy(&self, container: &ContainerName) -> Result<(), EngineError> {
        lifecycle::destroy(&self.parts, container).await
    }

    async fn containers(&self) -> Result<Vec<ContainerName>, EngineError> {
        containers::list(&self.parts.api).await
    }
}

impl Commands for DockerEngine {
    async fn start(&self, container: &ContainerName, command: &CommandSpec) -> Result<Running, EngineError> {
        match self.parts.supervisors.start(container, command).await {
            Some(answer) => answer,
            None if command.lease.is_some() => {
                let reason = "without a supervisor nobody could end the command with its lease".to_owned();
                Err(EngineError::Refused { operation: "start", status: 409, reason })
            }
            None => direct::start(&self.parts.api, container, &command.provided).await,
        }
    }

    async fn extend(&self, container: &ContainerName, dead_by: BootTime) -> Result<(), EngineError> {
        self.parts.supervisors.extend(container, dead_by).await
    }

    async fn stop(&self, container: &ContainerName, grace: Duration) -> Result<(), EngineError> {
        self.parts.supervisors.stop(container, grace).await
    }

    async fn extract(
        &self,
        container: &ContainerName,
        request: &Extract,
        tar: &mut (impl AsyncWrite + Send + Unpin),
    ) -> Result<Extracted, EngineError> {
        outputs::extract(&self.parts, container, request, tar).await
    }

    async fn read_file(
        &self,
        container: &ContainerName,
        file: StepFile,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        outputs::read_file(&self.parts, container, file, bytes_max).await
    }
}

impl Reuse for DockerEngine {
    async fn clean(&self, container: &ContainerName) -> Result<Cleaned, EngineError> {
        self.parts.supervisors.clean(container).await
    }

    async fn set_baseline(&self, container: &ContainerName) -> Result<bool, EngineError> {
        self.parts.supervisors.set_baseline(container).await
    }

    async fn reset(&self, container: &ContainerName) -> Result<Cleaned, EngineError> {
        self.parts.supervisors.reset(container).await
    }

    async fn ping(&self, container: &ContainerName) -> Result<(), EngineError> {
        self.parts.supervisors.ping(container).await
    }

    async fn set_limits(&self, container: &ContainerName, resources: &Resources) -> Result<(), EngineError> {
        self.parts.supervisors.set_limits(container, resources).await
    }

    async fn lost_layer(&self, container: &ContainerName) -> Option<String> {
        self.parts.supervisors.lost_layer(container).await
    }
}

impl Services for DockerEngine {
    async fn start_service(&self, step: &ContainerName, service: &Service) -> Result<(), EngineError> {
        Box::pin(self.parts.services.start(step, service)).await
    }

    async fn probe_service(&self, step: &ContainerName, service: &str, probe: &Probe) -> Result<Probed, EngineError> {
        Box::pin(self.parts.services.probe(step, service, probe)).await
    }

    async fn service_exit(&self, step: &ContainerName, service: &str) -> Result<Option<ServiceExit>, EngineError> {
        self.parts.services.exit(step, service).await
    }

    async fn service_log(&self, step: &ContainerName, service: &str, bytes_max: usize) -> Result<Vec<u8>, EngineError> {
        self.parts.services.log(step, service, bytes_max).await
    }

    async fn remove_services(&self, step: &ContainerName) -> Result<(), EngineError> {
        self.parts.services.remove(step).await
    }
}
