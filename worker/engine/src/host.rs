//! Describes the Engine, and sets it up for a worker.

use std::path::PathBuf;
use std::time::Duration;

use longshore_protocol::{EngineId, WorkerId};

use crate::layers::DiskUsage;
use crate::{EngineError, Unenforced};

/// Describes the Engine, and sets it up for a worker.
pub trait Host {
    /// Describes the Engine. This is the cheapest call, so it also serves as a health check.
    fn info(&self) -> impl Future<Output = Result<EngineInfo, EngineError>> + Send;

    /// Prepares the Engine for a worker. Call this once, before anything is created. Unpacks the supervisor, and takes
    /// over the network namespaces that the worker had before it restarted. New namespaces are created in the
    /// background. Fails if steps could not run under the [runtime](WorkerSetup::runtime).
    fn begin(&self, duty: WorkerSetup) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// Whether commands on this Engine run with or without a supervisor. A test container determines that once, and
    /// this call waits for the result.
    fn exec_mode(&self) -> impl Future<Output = Result<ExecMode, EngineError>> + Send;

    /// The proxy variables, such as `HTTPS_PROXY`, that the Engine's operator has configured for containers.
    fn proxies(&self) -> Vec<(String, String)>;

    /// Removes the resources that were set up for the worker, such as its pooled network namespaces. This is the last
    /// call that a worker makes before it exits.
    fn end(&self) -> impl Future<Output = ()> + Send;

    /// P10: leaves a marker on the Engine, so that the worker can recognize the Engine after a restart.
    /// [`holds`](Self::holds) finds the marker even if the worker has no containers or snapshots there. This is for
    /// workers that keep their id across restarts.
    fn mark(&self, worker: &WorkerId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// P10: whether the Engine has a [marker](Self::mark), a container or a snapshot of this worker. This is how a
    /// worker recognizes its Engine after an upgrade, which may change the Engine's id but not its contents.
    fn holds(&self, worker: &WorkerId) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// How full the disk with the Engine's images and volumes is, or the fuller one if there are two; `None` if this process cannot see it.
    fn disk_usage(&self) -> impl Future<Output = Result<Option<DiskUsage>, EngineError>> + Send;
}

/// What an Engine must know of the worker that uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerSetup {
    /// The worker's id, which is part of the name of everything that is created for the worker.
    pub worker: WorkerId,
    /// A directory that only this worker uses, and that the Engine sees at the same path. It holds the supervisor's
    /// binary, and a directory with a socket for each container.
    pub dir: PathBuf,
    /// The size of the pool of network namespaces: one for each step that can run at once, and one for each container
    /// that is kept for reuse.
    pub namespaces: usize,
    /// Whether to run commands without a supervisor, even if the Engine supports supervisors.
    pub direct: bool,
    /// P17: a supervisor stops its container when it has not heard from its worker for this long (10 minutes).
    pub orphan: Duration,
    /// The operator's CA certificates in DER, which every supervised command trusts.
    pub ca_certificates: Vec<Vec<u8>>,
    /// A file that caches what was detected about the Docker Engine, for short-lived workers that serve a single run. A
    /// worker that finds cached results skips the test container. It also delays creating its pool of network
    /// namespaces until it runs containers one after another.
    pub findings: Option<PathBuf>,
    /// Whether the worker reaches its layers through a helper container even if it could open them itself.
    pub only_by_mounter: bool,
    /// Whether containers may get roots of the worker's own, which resets and fast snapshots need.
    pub switches_roots: bool,
    /// The name of the runtime for step containers, if it is not the Engine's default. Containers under such a runtime
    /// always have a supervisor, share no network namespace, and are never reset.
    pub runtime: Option<String>,
}

impl WorkerSetup {
    /// Creates the default setup. It uses supervisors and pools one network namespace. It has no
    /// [cache file](Self::findings) for detection results.
    pub fn new(worker: WorkerId, dir: PathBuf, orphan: Duration) -> Self {
        Self {
            worker,
            dir,
            namespaces: 1,
            direct: false,
            orphan,
            ca_certificates: Vec::new(),
            findings: None,
            only_by_mounter: false,
            switches_roots: true,
            runtime: None,
        }
    }
}

/// How the commands of an Engine's containers run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecMode {
    /// A supervisor is the first process of each container, and starts the commands.
    Supervised,
    /// The command is the first process of its container.
    Direct {
        /// A human-readable reason why there is no supervisor.
        because: String,
    },
}

/// What an Engine says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineInfo {
    /// The id that the Engine reports.
    pub id: EngineId,
    /// The Engine's version, for display, such as `20.10.24` or `Podman 5.4.2`.
    pub version: String,
    /// The negotiated API version, such as `1.41`.
    pub api_version: String,
    /// The storage driver, for display, such as `overlay2`.
    pub storage_driver: String,
    /// The Engine's data directory. If the worker can see this directory, it measures the free disk space there.
    pub data_root: String,
    /// How many CPUs containers can use, if the Engine reports it.
    pub cpus: Option<u32>,
    /// How much memory the host has, if the Engine reports it.
    pub memory_bytes: Option<u64>,
    /// The name of the Engine's default runtime, if that runtime is gVisor.
    pub gvisor_by_default: Option<String>,
    /// The limits that the Engine cannot enforce.
    pub unenforced: Vec<Unenforced>,
}
