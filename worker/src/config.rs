//! A worker's configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_engine::HostCache;
use longshore_protocol::http::{for_address, is_loopback};
use longshore_protocol::job::StepSpec;
use longshore_protocol::link::Socket;
use longshore_protocol::pull::PullPolicy;
use longshore_protocol::secret::SecretValue;
use longshore_protocol::{DatasetName, PoolName, WorkerId};
use metrics_exporter_prometheus::PrometheusHandle;

use crate::egress::EgressConfig;
use crate::limits::HostLimits;

/// How long the coordinator counts a silent worker as alive (P8).
pub const LEASE: Duration = Duration::from_secs(30);

/// The default interval between heartbeats. It is a sixth of the lease (P7), so five heartbeats can be missed before
/// the worker counts as lost.
pub const HEARTBEAT: Duration = Duration::from_secs(5);

/// P15: how much output one step may have on the worker's disk before the coordinator has stored it.
pub const SPOOL_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// P15: the default of [`Config::output_bytes_max`].
pub const OUTPUT_BYTES_MAX: u64 = 4 * SPOOL_BYTES_MAX;

/// The default of [`Config::outputs_bytes_max`].
pub const OUTPUTS_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;

/// How long a finished step's container is kept (parked) so that a child step can continue in it. A child that has not
/// arrived by then is not urgent, so the container is committed and removed.
pub const PARKED_FOR: Duration = Duration::from_mins(10);

/// P31: how long `longshore worker` and `up` keep the container of a failed step. This is long enough for a user to
/// come back from a lunch break.
pub const FAILED_FOR: Duration = Duration::from_hours(1);

/// P31: how many debug sessions a worker can have at once. They take no slots.
pub const DEBUG_SESSIONS_MAX: usize = 4;

/// P17: how long a container lives without its worker. This is longer than a restart of the worker or its host, and
/// short enough to clean up after a worker that never returns.
pub const ORPHAN: Duration = Duration::from_mins(10);

/// How long a stopping worker may spend committing the containers that it has kept for child steps. Service managers
/// kill the worker after 90 s and orchestrators after 30 s, and the steps' grace period uses part of that time first.
pub const LEAVING: Duration = Duration::from_secs(5);

/// How long a stopping worker lets its steps finish. Including their grace period and [`LEAVING`], the worker stops
/// within 30 s, the time that orchestrators allow by default.
pub const DRAIN: Duration = Duration::from_secs(10);

/// P27: the default of [`Config::disk_high`]. The remaining space is for what steps write until snapshots are evicted.
pub const DISK_HIGH: u8 = 90;

/// P27: the default of [`Config::disk_low`]. The gap keeps eviction from starting again with each commit.
pub const DISK_LOW: u8 = 80;

/// The default of [`Config::sources_bytes_max`]. It is enough for several versions of a large repository.
pub const SOURCES_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;

