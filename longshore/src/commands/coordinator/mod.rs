//! `longshore coordinator`: starts the daemon that schedules the runs of a fleet.

mod tokens;

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use longshore_coordinator::{Config, Coordinator, StateLocation};
use longshore_core::CoreConfig;
use longshore_documents::accounts::TenantLimits;
use longshore_driver::retention::Retention;
use longshore_http::tls::Certificate;
use longshore_protocol::Shard;
use longshore_protocol::broker::Broker;
use longshore_protocol::broker::amqp::AmqpBroker;
use longshore_protocol::process::watch;
use longshore_protocol::topology::Topology;
use longshore_storage::backup::{BLOB_DIR, Place, SQLITE_FILE};
use longshore_storage::blobs::Bucket;
use longshore_storage::reserve::Reserve;
use longshore_storage::store::postgres::PostgresAddress;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::time::timeout;

use crate::cli::{CoordinatorArgs, PlaceArgs};
use crate::daemon::{self, coordinator_failure, metrics};
use crate::failure::Failure;
use crate::render::screen;
use crate::secrets;
use crate::state_dir::{StateDir, create_private_dir, unusable};

/// The name that appears in RabbitMQ's list of connections, and before each line on stderr.
const NAME: &str = "longshore coordinator";

/// How long to wait for leadership before reporting that this coordinator is a standby. If there is no leader, a
/// coordinator takes over at once. After a leader was killed, taking over needs 3 s (P21).
const LEAD_SOON: Duration = Duration::from_secs(1);

/// How long to wait before redeclaring queues that the broker has refused. An operator has to fix such queues.
const DECLARE_BACKOFF: Duration = Duration::from_secs(3);

pub(super) async fn run(args: CoordinatorArgs) -> Result<u8, Failure> {
    let metrics = metrics::install(longshore_driver::metrics::METRICS, &[])?;
    daemon::allow_more_open_files();
    let shutdown = daemon::shutdown_on_signals(None)?;
    let config = config(&args, metrics)?;
    let scheme = if config.tls.is_some() { "https" } else { "http" };
    let broker = daemon::broker(&args.fleet, NAME)?;
    // Fail at once if the local setup is wrong. An unreachable broker is not an error, because it may come back.
    let coordinator =
        Coordinator::open(config, Arc::new(broker.clone())).await.map_err(|error| coordinator_failure(&error))?;
    let address = coordinator.local_addr().unwrap_or(args.listen);
    screen::note(&format!("{NAME}: listens on {scheme}://{address}"));
    // Wait for the broker in the background, so that the API already responds in the meantime.
    let topology = Topology::new(args.fleet.prefix, Duration::from_secs(args.fleet.lease.into()));
    let ready = when_ready(coordinator.leading(), broker.clone(), topology, format!("on {scheme}://{address}"));
    let announce = daemon::announce(args.fleet.amqp, NAME, ready);
    let announced = tokio::spawn(shutdown.clone().run_until_cancelled_owned(announce));
    let done = coordinator.run(shutdown.clone()).await;
    shutdown.cancel();
    broker.close().await;
    if let Err(error) = announced.await {
        tracing::debug!(%error, "the task that announces readiness failed");
    }
    done.map(|()| 0).map_err(|error| coordinator_failure(&error))
}

/// Builds the configuration. Creates the state directory only after all arguments have been checked.
fn config(args: &CoordinatorArgs, metrics: PrometheusHandle) -> Result<Config, Failure> {
    let (tokens, weights) = tokens::read(args.token.as_deref(), args.tokens.as_deref())?;
    let mut limits = TenantLimits::default();
    for rule in args.limit.iter().filter(|rule| !rule.trim().is_empty()) {
        limits.add(rule).map_err(|reason| Failure::input(format!("--limit: {reason}")))?;
    }
    let secrets = secrets::stored(args.secrets_key.as_deref())?;
    let Place { dir, postgres, bucket } = place(&args.place)?;
    let bucket = shared_with_workers(bucket, args.s3_for_workers.as_deref())
        .map_err(|reason| Failure::input(format!("--s3-for-workers: {reason}")))?;
    if args.strict_workers && tokens.is_empty() {
        return Err(Failure::input("--strict-workers needs tokens").hint("start the coordinator with --token"));
    }
    let tls = certificate(args)?;
    let advertise = advertised_url(args.advertise.clone(), args.listen, postgres.is_some(), tls.is_some())?;
    let store = postgres.map_or_else(|| StateLocation::Sqlite(dir.join(SQLITE_FILE)), StateLocation::Postgres);
    create_private_dir(&dir).map_err(|error| unusable(&dir, &error))?;
    Ok(Config {
        listen: Some(args.listen),
        advertise,
        tls,
        strict_workers: args.strict_workers,
        tokens,
        limits,
        sandboxes: Some(args.sandboxes.config(args.sandbox_pool.clone())),
        repositories: Some(args.repositories.config(&dir)),
        deliver_webhooks: !args.pause_webhooks,
        // The lease in seconds can be used as a number of ticks, because the scheduler's clock ticks once per second
        // (P8).
        core: CoreConfig { lease_ticks: args.fleet.lease, weights, ..CoreConfig::default() },
        metrics: Some(metrics),
        bucket,
        secrets,
        reserve: Some(Reserve::of(&dir)),
        retention: Some(Retention {
            keep_ms: args.keep,
            sandboxes_ms: args.keep_sandboxes,
            keep_bytes: args.keep_bytes,
            count_snapshots: false,
            uploads_ms: args.keep_uploads,
            queues_ms: args.keep_queues,
        }),
        ..Config::new(args.fleet.prefix.clone(), store, dir.join(BLOB_DIR))
    })
}

