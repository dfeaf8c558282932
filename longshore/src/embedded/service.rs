//! The coordinator and the worker of `longshore up`. Unlike those of `longshore run`, they serve many runs and keep
//! their state across restarts. As on a fleet, a new process continues where the previous one stopped or was killed
//! (P10).

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use longshore_coordinator::{Config as CoordinatorConfig, Coordinator, CoordinatorError};
use longshore_documents::accounts::Tokens;
use longshore_driver::retention::{CleanupError, SharedCleanup};
use longshore_protocol::PoolName;
use longshore_protocol::broker::Broker as _;
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_protocol::process::watch;
use longshore_protocol::secret::SecretValue;
use longshore_storage::reserve::Reserve;
use longshore_worker::{BlobSource, Config as WorkerConfig, Relay, Worker, WorkerError};
use longshore_worker_docker::DockerEngine;
use tokio_util::sync::CancellationToken;

use super::retention::{Cleanup, Scope, limits};
use super::{PREFIX, Part, default_slots, first_failure};
use crate::cli::UpArgs;
use crate::daemon::{coordinator_failure, metrics, worker_failure};
use crate::failure::Failure;
use crate::secrets;
use crate::state_dir::{StateDir, UpLock};

pub(crate) struct Service {
    url: String,
    broker: MemoryBroker,
    coordinator: Part<CoordinatorError>,
    worker: Part<WorkerError>,
    leading: watch::Receiver<bool>,
    worker_ready: watch::Receiver<bool>,
    /// Tells the worker to give up its running steps at once during shutdown, instead of waiting for them to finish.
    hurry: CancellationToken,
    _lock: UpLock,
}

impl Service {
    pub(crate) async fn start(state: &StateDir, args: &UpArgs, engine: DockerEngine) -> Result<Self, Failure> {
        let mut lock = state.up().lock().await?;
        let broker = MemoryBroker::new();
        let coordinator = Coordinator::open(coordinator_config(state, &lock, args)?, Arc::new(broker.another())).await;
        let coordinator = coordinator.map_err(|error| match error {
            CoordinatorError::Listen { .. } => coordinator_failure(&error).hint("name another address with --listen"),
            _ => coordinator_failure(&error),
        })?;
        let url = url_of(coordinator.local_addr().unwrap_or(args.listen));
        let worker = Worker::open(worker_config(state, args, &url)?, Arc::new(broker.another()), engine).await;
        let worker = worker.map_err(|error| worker_failure(&error))?;
        lock.publish(&url)?;
        Ok(Self {
            url,
            broker,
            leading: coordinator.leading(),
            worker_ready: worker.ready(),
            hurry: worker.hurry(),
            coordinator: Part::start("coordinator", |stop| tokio::spawn(coordinator.run(stop))),
            worker: Part::start("worker", |stop| tokio::spawn(worker.run(stop))),
            _lock: lock,
        })
    }

    /// Returns the coordinator's URL once steps can run. If the previous process was killed, this takes 3 s (P21).
    pub(crate) async fn ready(&mut self) -> Result<String, Failure> {
        let ready = async {
            for part in [&mut self.leading, &mut self.worker_ready] {
                if part.wait_for(|ready| *ready).await.is_err() {
                    pending::<()>().await; // it has failed
                }
            }
        };
        tokio::select! {
            () = ready => Ok(self.url.clone()),
            failure = first_failure(&mut self.coordinator, &mut self.worker) => Err(failure),
        }
    }

    /// Waits until the coordinator or the worker stops unexpectedly, before [`stop`](Self::stop) is called. Returns the
    /// reason.
    pub(crate) async fn failed(&mut self) -> Failure {
        first_failure(&mut self.coordinator, &mut self.worker).await
    }

    /// Stops the worker and then the coordinator. In this order, the coordinator still receives the results of the
    /// worker's last steps.
    pub(crate) async fn stop(self, hurry: CancellationToken) {
        self.worker.stop.cancel();
        let hurrying = async {
            hurry.cancelled().await;
            self.hurry.cancel();
            pending::<()>().await;
        };
        tokio::select! {
            () = self.worker.wait() => {}
            () = hurrying => {}
        }
        self.coordinator.stop.cancel();
        self.coordinator.wait().await;
        self.broker.close().await;
    }
}

fn coordinator_config(state: &StateDir, lock: &UpLock, args: &UpArgs) -> Result<CoordinatorConfig, Failure> {
    let described = [longshore_driver::metrics::METRICS, longshore_worker::METRICS].concat();
    let mut config = CoordinatorConfig::in_history(PREFIX, state.history(), state.history().up_store());
    config.core.workers_evict = false;
    Ok(CoordinatorConfig {
        listen: Some(args.listen),
        tokens: Tokens::default().with_admin(args.token.as_deref().unwrap_or_default()),
        deliver_webhooks: true,
        sandboxes: Some(args.sandboxes.config(PoolName::default())),
        repositories: Some(args.repositories.config(&state.history().up_dir())),
        secrets: secrets::stored(Some(&lock.secrets_key()?))?,
        metrics: Some(metrics::install(&described, longshore_worker::BUCKETS)?),
        retention: Some(limits(args.keep)),
        reserve: Some(Reserve::of(&state.history().up_dir())),
        shared_cleanup: Some(shared_cleanup(state, args)),
        ..config
    })
}

fn shared_cleanup(state: &StateDir, args: &UpArgs) -> SharedCleanup {
    let state = state.clone();
    let keep = args.keep;
    let docker = args.docker.clone();
    SharedCleanup(Arc::new(move |own, inventory, dry_run| {
        let state = state.clone();
        let docker = docker.clone();
        let collect = async move {
            let cleanup = Cleanup { state: &state, keep, docker: docker.as_deref(), scope: Scope::OfUp(own) };
            let collected = cleanup.collect(inventory, dry_run).await;
            Ok(collected.map_err(|failure| CleanupError::Machine(failure.into_text_and_hint().0))?.garbage)
        };
        collect.boxed()
    }))
}

fn worker_config(state: &StateDir, args: &UpArgs, url: &str) -> Result<WorkerConfig, Failure> {
    args.capacity.clone().apply(WorkerConfig {
        slots: args.slots.unwrap_or_else(default_slots),
        allow_privileged: args.allow_privileged,
        failed_for: Duration::from_secs(args.failed_for),
        relay: Some(Relay { url: url.to_owned(), token: args.token.clone().map(SecretValue) }),
        // Turn off the worker's handling of a full disk. It cannot leave steps to another host, and evicting snapshots
        // could delete those that `longshore run` keeps on the same Docker Engine.
        watches_disk: false,
        // A user who stops `longshore up` expects no containers to remain.
        keeps_sandboxes: false,
        caches_of: Some(state.user()),
        ..WorkerConfig::new(PREFIX, state.up().worker(), BlobSource::Dir(state.history().blobs()))
    })
}

/// Returns the URL for clients. `0.0.0.0` and `[::]` become the loopback address, because clients cannot connect to
/// them.
fn url_of(mut address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    format!("http://{address}")
}