/// A worker's configuration.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent switches")]
pub struct Config {
    /// The prefix of the fleet's queue names on the broker.
    pub prefix: String,
    /// The pool whose queue the worker reads, besides its own queue.
    pub pool: PoolName,
    /// How many steps run at once; at least 1.
    pub slots: u32,
    /// The total that the memory limits of running steps may add up to. `None` means all the memory of the Engine's
    /// host.
    pub memory_bytes: Option<u64>,
    /// The total that the CPU limits of running steps may add up to, in thousandths of a core. `None` means all the
    /// CPUs of the Engine's host.
    pub millicpus: Option<u64>,
    /// The devices for `resources.gpus`, as [`parse_devices`](longshore_engine::parse_devices) returns them.
    pub gpus: Vec<String>,
    /// The shared data sets that steps can mount (P39). The Engine must see each directory at the same absolute path.
    pub datasets: BTreeMap<DatasetName, PathBuf>,
    /// The directory for data that must survive a restart: the worker's id, its attempts and their output. Only one
    /// process can use the directory at a time.
    pub state_dir: PathBuf,
    /// The time between two heartbeats (P7).
    pub heartbeat: Duration,
    /// How long the coordinator counts a silent worker as alive. Heartbeats expire in their queue after this time.
    pub lease: Duration,
    /// The blob store, which holds the sources of steps. Snapshots are pushed to it too, unless a registry is
    /// configured.
    pub blobs: BlobSource,
    /// How many bytes of downloaded sources stay in the state directory. The least recently used are deleted first.
    pub sources_bytes_max: u64,
    /// P23: where snapshots are pushed, `host[:port]/repository`. HTTPS is used unless the host is a loopback address
    /// or the value begins with `http://`.
    pub registry: Option<String>,
    /// P27: eviction begins when this percentage of the Engine's disk is in use.
    pub disk_high: u8,
    /// P27: eviction ends when disk usage falls below this percentage, or below `disk_high` if that is lower.
    pub disk_low: u8,
    /// Whether the worker evicts snapshots according to `disk_high` and `disk_low`, and stops taking jobs while the
    /// disk is nearly full.
    pub watches_disk: bool,
    /// Where `/metrics`, `/healthz` and `/readyz` are served, if anywhere.
    pub metrics_listen: Option<SocketAddr>,
    /// The handle that renders `/metrics`. The caller installs the process-wide metrics recorder, and the worker only
    /// reads from it.
    pub metrics_render: Option<PrometheusHandle>,
    /// How many times a worker with this id was started with another state directory, if known. The worker continues
    /// numbering its starts from this count (P10).
    pub starts_before: u64,
    /// A fixed id, which is set for the embedded worker. With `None`, the worker creates an id and keeps it in the
    /// state directory.
    pub worker_id: Option<WorkerId>,
    /// P15: the maximum disk space for output of one step that the coordinator has not stored yet. At this limit, a
    /// step with a supervisor waits. A step without one has the rest of its output dropped and counted, and its log
    /// says so. The value must be at least 128 MiB, because space is freed late: 16 MiB at a time, and only after
    /// another 64 KiB of output has been stored. Those 64 KiB take 2 MiB on disk if every line is one byte long.
    pub spool_bytes_max: u64,
    /// P15: the disk space that all steps share for their buffered output, in addition to the 8 MiB that each step
    /// always has. A step that finds no space left waits in line if it has a supervisor. `None` means a quarter of the
    /// free space on the state directory's disk when the worker starts, at least 64 MiB.
    pub spools_bytes_max: Option<u64>,
    /// P15: how many bytes of output one step may write in total, if its pipeline does not say. The rest is dropped and
    /// counted, and the log says so.
    pub output_bytes_max: u64,
    /// The maximum total size of one step's output files. The files are kept in the state directory until they are
    /// uploaded.
    pub outputs_bytes_max: u64,
    /// Whether the worker starts privileged services. Anyone who can submit such a step has full control of this host.
    pub allow_privileged: bool,
    /// The default and maximum resource limits of a step.
    pub limits: HostLimits,
    /// Which destinations steps can reach with the network modes `internet` and `allow`.
    pub egress: EgressConfig,
    /// The name of the runtime for step containers. `None` means the Engine's default runtime.
    pub runtime: Option<String>,
    /// The Unix user whose cache directories the worker uses, if the worker serves only that user's runs.
    pub caches_of: Option<u32>,
    /// How many containers of finished steps may be kept (parked) so that a child step can continue in them. `None`
    /// means as many as there are slots.
    pub parked_max: Option<u32>,
    /// How long a finished step's container is kept (parked) for a child step.
    pub parked_for: Duration,
    /// P31: how long the stopped container of a failed step is kept; zero for not at all.
    pub failed_for: Duration,
    /// P31: the coordinator that relays debug sessions. Without one the worker ignores them.
    pub relay: Option<Relay>,
    /// P34: if set, this opens the connection that carries calls to sandboxes. Otherwise that connection is opened by
    /// an HTTP request to `relay`.
    pub dial: Option<Dial>,
    /// Whether to run without supervisors, even where they would work. Every command is then its container's first
    /// process. No container is kept for a child step, or taken over after a restart.
    pub direct: bool,
    /// How the worker makes snapshots.
    pub snapshots: SnapshotMode,
    /// P17: how long a container lives without its worker.
    pub orphan: Duration,
    /// The file that caches what earlier workers detected about the Engine. It is set for a worker that lives for a
    /// single run. See [`WorkerSetup::findings`](longshore_engine::WorkerSetup::findings).
    pub findings: Option<PathBuf>,
    /// The pull policy for steps that set none. With `None`, missing images are pulled, and the worker does not cause
    /// runs to pin their images (P24).
    pub pull: Option<PullPolicy>,
    /// The directory that holds the time of each image's last pull.
    pub pull_times_dir: PathBuf,
    /// The operator's CA certificates in DER, which all steps and sandboxes trust.
    pub ca_certificates: Vec<Vec<u8>>,
    /// How long a stopping worker waits for running steps to finish, before it hands them back to the coordinator.
    pub drain: Duration,
    /// How long a stopping worker may spend committing the containers that it has kept for child steps. The time is
    /// zero if no worker will need those containers' files.
    pub leaving: Duration,
    /// The name under which people find this worker's host. With `None` it is the kernel's host name, which inside a
    /// container is the container's.
    pub host_name: Option<String>,
    /// Whether sandboxes keep running when the worker stops, so that its next process can adopt them (P34).
    pub keeps_sandboxes: bool,
}

/// How a worker makes snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotMode {
    /// Give containers roots of the worker's own, whose upper directories become layers, if that works on the Engine.
    Auto,
    /// Use only Docker's API: `docker commit`, and a new container for each fork.
    Commit,
}

