//! The Engine itself, and the worker's place on it.

use std::path::PathBuf;
use std::time::Duration;

use longshore_protocol::{EngineId, WorkerId};

use crate::EngineError;
use crate::layers::DiskUsage;

/// The Engine itself, and the worker's place on it.
pub trait Host {
    /// Describes the Engine. The cheapest call, so it also tells whether the Engine answers.
    fn info(&self) -> impl Future<Output = Result<EngineInfo, EngineError>> + Send;

    /// Prepares the Engine for a worker: once, before anything is created. Unpacks the supervisor, and takes over the
    /// network namespaces of the worker's last incarnation. New ones are made in the background. Fails if steps
    /// could not run under the [runtime](WorkerSetup::runtime).
    fn begin(&self, duty: WorkerSetup) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// How commands run here. A test container finds it out once; until then this waits.
    fn exec_mode(&self) -> impl Future<Output = Result<ExecMode, EngineError>> + Send;

    /// The variables by which the Engine's operator has named proxies for containers, such as `HTTPS_PROXY`.
    fn proxies(&self) -> Vec<(String, String)>;

    /// Removes what the Engine kept for the worker. It is the last call of a worker that leaves.
    fn end(&self) -> impl Future<Output = ()> + Send;

    /// P10: marks the Engine for a worker that keeps its id. [`holds`](Self::holds) finds the mark when nothing else of
    /// the worker is here.
    fn mark(&self, worker: &WorkerId) -> impl Future<Output = Result<(), EngineError>> + Send;

    /// P10: whether a mark, a container or a snapshot of this worker is here. So a worker knows its Engine again: an
    /// upgrade may change the Engine's id, but not what it holds.
    fn holds(&self, worker: &WorkerId) -> impl Future<Output = Result<bool, EngineError>> + Send;

    /// How full the disk with the Engine's images is; `None` if this process cannot see it.
    fn disk_usage(&self) -> impl Future<Output = Result<Option<DiskUsage>, EngineError>> + Send;
}

/// What an Engine must know of the worker that uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerSetup {
    /// Its id is part of the names of all that is made for it.
    pub worker: WorkerId,
    /// A directory of this worker alone, which the Engine sees at the same path. It gets the supervisor's binary, and a
    /// directory with a socket for each container.
    pub dir: PathBuf,
    /// How many network namespaces are pooled: one for each slot and each parked container.
    pub namespaces: usize,
    /// Whether to do without supervisors even where they work.
    pub direct: bool,
    /// P17: a supervisor that hears nothing of its worker for so long ends its container: 10 min.
    pub orphan: Duration,
    /// The operator's CA certificates in DER, which every supervised command trusts.
    pub ca_certificates: Vec<Vec<u8>>,
    /// For a new worker that lives for one run: a file in which such workers share what they found out about the Engine.
    /// With that it starts no test container, and pools namespaces only once containers follow each other.
    pub findings: Option<PathBuf>,
    /// Whether a container may read the Engine's layers for it, so that it can [reset](crate::Reuse::reset) others.
    pub uses_viewer: bool,
    /// The Engine's name of the runtime for the containers of steps, if that is not its default. They then always have a
    /// supervisor, share no network namespace, and are never reset.
    pub runtime: Option<String>,
}

impl WorkerSetup {
    /// With supervisors, one namespace, no shared findings and no viewer.
    pub fn new(worker: WorkerId, dir: PathBuf, orphan: Duration) -> Self {
        Self {
            worker,
            dir,
            namespaces: 1,
            direct: false,
            orphan,
            ca_certificates: Vec::new(),
            findings: None,
            uses_viewer: false,
            runtime: None,
        }
    }

    /// Whether this process needs a viewer. Root gets none: if it cannot read the layers, its operator has chosen that.
    pub fn is_unprivileged() -> bool {
        !rustix::process::geteuid().is_root()
    }
}

/// How the commands of an Engine's containers run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExecMode {
    /// A supervisor is the first process of each container, and starts the commands.
    Supervised,
    /// The command is the first process of its container.
    Direct {
        /// Why there is no supervisor, for people.
        because: String,
    },
}

/// What an Engine says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EngineInfo {
    /// Its own id.
    pub id: EngineId,
    /// For people: `20.10.24`.
    pub version: String,
    /// The version of the API that was agreed on: `1.41`.
    pub api_version: String,
    /// For people: `overlay2`.
    pub storage_driver: String,
    /// The directory of its data. Where the worker sees it, it shows how much disk is free.
    pub data_root: String,
    /// How many processors its containers can use, if it says so.
    pub cpus: Option<u32>,
    /// How much memory its host has, if it says so.
    pub memory_bytes: Option<u64>,
    /// The name of its default runtime, if that is gVisor.
    pub gvisor_by_default: Option<String>,
}
