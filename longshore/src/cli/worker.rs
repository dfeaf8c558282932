//! The flags of `longshore worker` and `longshore up`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use longshore_pipeline::size_bytes;
use longshore_protocol::PoolName;
use longshore_worker::config::{DISK_HIGH, DRAIN, FAILED_FOR, ORPHAN, PARKED_FOR};

use super::capacity::CapacityArgs;
use super::daemons::{FleetArgs, SLOTS_MAX};
use super::sandboxes::ServedArgs;
use super::{KeepArgs, without_host_prefix};

/// The largest accepted value of `--spool`, which is a petabyte. A larger value must be a typo.
const SPOOL_MIB_MAX: u64 = 1 << 30;

#[derive(Args, Debug)]
#[command(mut_args(without_host_prefix))]
pub(crate) struct WorkerArgs {
    #[command(flatten)]
    pub(crate) fleet: FleetArgs,

    /// Address of the coordinator, which serves sources and snapshots, and relays debug sessions
    #[arg(
        long,
        env = "LONGSHORE_COORDINATOR",
        hide_env_values = true,
        value_name = "URL",
        default_value = "http://127.0.0.1:7420"
    )]
    pub(crate) coordinator: String,

    /// Bearer token for the coordinator
    #[arg(long, env = "LONGSHORE_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) token: Option<String>,

    /// Directory of the worker's id, records and spools [default: worker/ in the state directory, see LONGSHORE_STATE]
    #[arg(long, value_name = "DIR")]
    pub(crate) state: Option<PathBuf>,

    /// How many steps run at the same time [default: number of cores]
    #[arg(long, env = "LONGSHORE_SLOTS", value_parser = clap::value_parser!(u32).range(1..=SLOTS_MAX))]
    pub(crate) slots: Option<u32>,

    #[command(flatten)]
    pub(crate) capacity: CapacityArgs,

    /// Name of this host in `longshore workers` and for `longshore drain` [default: the kernel's host name]
    #[arg(long, env = "LONGSHORE_HOST_NAME", value_name = "NAME", value_parser = host_name)]
    pub(crate) host_name: Option<String>,

    /// Pool whose jobs the worker takes
    #[arg(long, env = "LONGSHORE_POOL", default_value = "default")]
    pub(crate) pool: PoolName,

    /// How many containers are kept running (parked) for later steps to reuse; 0 for none [default: as many as slots]
    #[arg(long, env = "LONGSHORE_PARKED", value_name = "N", value_parser = clap::value_parser!(u32).range(0..=SLOTS_MAX))]
    pub(crate) parked: Option<u32>,

    /// Seconds until a parked container is committed and removed
    #[arg(long, env = "LONGSHORE_PARKED_FOR", value_name = "SECONDS", default_value_t = PARKED_FOR.as_secs())]
    pub(crate) parked_for: u64,

    /// Seconds to keep the stopped container of a failed step for `longshore debug`; 0 keeps none
    #[arg(long, env = "LONGSHORE_FAILED_FOR", value_name = "SECONDS", default_value_t = FAILED_FOR.as_secs())]
    pub(crate) failed_for: u64,

    /// Seconds that running steps get to finish when the worker is asked to stop; then they move to other workers. A
    /// second signal hands them over at once
    #[arg(long, env = "LONGSHORE_DRAIN", value_name = "SECONDS", default_value_t = DRAIN.as_secs())]
    pub(crate) drain: u64,

    /// MiB of disk for output that the coordinator has not stored yet [default: a quarter of the free space]
    #[arg(long, env = "LONGSHORE_SPOOL", value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=SPOOL_MIB_MAX))]
    pub(crate) spool: Option<u64>,

    /// Move snapshots through this repository of an OCI registry, with Docker's credentials [default: through the
    /// coordinator]
    #[arg(long, env = "LONGSHORE_REGISTRY", value_name = "HOST/REPOSITORY")]
    pub(crate) registry: Option<String>,

    /// When the Docker Engine's disk is fuller than this, in bytes or inodes, remove the least recently used snapshots
    /// and pulled images
    #[arg(long, env = "LONGSHORE_DISK_HIGH", value_name = "PERCENT", default_value_t = DISK_HIGH, value_parser = clap::value_parser!(u8).range(1..=100))]
    pub(crate) disk_high: u8,

    /// Stop removing snapshots when disk usage falls below this [default: 10 less than --disk-high]
    #[arg(long, env = "LONGSHORE_DISK_LOW", value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..100))]
    pub(crate) disk_low: Option<u8>,

    /// Disk space for the sources that the worker keeps for later steps
    #[arg(long, env = "LONGSHORE_SOURCES", value_name = "SIZE", default_value = "2GiB", value_parser = size_bytes)]
    pub(crate) sources: u64,

    /// Size limit for the outputs of one step [default: 2GiB]
    #[arg(long, env = "LONGSHORE_OUTPUTS_BYTES_MAX", value_name = "SIZE", value_parser = size_bytes)]
    pub(crate) outputs_bytes_max: Option<u64>,

    /// Allow privileged services and `docker: true`; anyone who may submit to this pool then is root on this host
    #[arg(long, env = "LONGSHORE_ALLOW_PRIVILEGED", value_parser = super::switch)]
    pub(crate) allow_privileged: bool,

    /// Seconds that a container keeps running without its worker
    #[arg(long, env = "LONGSHORE_ORPHAN", value_name = "SECONDS", default_value_t = ORPHAN.as_secs(), value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) orphan: u64,

    /// Run commands without a supervisor: no container is parked, and none survives the worker
    #[arg(long, env = "LONGSHORE_DIRECT", value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) direct: bool,

    /// Address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    /// Address that serves /metrics, /healthz and /readyz [default: none]
    #[arg(long, env = "LONGSHORE_METRICS", value_name = "ADDRESS")]
    pub(crate) metrics: Option<SocketAddr>,
}

