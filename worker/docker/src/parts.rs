//! The components that the methods of a [`DockerEngine`](super::DockerEngine) share, such as its API client,
//! supervisors and network namespaces.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use longshore_engine::locks::Locks;
use longshore_protocol::SnapshotId;
use tokio::sync::Mutex;

use super::api::{Api, ProxyEnvironment};
use super::build::Builds;
use super::containers::Ipv6;
use super::direct::Direct;
use super::images::Images;
use super::layers::{NextLoad, Storage};
use super::namespaces::Namespaces;
use super::services::ServiceContainers;
use super::snapshots::Snapshots;
use super::supervised::Supervisors;

pub(super) struct Parts {
    pub(super) api: Api,
    /// The proxy variables that every command gets.
    pub(super) proxies: Arc<ProxyEnvironment>,
    pub(super) ipv6: Arc<Ipv6>,
    pub(super) images: Images,
    pub(super) builds: Builds,
    pub(super) services: ServiceContainers,
    pub(super) supervisors: Arc<Supervisors>,
    pub(super) direct: Direct,
    pub(super) namespaces: Namespaces,
    pub(super) snapshots: Snapshots,
    pub(super) storage: Storage,
    pub(super) next_load: NextLoad,
    /// The Engine's id and version, once it has reported them.
    pub(super) identity: OnceLock<String>,
    /// Set when the worker starts, and only if the Engine runs on another machine.
    pub(super) remote_recovery: OnceLock<RemoteRecovery>,
    /// The snapshots that are being copied into ordinary images.
    pub(super) copying: Locks<SnapshotId>,
}

/// The state for recovering an Engine on another machine, which can lose power while the worker keeps running.
pub(super) struct RemoteRecovery {
    /// The directory for temporary files.
    pub(super) scratch: PathBuf,
    /// Locked during a recovery, so that steps wait for its end.
    pub(super) running: Mutex<()>,
}

impl Parts {
    /// Creates all components for one Engine. `config_dir` is the directory of Docker's own `config.json`.
    pub(super) fn new(api: Api, proxies: ProxyEnvironment, config_dir: PathBuf) -> Self {
        let proxies = Arc::new(proxies);
        let ipv6 = Arc::new(Ipv6::default());
        let supervisors = Arc::new(Supervisors::new(api.clone(), Arc::clone(&proxies), Arc::clone(&ipv6)));
        let images = Images::new(api.clone(), config_dir);
        Self {
            builds: Builds::new(api.clone(), images.clone(), Arc::clone(&proxies)),
            services: ServiceContainers::new(api.clone(), Arc::clone(&supervisors), Arc::clone(&proxies)),
            images,
            direct: Direct(api.clone()),
            namespaces: Namespaces::new(api.clone(), Arc::clone(&supervisors), Arc::clone(&ipv6)),
            snapshots: Snapshots::new(api.clone(), Arc::clone(&supervisors)),
            next_load: NextLoad::default(),
            identity: OnceLock::new(),
            remote_recovery: OnceLock::new(),

            copying: Locks::default(),
            storage: Storage::new(api.clone()),
            api,
            proxies,
            ipv6,
            supervisors,
        }
    }
}
