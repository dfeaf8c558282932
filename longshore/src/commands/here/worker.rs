//! `longshore worker`: starts the daemon that runs a fleet's steps on a Docker Engine.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use longshore_protocol::broker::Broker;
use longshore_protocol::process::watch;
use longshore_protocol::secret::SecretValue;
use longshore_worker::egress::EgressConfig;
use longshore_worker::{BlobSource, Config, Relay, Worker};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio_util::sync::CancellationToken;

use crate::cli::WorkerArgs;
use crate::daemon::{self, metrics, worker_failure};
use crate::embedded::{FoundEngine, default_slots, find_engine};
use crate::failure::Failure;
use crate::render::screen;
use crate::state_dir::StateDir;

/// The name that appears in RabbitMQ's list of connections, and before each line on stderr.
const NAME: &str = "longshore worker";

/// How many heartbeats a worker sends per lease period. Five can be lost before the lease expires (P7).
const HEARTBEATS_PER_LEASE: u32 = 6;

pub(crate) async fn run(args: WorkerArgs) -> Result<u8, Failure> {
    let metrics = metrics::install(longshore_worker::METRICS, longshore_worker::BUCKETS)?;
    daemon::allow_more_open_files();
    let hurry = CancellationToken::new();
    let shutdown = daemon::shutdown_on_signals(Some(hurry.clone()))?;
    let FoundEngine { engine, info } = find_engine(args.docker.as_deref()).await?;
    let broker = daemon::broker(&args.fleet, NAME)?;
    let amqp = args.fleet.amqp.clone();
    let config = config(args, metrics.clone())?;
    let slots = config.slots;
    let worker =
        Worker::open(config, Arc::new(broker.clone()), engine).await.map_err(|error| worker_failure(&error))?;
    if let Some(address) = worker.listens_on() {
        screen::note(&format!("{NAME}: metrics on http://{address}/metrics"));
    }
    let details = format!("(id {}, engine {}, slots {slots})", worker.id(), info.id);
    // Wait for the broker in the background, so that the worker already serves metrics and health checks in the
    // meantime.
    let announce = daemon::announce(amqp, NAME, when_ready(worker.ready(), details));
    let announced = tokio::spawn(shutdown.clone().run_until_cancelled_owned(announce));
    let worker_hurry = worker.hurry();
    tokio::spawn(async move {
        hurry.cancelled().await;
        worker_hurry.cancel();
    });
    let upkeep = tokio::spawn(metrics::upkeep(metrics, shutdown.clone()));
    let done = worker.run(shutdown.clone()).await;
    shutdown.cancel();
    broker.close().await;
    if let Err(error) = announced.await {
        tracing::debug!(%error, "the task that announces readiness failed");
    }
    if let Err(error) = upkeep.await {
        tracing::debug!(%error, "the task that maintains the metrics failed");
    }
    done.map(|()| 0).map_err(|error| worker_failure(&error))
}

fn config(args: WorkerArgs, metrics: PrometheusHandle) -> Result<Config, Failure> {
    let dir = match args.state {
        Some(dir) => dir,
        None => StateDir::path()?.join("worker"),
    };
    let lease = Duration::from_secs(args.fleet.lease.into());
    let registry = args.registry.filter(|registry| !registry.is_empty());
    if let Some(registry) = &registry {
        longshore_worker::check_registry(registry).map_err(|reason| Failure::input(format!("--registry: {reason}")))?;
    }
    let disk_high = args.disk_high;
    let disk_low = args.disk_low.unwrap_or(args.disk_high.saturating_sub(10));
    if disk_low >= disk_high {
        return Err(Failure::input(format!("--disk-low ({disk_low}) must be below --disk-high ({disk_high})")));
    }
    let relay = Some(Relay { url: args.coordinator.clone(), token: args.token.clone().map(SecretValue) });
    let host_of = |url: &String| Some(reqwest::Url::parse(url).ok()?.host_str()?.trim_matches(['[', ']']).to_owned());
    let fleet = [&args.fleet.amqp, &args.coordinator].into_iter().filter_map(host_of).collect();
    let blobs = BlobSource::Http { coordinator: args.coordinator, token: args.token };
    let defaults = Config::new(args.fleet.prefix, dir, blobs);
    args.capacity.apply(Config {
        egress: EgressConfig { fleet, ..EgressConfig::default() },
        pool: args.pool,
        host_name: args.host_name,
        slots: args.slots.unwrap_or_else(default_slots),
        lease,
        heartbeat: lease / HEARTBEATS_PER_LEASE,
        parked_max: args.parked,
        parked_for: Duration::from_secs(args.parked_for),
        failed_for: Duration::from_secs(args.failed_for),
        relay,
        drain: Duration::from_secs(args.drain),
        spools_bytes_max: args.spool.map(|mib| mib * 1024 * 1024),
        orphan: Duration::from_secs(args.orphan),
        direct: args.direct,
        registry,
        disk_high,
        disk_low,
        sources_bytes_max: args.sources,
        metrics_listen: args.metrics,
        metrics_render: Some(metrics),
        outputs_bytes_max: args.outputs_bytes_max.unwrap_or(defaults.outputs_bytes_max),
        allow_privileged: args.allow_privileged,
        ..defaults
    })
}

/// Returns the details once the worker is ready. Never returns if the worker stops first.
async fn when_ready(mut ready: watch::Receiver<bool>, details: String) -> String {
    if ready.wait_for(|ready| *ready).await.is_err() {
        pending::<()>().await;
    }
    details
}