#[derive(Args, Debug)]
#[command(mut_args(without_host_prefix))]
pub(crate) struct UpArgs {
    /// Address on which the web UI and the API listen; an address other than loopback requires a token
    #[arg(long, env = "LONGSHORE_LISTEN", value_name = "ADDRESS", default_value = "127.0.0.1:7420")]
    pub(crate) listen: SocketAddr,

    /// Token that commands must send and the web UI asks for; it has every scope [default: no token is required]
    #[arg(long, env = "LONGSHORE_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) token: Option<String>,

    /// How many steps run at the same time [default: number of cores]
    #[arg(long, env = "LONGSHORE_SLOTS", value_parser = clap::value_parser!(u32).range(1..=SLOTS_MAX))]
    pub(crate) slots: Option<u32>,

    #[command(flatten)]
    pub(crate) capacity: CapacityArgs,

    /// Address of the Docker Engine [default: the one that the docker command uses]
    #[arg(long, env = "LONGSHORE_DOCKER", value_name = "ADDRESS")]
    pub(crate) docker: Option<String>,

    /// Allow privileged services and `docker: true`; anyone who may submit then is root on the Docker host
    #[arg(long, env = "LONGSHORE_ALLOW_PRIVILEGED", value_parser = super::switch)]
    pub(crate) allow_privileged: bool,

    /// Seconds to keep the stopped container of a failed step for `longshore debug`; 0 keeps none
    #[arg(long, env = "LONGSHORE_FAILED_FOR", value_name = "SECONDS", default_value_t = FAILED_FOR.as_secs())]
    pub(crate) failed_for: u64,

    #[command(flatten)]
    pub(crate) sandboxes: ServedArgs,
    #[command(flatten)]
    pub(crate) repositories: super::repositories::ServedRepositories,

    #[command(flatten)]
    pub(crate) keep: KeepArgs,
}

fn host_name(text: &str) -> Result<String, &'static str> {
    let is_name = (1..=253).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_name.then(|| text.to_owned()).ok_or("a host name has 1 to 253 ASCII characters and no spaces, such as build-7")
}