/// Applies `--s3-for-workers`. An empty environment variable counts as unset. The error does not quote the value,
/// which might hold a password (promise 8).
fn shared_with_workers(bucket: Option<Bucket>, setting: Option<&str>) -> Result<Option<Bucket>, String> {
    let is_endpoint = |url: &str| {
        let is_http = url.starts_with("http://") || url.starts_with("https://");
        is_http && !url.contains(['@', '?', '#']) && reqwest::Url::parse(url).is_ok()
    };
    match (bucket, setting.filter(|setting| !setting.is_empty())) {
        (bucket, Some("off")) | (bucket @ None, None) => Ok(bucket),
        (_, Some(url)) if !is_endpoint(url) => Err("use http://HOST:PORT, https://HOST or `off`".to_owned()),
        (None, Some(_)) => Err("it needs --blobs s3://BUCKET".to_owned()),
        (Some(bucket), endpoint) => bucket.open_to_workers(endpoint).map(Some),
    }
}

/// Opens the TLS certificate, if one is configured. An empty environment variable counts as unset.
fn certificate(args: &CoordinatorArgs) -> Result<Option<Arc<Certificate>>, Failure> {
    match [&args.tls_cert, &args.tls_key].map(|file| file.as_deref().filter(|file| !file.as_os_str().is_empty())) {
        [None, None] => Ok(None),
        [Some(chain), Some(key)] => Certificate::open(chain, key).map(Some).map_err(Failure::input),
        _ => Err(Failure::input("--tls-cert and --tls-key must be given together")),
    }
}

pub(super) fn place(args: &PlaceArgs) -> Result<Place, Failure> {
    let dir = match &args.state {
        Some(dir) => dir.clone(),
        None => StateDir::path()?.join("coordinator"),
    };
    let postgres = args.database.as_deref().filter(|uri| !uri.is_empty()).map(postgres_address).transpose()?;
    let bucket = args.blobs.as_deref().filter(|url| !url.is_empty()).map(Bucket::from_url).transpose();
    Ok(Place { dir, postgres, bucket: bucket.map_err(|reason| Failure::input(format!("--blobs: {reason}")))? })
}

/// Waits until this coordinator is the leader and its queues exist, as `/readyz` requires, and then returns `details`.
/// Prints a note if the coordinator is a standby meanwhile.
async fn when_ready(
    mut leading: watch::Receiver<bool>,
    broker: AmqpBroker,
    topology: Topology,
    details: String,
) -> String {
    if timeout(LEAD_SOON, leading.wait_for(|leading| *leading)).await.is_err() {
        screen::note(&format!("{NAME}: standby: another coordinator leads, or led a moment ago"));
    }
    // Declare the queues to be sure that they exist. This is idempotent, so any process may do it. Errors are not
    // printed here, because the coordinator's queue consumers report them and retry.
    while leading.wait_for(|leading| *leading).await.is_ok() {
        if broker.declare(&topology.of_coordinator(Shard(0))).await.is_ok() {
            return details;
        }
        tokio::time::sleep(DECLARE_BACKOFF).await;
    }
    pending().await
}

/// The URL at which other coordinators of the database reach this one. `0.0.0.0` and `[::]` cannot be advertised.
fn advertised_url(
    given: Option<String>,
    listen: SocketAddr,
    is_shared: bool,
    has_tls: bool,
) -> Result<Option<String>, Failure> {
    let scheme = if has_tls { "https://" } else { "http://" };
    let own = || (!listen.ip().is_unspecified()).then(|| format!("{scheme}{listen}"));
    let advertise = given.filter(|url| !url.is_empty()).or_else(own);
    if has_tls && advertise.as_ref().is_some_and(|url| !url.starts_with(scheme)) {
        return Err(Failure::input("with --tls-cert, --advertise must begin with https://"));
    }
    if advertise.is_none() && is_shared {
        return Err(Failure::input(format!("other coordinators cannot reach this one at {listen}"))
            .hint("name its URL with --advertise http://HOST:PORT or LONGSHORE_ADVERTISE"));
    }
    Ok(advertise)
}

/// Parses the `--database` address. The error does not quote the address, which holds a password (promise 8).
fn postgres_address(uri: &str) -> Result<PostgresAddress, Failure> {
    uri.parse().map_err(|reason: String| Failure::input(format!("--database or LONGSHORE_DATABASE: {reason}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s3_for_workers_is_a_plain_url_or_off() {
        let applied = |bucket, setting| shared_with_workers(bucket, Some(setting)).map(|bucket| bucket.is_some());
        for setting in ["", "off", "http://s3:9000", "https://s3.example.com/"] {
            assert_eq!(applied(Some(Bucket::in_memory()), setting), Ok(true), "{setting}");
        }
        for setting in ["on", "s3:9000", "s3://bucket", "http://", "https://key:hunter2@s3", "https://s3?a=b"] {
            assert!(applied(Some(Bucket::in_memory()), setting).is_err_and(|error| !error.contains("hunter2")));
        }
        assert_eq!(applied(None, "off"), Ok(false));
        assert_eq!(applied(None, "http://s3:9000"), Err("it needs --blobs s3://BUCKET".to_owned()));
    }
}
