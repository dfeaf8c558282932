//! Implements the traits [`Containers`], [`Reuse`] and [`Services`] for a Docker Engine.

use std::collections::HashSet;
use std::path::Path;

use longshore_engine::{
    Adopted, Cleaned, ContainerName, ContainerSpec, Containers, Created, EngineError, Probed, Reset, Reuse,
    ServiceExit, Services, SnapshotForm,
};
use longshore_protocol::SnapshotId;
use longshore_protocol::features::{Probe, Service};
use longshore_protocol::job::Resources;
use longshore_protocol::output::Offsets;

use crate::snapshots::is_stack;
use crate::{DockerEngine, containers, lifecycle, recovery, stacks, volumes};

impl Containers for DockerEngine {
    async fn create(&self, spec: &ContainerSpec) -> Result<Created, EngineError> {
        recovery::before_use(&self.parts).await?;
        if let Some(created) = Box::pin(lifecycle::create(&self.parts, spec)).await? {
            return Ok(created);
        }
        let reason = "its layers are the worker's own, and this container cannot run on those".to_owned();
        let unfit = EngineError::NoImage { reference: spec.image.clone(), reason };
        if is_stack(&spec.image) {
            return Err(unfit);
        }
        let scratch = self.parts.supervisors.scratch().map_or_else(|_| std::env::temp_dir(), Path::to_owned);
        Box::pin(stacks::ensure_form(&self.parts, &SnapshotId(spec.image.clone()), SnapshotForm::Ordinary, &scratch))
            .await?;
        Box::pin(lifecycle::create(&self.parts, spec)).await?.ok_or(unfit)
    }

    async fn adopt(&self, container: &ContainerName, have: Offsets) -> Result<Adopted, EngineError> {
        self.parts.supervisors.adopt(container, have).await
    }

    async fn destroy(&self, container: &ContainerName) -> Result<(), EngineError> {
        lifecycle::destroy(&self.parts, container).await
    }

    async fn containers(&self) -> Result<Vec<ContainerName>, EngineError> {
        let mut all = containers::list(&self.parts.api).await?;
        let mut seen: HashSet<_> = all.iter().cloned().collect();
        all.extend(volumes::owners(&self.parts.api).await?.into_iter().filter(|owner| seen.insert(owner.clone())));
        Ok(all)
    }
}

impl Reuse for DockerEngine {
    fn may_give_roots(&self) -> bool {
        self.parts.supervisors.may_give_roots().is_ok()
    }

    async fn clean(&self, container: &ContainerName) -> Result<Cleaned, EngineError> {
        self.parts.supervisors.clean(container).await
    }

    async fn reset(&self, container: &ContainerName) -> Result<Reset, EngineError> {
        self.parts.supervisors.reset(container).await
    }

    async fn switch(
        &self,
        container: &ContainerName,
        image: &str,
        form: SnapshotForm,
        user: Option<&str>,
    ) -> Result<bool, EngineError> {
        Box::pin(lifecycle::switch(&self.parts, container, image, form, user)).await
    }

    async fn base_for_switch(&self, image: &str) -> Result<Option<String>, EngineError> {
        let switches = self.may_give_roots() && self.parts.supervisors.runtime().is_none();
        Ok(self.parts.snapshots.stack(image).await?.filter(|_| switches).map(|stack| stack.base.id))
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
