//! The Docker Engine, through its API. Each module uses only those above it:
//!
//! 1. [`api`] finds the Engine and connects to it;
//! 2. [`images`] pulls images, and [`build`] builds them;
//! 3. [`containers`] creates and removes containers, and says what they are given (`docs/containers.md`);
//! 4. [`direct`] runs a command as the first process of its container;
//! 5. [`supervised`] runs commands by a supervisor, which is the first process: this is the usual way;
//! 6. [`namespaces`] keeps network namespaces ready for new containers, and [`services`] runs containers beside a step;
//! 7. [`outputs`] reads what steps hand out, [`snapshots`] commits what they have written, and [`layers`] moves it between Engines;
//! 8. [`lifecycle`] creates and destroys the containers of steps with all of these, [`setup`] prepares the Engine for a
//!    worker, and [`traces`] finds what workers have left here;
//! 9. [`shells`] runs the commands of debug sessions.

mod api;
mod build;
mod containers;
mod direct;
mod engine_extras;
mod engine_layers;
mod images;
mod layers;
mod lifecycle;
mod namespaces;
mod outputs;
mod parts;
mod services;
mod setup;
mod shells;
mod snapshots;
mod supervised;
mod traces;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use longshore_engine::BootTime;
use longshore_engine::{
    Adopted, Cleaned, CommandSpec, Committed, ContainerName, ContainerSpec, Created, Engine, EngineError, EngineInfo,
    Entrypoint, ExecMode, Extract, Extracted, Image, Running, SnapshotWatch, StepFile, WorkerSetup,
};
use longshore_protocol::job::Resources;
use longshore_protocol::output::Offsets;
use longshore_protocol::{EngineId, SnapshotId, WorkerId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::api::{Api, Endpoint, Environment, QUESTION, Settings, config_dir};
pub use self::containers::sees_layers;
use self::parts::Parts;

/// A Docker Engine. Clones share all connections, which close with the last one. The containers go on, and can be adopted.
#[derive(Clone)]
pub struct DockerEngine {
    parts: Arc<Parts>,
    /// Cancels [`Api::life`]. Background tasks have only the parts, or they would keep themselves alive.
    _life: Arc<DropGuard>,
}

impl DockerEngine {
    /// Connects to an Engine: at `address`, else where Docker's own client would look (`DOCKER_HOST`, the current context,
    /// `/var/run/docker.sock`). The Engine must know version 1.41 of the API or a later one. Addresses are `unix://…` or
    /// `tcp://…`, the latter with TLS if the context or `DOCKER_TLS_VERIFY` asks for it.
    pub async fn connect(address: Option<&str>) -> Result<Self, EngineError> {
        let config_dir = config_dir();
        let settings = Settings::read(&config_dir);
        let endpoint = Endpoint::find(address, &Environment::read(), &settings, &config_dir)?;
        Self::open(&endpoint, &settings, config_dir).await
    }

    async fn open(endpoint: &Endpoint, settings: &Settings, config_dir: PathBuf) -> Result<Self, EngineError> {
        let life = CancellationToken::new();
        let api = Api::connect(endpoint, life.clone()).await?;
        let proxies = settings.proxy_environment(&endpoint.address);
        let parts = Arc::new(Parts::new(api, proxies, config_dir));
        Ok(Self { parts, _life: Arc::new(life.drop_guard()) })
    }

    /// Removes what was made for dead workers themselves, the holders of their network namespaces for instance. `is_dead`
    /// gets a worker, and whether the container has ended. To be called after the containers of their attempts are gone
    /// ([`Engine::destroy`]).
    pub async fn remove_dead(&self, is_dead: impl Fn(&WorkerId, bool) -> bool) -> Result<(), EngineError> {
        traces::remove_dead(&self.parts, is_dead).await
    }

    /// Those of these workers that have a container or a snapshot here.
    pub async fn have_left(&self, workers: Vec<WorkerId>) -> Result<BTreeSet<WorkerId>, EngineError> {
        traces::have_left(&self.parts.api, workers).await
    }
}

impl Engine for DockerEngine {
    async fn info(&self) -> Result<EngineInfo, EngineError> {
        let client = self.parts.api.client();
        let info = self.parts.api.limited("info", QUESTION, client.info()).await?;
        self.parts.storage.note(&info);
        let version = client.client_version();
        Ok(EngineInfo {
            id: EngineId::from(info.id.unwrap_or_default()),
            version: info.server_version.unwrap_or_default(),
            api_version: format!("{}.{}", version.major_version, version.minor_version),
            storage_driver: info.driver.unwrap_or_default(),
            data_root: info.docker_root_dir.unwrap_or_default(),
            cpus: info.ncpu.and_then(|cpus| u32::try_from(cpus).ok()).filter(|cpus| *cpus > 0),
        })
    }

    async fn begin(&self, duty: WorkerSetup) -> Result<(), EngineError> {
        setup::begin(&self.parts, duty).await;
        Ok(())
    }

    async fn exec_mode(&self) -> Result<ExecMode, EngineError> {
        Ok(self.parts.supervisors.exec_mode().await)
    }

    async fn end(&self) {
        self.parts.ipv6.end().await;
        tokio::join!(self.parts.namespaces.end(), self.parts.snapshots.end());
    }

    async fn mark(&self, worker: &WorkerId) -> Result<(), EngineError> {
        traces::mark(&self.parts.api, worker).await
    }

    async fn holds(&self, worker: &WorkerId) -> Result<bool, EngineError> {
        traces::holds(&self.parts.api, worker).await
    }

    async fn ensure_image(&self, reference: &str) -> Result<Image, EngineError> {
        self.parts.images.ensure(reference).await
    }

    async fn entrypoint(&self, image: &str) -> Result<Entrypoint, EngineError> {
        let no_image = || EngineError::NoImage { reference: image.to_owned(), reason: "it is not here".to_owned() };
        let config = self.parts.api.inspect_image(image).await?.ok_or_else(no_image)?.config.unwrap_or_default();
        Ok(Entrypoint {
            program: config.entrypoint.unwrap_or_default(),
            default_arguments: config.cmd.unwrap_or_default(),
        })
    }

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

    async fn adopt(&self, container: &ContainerName, have: Offsets) -> Result<Adopted, EngineError> {
        self.parts.supervisors.adopt(container, have).await
    }

    async fn commit(&self, container: &ContainerName, snapshot: &SnapshotId) -> Result<Committed, EngineError> {
        self.parts.snapshots.commit(&self.parts.supervisors, container, snapshot).await
    }

    async fn snapshot_exists(&self, snapshot: &SnapshotId) -> Result<bool, EngineError> {
        match self.parts.api.inspect_image(snapshot.as_str()).await {
            Err(error) if api::errors::lacks_layer(&error) => Ok(true),
            found => Ok(found?.is_some()),
        }
    }

    async fn snapshots(&self) -> Result<Vec<SnapshotId>, EngineError> {
        snapshots::list(&self.parts.api).await
    }

    async fn watch_snapshots(&self) -> Result<SnapshotWatch, EngineError> {
        snapshots::watch(&self.parts.api).await
    }

    async fn remove_snapshot(&self, snapshot: &SnapshotId) -> Result<(), EngineError> {
        self.parts.snapshots.remove(snapshot).await
    }

    async fn destroy(&self, container: &ContainerName) -> Result<(), EngineError> {
        lifecycle::destroy(&self.parts, container).await
    }

    async fn containers(&self) -> Result<Vec<ContainerName>, EngineError> {
        containers::list(&self.parts.api).await
    }
}

#[cfg(test)]
mod connect_tests;
