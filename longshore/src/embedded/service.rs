//! The coordinator and the worker of `longshore up`. Unlike those of `longshore run` they serve many runs, and keep their
//! state between starts: a start continues where the last one ended or was killed, as on a fleet (P10).

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use longshore_coordinator::retention::Retention;
use longshore_coordinator::{Config as CoordinatorConfig, Coordinator, CoordinatorError, StateLocation, Tokens};
use longshore_protocol::broker::Broker as _;
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_protocol::process::watch;
use longshore_protocol::secret::SecretValue;
use longshore_worker::{BlobSource, Config as WorkerConfig, Relay, Worker, WorkerError};
use longshore_worker_docker::DockerEngine;
use tokio_util::sync::CancellationToken;

use super::retention::{KEEP_BYTES, KEEP_MS};
use super::{PREFIX, Part, default_slots, first_failure};
use crate::cli::UpArgs;
use crate::daemon::{coordinator_failure, metrics, worker_failure};
use crate::failure::Failure;
use crate::secrets;
use crate::state_dir::{UpDir, UpLock};

pub(crate) struct Service {
    url: String,
    broker: MemoryBroker,
    coordinator: Part<CoordinatorError>,
    worker: Part<WorkerError>,
    leading: watch::Receiver<bool>,
    worker_ready: watch::Receiver<bool>,
    /// Of the worker: hands running steps back at once.
    hurry: CancellationToken,
    _lock: UpLock,
}

impl Service {
    pub(crate) async fn start(dir: &UpDir, args: &UpArgs, engine: DockerEngine) -> Result<Self, Failure> {
        let mut lock = dir.lock()?;
        let broker = MemoryBroker::new();
        let coordinator = Coordinator::open(coordinator_config(dir, args)?, Arc::new(broker.another())).await;
        let coordinator = coordinator.map_err(|error| match error {
            CoordinatorError::Listen { .. } => coordinator_failure(&error).hint("name another address with --listen"),
            _ => coordinator_failure(&error),
        })?;
        let url = url_of(coordinator.local_addr().unwrap_or(args.listen));
        let worker = Worker::open(worker_config(dir, args, &url), Arc::new(broker.another()), engine).await;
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

    /// Returns its URL once steps can run. After a kill that takes 3 s (P21).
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

    /// Returns only if coordinator or worker ends before [`stop`](Self::stop).
    pub(crate) async fn failed(&mut self) -> Failure {
        first_failure(&mut self.coordinator, &mut self.worker).await
    }

    /// Stops the worker first, so that the coordinator hears how its steps have ended.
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

fn coordinator_config(dir: &UpDir, args: &UpArgs) -> Result<CoordinatorConfig, Failure> {
    let described = [longshore_coordinator::metrics::METRICS, longshore_worker::METRICS].concat();
    Ok(CoordinatorConfig {
        listen: Some(args.listen),
        tokens: Tokens::default().with_admin(args.token.as_deref().unwrap_or_default()),
        deliver_webhooks: true,
        secrets: secrets::stored(Some(&dir.secrets_key()?))?,
        metrics: Some(metrics::install(&described, longshore_worker::BUCKETS)?),
        retention: Some(Retention {
            keep_ms: Some(args.keep.keep.unwrap_or(KEEP_MS)),
            keep_bytes: Some(args.keep.keep_bytes.unwrap_or(KEEP_BYTES)),
            count_snapshots: true,
            ..Retention::default()
        }),
        ..CoordinatorConfig::new(PREFIX, StateLocation::Sqlite(dir.store()), dir.blobs())
    })
}

fn worker_config(dir: &UpDir, args: &UpArgs, url: &str) -> WorkerConfig {
    WorkerConfig {
        slots: args.slots.unwrap_or_else(default_slots),
        allow_privileged: args.allow_privileged,
        failed_for: Duration::from_secs(args.failed_for),
        relay: Some(Relay { url: url.to_owned(), token: args.token.clone().map(SecretValue) }),
        // No other host could take its steps, and the Engine has the snapshots of `longshore run` too.
        watches_disk: false,
        ..WorkerConfig::new(PREFIX, dir.worker(), BlobSource::Dir(dir.blobs()))
    }
}

/// `0.0.0.0` and `[::]` are no address to connect to.
fn url_of(mut address: SocketAddr) -> String {
    if address.ip().is_unspecified() {
        address.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    format!("http://{address}")
}
