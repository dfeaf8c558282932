//! The Docker Engine, through its API. Each module uses only those above it:
//!
//! 1. [`api`] finds the Engine and connects to it, and [`notes`] records there what is not yet on its disk;
//! 2. [`images`] pulls images;
//! 3. [`containers`] creates and removes containers, and says what they are given (`docs/containers.md`);
//! 4. [`direct`] runs a command as the first process of its container;
//! 5. [`supervised`] runs commands by a supervisor, which is the first process: this is the usual way;
//! 6. [`namespaces`] keeps network namespaces ready for new containers, [`services`] runs containers beside a step,
//!    [`volumes`] are shared within a sandbox, and [`build`] builds images;
//! 7. [`outputs`] reads the outputs of steps, [`snapshots`] commits what they have written, and [`layers`] moves it
//!    between Engines;
//! 8. [`lifecycle`] creates and destroys the containers of steps with all of these, [`setup`] prepares the Engine for a
//!    worker and saves its [`findings`], [`traces`] finds what workers have left here, and [`recovery`] removes what a
//!    power cut may have damaged;
//! 9. [`stacks`] makes snapshots without copying files, and [`shells`] runs the commands of debug sessions;
//! 10. [`engine`] implements the traits with them.

mod api;
mod build;
mod containers;
mod direct;
mod engine;
mod findings;
mod images;
mod layers;
mod lifecycle;
mod namespaces;
mod notes;
mod outputs;
mod parts;
mod recovery;
mod services;
mod setup;
mod shells;
mod snapshots;
mod stacks;
mod supervised;
mod traces;
mod volumes;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use longshore_engine::EngineError;
use longshore_protocol::WorkerId;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::api::{Api, Endpoint, Environment, Settings, config_dir};
use self::parts::Parts;

/// A client for a Docker Engine. Clones share all connections, which close when the last clone is dropped. The
/// containers keep running, and a later worker process can take them over.
#[derive(Clone)]
pub struct DockerEngine {
    parts: Arc<Parts>,
    /// Cancels [`Api::life`] when the last clone is dropped. Background tasks hold only `parts`, because holding this
    /// guard would keep them alive forever.
    _life: Arc<DropGuard>,
}

impl DockerEngine {
    /// Connects to an Engine: at `address`, else where Docker's own client would look (`DOCKER_HOST`, the current
    /// context, `/var/run/docker.sock`). The Engine must know version 1.41 of the API or a later one. Addresses are
    /// `unix://…` or `tcp://…`, the latter with TLS if the context or `DOCKER_TLS_VERIFY` asks for it.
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

    /// Removes the helper objects of dead workers, such as the containers that hold their network namespaces. `is_dead`
    /// receives a worker's id, and whether its helper container has ended. Call this after the containers of those
    /// workers' attempts are gone ([`Containers::destroy`]).
    pub async fn remove_dead(&self, is_dead: impl Fn(&WorkerId, bool) -> bool) -> Result<(), EngineError> {
        traces::remove_dead(&self.parts, is_dead).await
    }

    /// Lets this client reach the snapshots in the store of layers without a worker, or after its worker has ended. That
    /// may start a helper container in the name of `worker`, which gets its files in `dir`. Call
    /// [`close_store`](Self::close_store) afterwards.
    pub fn open_store(&self, worker: &WorkerId, dir: &Path) {
        self.parts.api.set_worker(worker);
        self.parts.supervisors.open_store(dir);
    }

    /// Removes the helper container that [`open_store`](Self::open_store) has allowed.
    pub async fn close_store(&self) {
        Box::pin(self.parts.supervisors.close_store()).await;
    }

    /// Tries whether containers can get roots of the worker's own, which resets and fast snapshots need. The error
    /// says why not. Call this after [`Host::begin`](longshore_engine::Host::begin).
    pub async fn try_roots(&self) -> Result<(), String> {
        if self.parts.api.is_podman() {
            return Err("Podman writes files of its own into each container's layer".to_owned());
        }
        // The trial creates the store. A listing must first see that an earlier one is gone, and untag its images.
        Box::pin(self.parts.snapshots.inventory()).await.map_err(|error| error.to_string())?;
        Box::pin(self.parts.supervisors.try_reset()).await
    }

    /// Tries whether programs that ignore proxies can have a restricted network. The error says why not.
    pub async fn try_routing(&self) -> Result<(), String> {
        Box::pin(self.parts.supervisors.try_routing()).await.map_err(|error| error.to_string())?
    }

    /// Returns the given workers that still have a container or a snapshot on this Engine.
    pub async fn have_left(&self, workers: Vec<WorkerId>) -> Result<BTreeSet<WorkerId>, EngineError> {
        traces::have_left(&self.parts, workers).await
    }
}

#[cfg(test)]
mod connect_tests;
