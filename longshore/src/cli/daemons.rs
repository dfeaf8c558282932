//! The flags of `longshore coordinator` and `longshore health`, and those that a worker shares with a coordinator.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::builder::{OsStringValueParser, TypedValueParser as _};
use clap::{Args, ValueEnum};
use longshore_pipeline::{duration_ms, size_bytes};
use longshore_protocol::PoolName;

/// The most slots per host. With more containers, a host hits the kernel's limits on networks and processes.
pub(super) const SLOTS_MAX: i64 = 1_000;

/// The flags that `coordinator` and `worker` share.
#[derive(Args, Debug)]
pub(crate) struct FleetArgs {
    /// Address of RabbitMQ
    #[arg(
        long,
        env = "LONGSHORE_AMQP",
        hide_env_values = true,
        value_name = "URI",
        default_value = "amqp://guest:guest@127.0.0.1:5672"
    )]
    pub(crate) amqp: String,

    /// Prefix of the queues' names; fleets on the same broker need different ones
    #[arg(long, env = "LONGSHORE_PREFIX", default_value = "longshore", value_parser = prefix)]
    pub(crate) prefix: String,

    /// Seconds until a silent worker counts as lost; must be the same in the whole fleet
    #[arg(
        long,
        env = "LONGSHORE_LEASE",
        value_name = "SECONDS",
        default_value_t = 30,
        value_parser = clap::value_parser!(u32).range(LEASE_SECS_MIN..=LEASE_SECS_MAX)
    )]
    pub(crate) lease: u32,

    /// Format of the log on stderr
    #[arg(long, env = "LONGSHORE_LOG_FORMAT", value_enum, default_value_t = LogFormat::Text, value_name = "FORMAT")]
    pub(crate) log_format: LogFormat,
}

/// The maximum length of `--prefix`. A queue name is limited to 255 bytes, and must have room for other parts after the
/// prefix, such as a worker's id.
const PREFIX_CHARS_MAX: usize = 64;

/// Validates `--prefix`, with which all queue and exchange names start. The broker reserves names that start with
/// `amq.`.
fn prefix(text: &str) -> Result<String, String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let fits = (1..=PREFIX_CHARS_MAX).contains(&text.len()) && text.chars().all(allowed);
    if fits && text != "amq" && !text.starts_with("amq.") {
        return Ok(text.to_owned());
    }
    Err(format!("use 1 to {PREFIX_CHARS_MAX} letters, digits, '-', '_' and '.', but neither amq nor amq.…"))
}

/// Parses `--advertise`. The URL may not contain a user, because other coordinators send a token to it. An empty value
/// counts as unset.
fn advertised(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Ok(String::new());
    }
    let rest = text
        .strip_prefix("http://")
        .or_else(|| text.strip_prefix("https://"))
        .filter(|rest| !rest.is_empty() && !rest.contains(['@', ' ']));
    rest.map(|_| text.to_owned()).ok_or_else(|| "use http://HOST:PORT or https://HOST:PORT".to_owned())
}

/// The shortest allowed lease. A worker sends six heartbeats per lease period, and they must be at least half a second
/// apart.
const LEASE_SECS_MIN: i64 = 3;
/// The longest allowed lease. A longer lease is not useful, because the steps of a dead worker are retried only after
/// its lease expires.
const LEASE_SECS_MAX: i64 = 3_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    Text,
    Json,
}

/// Where a coordinator keeps its state.
#[derive(Args, Debug)]
pub(crate) struct PlaceArgs {
    /// Directory of the journal and the blobs [default: coordinator/ in the state directory, see LONGSHORE_STATE]
    #[arg(long, value_name = "DIR")]
    pub(crate) state: Option<PathBuf>,

    /// Store the journal in Postgres, postgres://user:password@host/database; all coordinators of one database must
    /// share the --state directory or use the same --blobs
    #[arg(long, env = "LONGSHORE_DATABASE", hide_env_values = true, value_name = "URI")]
    pub(crate) database: Option<String>,

    /// Keep blobs and logs in s3://BUCKET/PREFIX; AWS_ENDPOINT, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    /// set the server and the credentials [default: in --state]
    #[arg(long, env = "LONGSHORE_BLOBS", value_name = "URL")]
    pub(crate) blobs: Option<String>,
}

#[derive(Args, Debug)]
pub(crate) struct CoordinatorArgs {
    #[command(flatten)]
    pub(crate) fleet: FleetArgs,

    /// Address to listen on; an address other than loopback requires a token
    #[arg(long, env = "LONGSHORE_LISTEN", value_name = "ADDRESS", default_value = "127.0.0.1:7420")]
    pub(crate) listen: SocketAddr,

    #[command(flatten)]
    pub(crate) place: PlaceArgs,

    /// URL at which workers reach the S3 server of --blobs, to move large blobs themselves; with `off`, all blobs pass
    /// through the coordinator [default: the coordinator's own URL for S3]
    #[arg(long, env = "LONGSHORE_S3_FOR_WORKERS", value_name = "URL|off")]
    pub(crate) s3_for_workers: Option<String>,