impl Config {
    /// The defaults: pool `default`, one slot, no HTTP server, an id created by the worker, as many parked containers
    /// as slots.
    pub fn new(prefix: impl Into<String>, state_dir: impl Into<PathBuf>, blobs: BlobSource) -> Self {
        let state_dir = state_dir.into();
        Self {
            prefix: prefix.into(),
            pool: PoolName::default(),
            slots: 1,
            memory_bytes: None,
            millicpus: None,
            gpus: Vec::new(),
            datasets: BTreeMap::new(),
            pull_times_dir: state_dir.join("pulls"),
            state_dir,
            heartbeat: HEARTBEAT,
            lease: LEASE,
            blobs,
            sources_bytes_max: SOURCES_BYTES_MAX,
            registry: None,
            disk_high: DISK_HIGH,
            disk_low: DISK_LOW,
            watches_disk: true,
            metrics_listen: None,
            metrics_render: None,
            starts_before: 0,
            findings: None,
            pull: None,
            ca_certificates: Vec::new(),
            worker_id: None,
            spool_bytes_max: SPOOL_BYTES_MAX,
            spools_bytes_max: None,
            output_bytes_max: OUTPUT_BYTES_MAX,
            outputs_bytes_max: OUTPUTS_BYTES_MAX,
            allow_privileged: false,
            limits: HostLimits::default(),
            egress: EgressConfig::default(),
            runtime: None,
            caches_of: None,
            parked_max: None,
            parked_for: PARKED_FOR,
            failed_for: Duration::ZERO,
            relay: None,
            dial: None,
            direct: false,
            snapshots: SnapshotMode::Auto,
            orphan: ORPHAN,
            drain: DRAIN,
            leaving: LEAVING,
            host_name: None,
            keeps_sandboxes: true,
        }
    }

    /// Applies this host's settings to a step.
    pub(crate) fn adapt(&self, step: &mut StepSpec) {
        self.limits.fill(step);
        // Turn off `sudo` for a sandbox under a non-default runtime, where `sudo` cannot gain privileges. Sandboxes
        // request `sudo` automatically wherever it is allowed.
        step.features.shape.sudo &= step.features.sandbox.is_none() || self.runtime.is_none();
        if let Some(uid) = self.caches_of {
            for cache in &mut step.features.shape.caches {
                cache.key = HostCache::key_of_user(&cache.key, uid);
            }
        }
    }

    /// How many containers of finished steps may be kept (parked) for child steps.
    pub(crate) fn parked_max(&self) -> usize {
        self.parked_max.unwrap_or(self.slots) as usize
    }
}

/// The API of a coordinator.
#[derive(Clone, Debug)]
pub struct Relay {
    /// The base URL, `http://host:port` or that of a proxy with TLS.
    pub url: String,
    /// Sent as a bearer token.
    pub token: Option<SecretValue>,
}

impl Relay {
    /// Builds an HTTP client for the coordinator. The client follows no redirects, because that would send the token to
    /// another server.
    pub(crate) fn client(&self) -> io::Result<reqwest::Client> {
        let client = for_address(&self.url)?.redirect(reqwest::redirect::Policy::none());
        let is_here = is_loopback(&reqwest::Url::parse(&self.url).map_err(io::Error::other)?);
        if is_here { client.no_proxy() } else { client }.build().map_err(io::Error::other)
    }

    /// Builds a POST request that carries the token.
    pub(crate) fn post(&self, client: &reqwest::Client, path: &str) -> reqwest::RequestBuilder {
        let request = client.post(format!("{}{path}", self.url.trim_end_matches('/')));
        match &self.token {
            Some(token) => request.bearer_auth(&token.0),
            None => request,
        }
    }
}

/// Connects to a coordinator that does not listen on a port.
#[derive(Clone, derive_more::Debug)]
#[debug("Dial")]
pub struct Dial(pub Arc<dyn Fn() -> Dialing + Send + Sync>);

type Dialing = BoxFuture<'static, io::Result<Box<dyn Socket>>>;

/// How the worker reaches the coordinator's blob store.
#[derive(Clone, PartialEq, Eq)]
pub enum BlobSource {
    /// Files named by their hash, in directories named by its first two digits: `DIR/ab/abcdef…`.
    Dir(PathBuf),
    /// Blobs are accessed over HTTP, at `{coordinator}/v1/blobs/{hash}`.
    Http {
        /// The base URL, `http://host:port`.
        coordinator: String,
        /// Sent as a bearer token.
        token: Option<String>,
    },
}

impl fmt::Debug for BlobSource {
    /// Omits the token, because secrets must not appear in logs (promise 8).
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dir(dir) => f.debug_tuple("Dir").field(dir).finish(),
            Self::Http { coordinator, token } => f
                .debug_struct("Http")
                .field("coordinator", coordinator)
                .field("token", &token.as_ref().map(|_| "…"))
                .finish(),
        }
    }
}