    /// URL at which other coordinators reach this one; needed with --database if --listen is 0.0.0.0 or [::] [default:
    /// the address of --listen]
    #[arg(long, env = "LONGSHORE_ADVERTISE", value_name = "URL", value_parser = advertised)]
    pub(crate) advertise: Option<String>,

    /// Bearer token that clients and workers must send; it has every scope
    #[arg(long, env = "LONGSHORE_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub(crate) token: Option<String>,

    /// File of additional tokens, one per line: TOKEN TENANT [weight=N]. Runs are charged to the tenant; the weight is
    /// its share of slot time while other tenants are waiting
    #[arg(long, env = "LONGSHORE_TOKENS", value_name = "FILE")]
    pub(crate) tokens: Option<PathBuf>,

    /// Require workers to authenticate with a token, and give each only the secrets and blobs of its own attempts.
    /// Workers older than 0.3.0 are refused, and workers cannot use the tokens from --tokens
    #[arg(long, env = "LONGSHORE_STRICT_WORKERS", value_parser = super::switch)]
    pub(crate) strict_workers: bool,

    /// Pool whose workers run sandboxes and build their templates
    #[arg(long, env = "LONGSHORE_SANDBOX_POOL", value_name = "POOL", default_value = "default")]
    pub(crate) sandbox_pool: PoolName,

    #[command(flatten)]
    pub(crate) sandboxes: super::sandboxes::ServedArgs,
    #[command(flatten)]
    pub(crate) repositories: super::repositories::ServedRepositories,

    /// Serve HTTPS with this certificate chain, in PEM; the file is reloaded when it changes
    #[arg(long, env = "LONGSHORE_TLS_CERT", value_name = "FILE", value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub(crate) tls_cert: Option<PathBuf>,

    /// Private key for --tls-cert, in PEM
    #[arg(long, env = "LONGSHORE_TLS_KEY", value_name = "FILE", value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub(crate) tls_key: Option<PathBuf>,

    /// Quota for each tenant's unfinished work, for example runs=100,steps=20000,bytes=10GiB; add tenant=NAME to apply
    /// it to one tenant; may be repeated, or separated by ; [default: no limit]
    #[arg(long, env = "LONGSHORE_LIMIT", value_name = "RULE", value_delimiter = ';')]
    pub(crate) limit: Vec<String>,

    /// Pause outgoing webhooks; their deliveries stay queued
    #[arg(long, env = "LONGSHORE_PAUSE_WEBHOOKS", value_parser = super::switch)]
    pub(crate) pause_webhooks: bool,

    /// File with 32 or more random bytes that encrypt the secrets; must be the same for all coordinators [default: no
    /// secrets]
    #[arg(long, env = "LONGSHORE_SECRETS_KEY", value_name = "FILE", value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub(crate) secrets_key: Option<PathBuf>,

    /// Delete runs that finished this long ago, for example 30d [default: never]
    #[arg(long, env = "LONGSHORE_KEEP", value_name = "DURATION", value_parser = duration_ms)]
    pub(crate) keep: Option<u64>,

    /// Delete the runs of sandboxes that ended this long ago, for example 1d [default: like other runs]
    #[arg(long, env = "LONGSHORE_KEEP_SANDBOXES", value_name = "DURATION", value_parser = duration_ms)]
    pub(crate) keep_sandboxes: Option<u64>,

    /// Delete the oldest runs when the journal, logs and blobs exceed this size, for example 100GiB [default: no limit]
    #[arg(long, env = "LONGSHORE_KEEP_BYTES", value_name = "SIZE", value_parser = size_bytes)]
    pub(crate) keep_bytes: Option<u64>,

    /// Delete unreferenced blobs this long after their last upload
    #[arg(long, env = "LONGSHORE_KEEP_UPLOADS", value_name = "DURATION", default_value = "1d", value_parser = duration_ms)]
    pub(crate) keep_uploads: u64,

    /// Delete the queues of a worker that has been lost for this long
    #[arg(long, env = "LONGSHORE_KEEP_QUEUES", value_name = "DURATION", default_value = "1d", value_parser = duration_ms)]
    pub(crate) keep_queues: u64,
}

#[derive(Args, Debug)]
pub(crate) struct HealthArgs {
    /// A coordinator's --listen address or a worker's --metrics address
    #[arg(env = "LONGSHORE_HEALTH", default_value = "127.0.0.1:7420")]
    pub(crate) address: SocketAddr,

    /// Check only that the process responds, even if its broker, database or Docker Engine is unavailable
    #[arg(long)]
    pub(crate) live: bool,
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_prefix_that_no_queue_can_have_is_refused() {
        for good in ["longshore", "team-1.fleet_2", "amqp"] {
            assert!(super::prefix(good).is_ok(), "{good}");
        }
        for bad in ["", "a b", "ü", "amq", "amq.mine", &"x".repeat(65)] {
            assert!(super::prefix(bad).is_err(), "{bad}");
        }
    }
}
