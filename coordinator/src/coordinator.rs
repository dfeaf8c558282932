//! Starts and stops the parts of a coordinator process: the HTTP API and the driver.
//!
//! A coordinator is the leader or a standby. Both serve the API. Only the leader (P21) also runs the
//! [driver](longshore_driver), until it loses the leadership or the process ends.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use longshore_ci::upstream::Upstream;
use longshore_driver::feed::Feed;
use longshore_driver::full_disk::FullDisk;
use longshore_driver::request::{REQUESTS_MAX, Request};
use longshore_driver::retention::{Collector, OwnRuns};
use longshore_driver::{LeaderLease, Shared, TermError};
use longshore_http::Router;
use longshore_http::forwarder::Forwarder;
use longshore_http::full_disk::guard_full_disk;
use longshore_http::server::{serve, stop_server};
use longshore_http::tls::Certificate;
use longshore_protocol::Epoch;
use longshore_protocol::broker::Broker;
use longshore_protocol::process::{self, watch};
use longshore_protocol::topology::Topology;
use longshore_repositories::Repositories;
use longshore_sandboxes::Sandboxes;
use longshore_service::Service;
use longshore_service::service::Live;
use longshore_storage::blobs::Blobs;
use longshore_storage::logs::chunks::ChunkFiles;
use longshore_storage::store::epoch::RENEW;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::error::CoordinatorError;

/// How often a standby tries to become the leader. This gives six attempts in the time that a silent leader takes to
/// lose its leadership.
const STANDBY_INTERVAL: Duration = Duration::from_millis(500);

/// How often the metrics recorder's buffered histogram samples are drained. If nobody scraped the metrics, the buffers
/// would otherwise grow forever.
const METRICS_UPKEEP: Duration = Duration::from_secs(5);

/// A coordinator whose store is open, and whose API can already be called. It becomes the leader or a standby when
/// [`run`](Self::run) is called.
pub struct Coordinator {
    driver: Shared,
    service: Arc<Service>,
    repositories: Arc<Repositories>,
    forwarder: Option<Forwarder>,
    /// The HTTP router. It is built only once, because it holds the state of the open debug sessions.
    router: OnceLock<Router>,
    metrics: Option<PrometheusHandle>,
    collector: Option<Arc<Collector>>,
    disk: Arc<FullDisk>,
    sandboxes: Option<Arc<Sandboxes>>,
    upstream: Option<Arc<dyn Upstream>>,
    commands: mpsc::Receiver<Request>,
    leading: watch::Sender<bool>,
    listener: Option<TcpListener>,
    tls: Option<Arc<Certificate>>,
    /// The name under which this process registers as the leader in the store, where other coordinators read it.
    holder: String,
    closing: CancellationToken,
}

impl Coordinator {
    /// Binds the port and opens the store. The message broker does not have to be reachable yet.
    ///
    /// This function and [`run`](Self::run) return boxed futures, so that their code is compiled once in this crate
    /// instead of in every binary that calls them.
    pub fn open(config: Config, broker: Arc<dyn Broker>) -> BoxFuture<'static, Result<Self, CoordinatorError>> {
        Self::bind_and_open(config, broker).boxed()
    }

    async fn bind_and_open(mut config: Config, broker: Arc<dyn Broker>) -> Result<Self, CoordinatorError> {
        let listener = bind(&config).await?;
        let disk = FullDisk::before_start(config.reserve.take()).await;
        let blobs = Blobs::open(&config.blob_dir, config.bucket.clone(), config.blob_bytes_max).await?;
        let (id, store) = config.state.open(&config.blob_dir, config.bucket.as_ref()).await?;
        if let (Some(id), Some(retention), None) = (id, &mut config.retention, &config.history)
            && !blobs.claim(&id).await?
        {
            tracing::warn!(
                "the blobs belong to another database, so none is deleted; give each database its own, or delete the \
                 file `owner` among them if the other one is gone"
            );
            retention.uploads_ms = u64::MAX;
        }
        let chunks = ChunkFiles::in_blobs(&config.blob_dir).with_bucket(config.bucket.clone());
        let feed = Arc::new(Feed::default());
        let (command_sender, commands) = mpsc::channel(REQUESTS_MAX);
        let (workers, workers_seen) = watch::channel(Vec::new());
        let (leading, leading_seen) = watch::channel(false);
        let closing = CancellationToken::new();
        let connection = broker.clone();
        let lease = config.lease();
        let topology = Topology::new(config.prefix, lease);
        let Config { core, tick, history, deliver_webhooks, strict_workers, tls, upstream, .. } = config;
        let secrets = Arc::new(config.secrets);
        let public_url = config.repositories.as_ref().and_then(|settings| settings.public_url.clone());
        let url = public_url.unwrap_or_else(|| own_url(listener.as_ref(), config.advertise.as_deref(), tls.is_some()));
        let driver = Shared {
            url: url.clone(),
            broker,
            topology,
            store,
            blobs: blobs.clone(),
            chunks,
            history,
            secrets,
            feed,
            leader_lease: LeaderLease::default(),
            core,
            tick,
            lease,
            deliver_webhooks,
            strict_workers,
            paused: disk.paused(),
            workers,
        };
        let collector = config.retention.map(|retention| {
            let own = OwnRuns::new(driver.clone(), command_sender.clone(), leading_seen.clone());
            Arc::new(Collector::new(retention, own, config.shared_cleanup))
        });
        let live = Live {
            commands: command_sender,
            feed: Arc::clone(&driver.feed),
            workers: workers_seen,
            leading: leading_seen,
            leader_lease: driver.leader_lease.clone(),
            broker_connected: Arc::new(move || connection.connected()),
            advertised_url: config.advertise.clone(),
            collector: collector.clone(),
            closing: closing.clone(),
        };
        let service = Service::new(driver.store.clone(), blobs, driver.chunks.clone())
            .with_live(live)
            .with_history(driver.history.clone())
            .with_accounts(config.tokens, config.limits, strict_workers)
            .with_secrets(Arc::clone(&driver.secrets))
            .with_url(url);
        let service = Arc::new(service);
        let repositories = Arc::new(Repositories::new(Arc::clone(&service), config.repositories));
        let forwarder = config.advertise.is_some().then(|| Forwarder::new(Arc::clone(&service), tls.clone()));
        let holder = config.advertise.unwrap_or_else(|| format!("process {}", std::process::id()));
        let sandboxes = config.sandboxes.map(|settings| Arc::new(Sandboxes::new(settings, Arc::clone(&service))));
        Ok(Self {
            driver,
            service,
            repositories,
            forwarder,
            router: OnceLock::new(),
            metrics: config.metrics,
            collector,
            disk,
            sandboxes,
            upstream,
            commands,
            leading,
            listener,
            tls,
            holder,
            closing,
        })
    }

    /// The HTTP API and the web UI, which can also be called in process. Requests that change something wait until this
    /// coordinator [runs](Self::run) and leads.
    pub fn router(&self) -> Router {
        self.router.get_or_init(|| self.build_router()).clone()
    }

    fn build_router(&self) -> Router {
        let api = longshore_api::router(
            Arc::clone(&self.service),
            Arc::clone(&self.repositories),
            self.forwarder.clone(),
            self.metrics.clone(),
        );
        let web = longshore_web::router(
            Arc::clone(&self.service),
            Arc::clone(&self.repositories),
            self.forwarder.clone(),
            &longshore_api::openapi::DOCUMENT,
        );
        let own = guard_full_disk(api.merge(web), Arc::clone(&self.disk));
        match &self.sandboxes {
            Some(sandboxes) => longshore_e2b::before(own, Arc::clone(sandboxes), self.forwarder.clone()),
            None => own,
        }
    }

    /// The address that the coordinator listens on, if it has a port.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        self.listener.as_ref().and_then(|listener| listener.local_addr().ok())
    }

    /// Watches whether this coordinator is the leader.
    pub fn leading(&self) -> watch::Receiver<bool> {
        self.leading.subscribe()
    }

    /// Serves the API as the leader or a standby until `shutdown` is cancelled. Gives up the leadership before it
    /// returns.
    pub fn run(self, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), CoordinatorError>> {
        self.serve_and_lead(shutdown).boxed()
    }

    async fn serve_and_lead(mut self, shutdown: CancellationToken) -> Result<(), CoordinatorError> {
        // If this future is dropped before its end, the server and its streams must end too.
        let _guard = self.closing.clone().drop_guard();
        let router = self.router();
        let server = self
            .listener
            .take()
            .map(|listener| process::spawn(serve(listener, self.tls.take(), router, self.closing.clone())));
        let upkeep = process::spawn(drain_metrics(self.metrics.clone(), self.closing.clone()));
        let cleanup = self.collector.take().map(|collector| {
            let watching = Arc::clone(&self.disk).watch(Arc::clone(&collector), self.leading()).boxed();
            let both = async move {
                futures_util::future::join(collector.run(), watching).await;
            };
            process::spawn(self.closing.clone().run_until_cancelled_owned(both))
        });
        let runners = self.sandboxes.clone().map(|it| longshore_runners::run(Arc::clone(&self.repositories), it));
        let runners = runners.map(|it| process::spawn(self.closing.clone().run_until_cancelled_owned(it)));
        let sandboxes =
            self.sandboxes.take().map(|it| process::spawn(self.closing.clone().run_until_cancelled_owned(it.run())));
        let triggers = longshore_ci::run(Arc::clone(&self.repositories), self.upstream.take());
        let triggers = process::spawn(self.closing.clone().run_until_cancelled_owned(triggers));
        let ended = self.lead_or_stand_by(&shutdown).await;
        self.closing.cancel();
        if let Some(server) = server {
            stop_server(server).await;
        }
        log_failure(upkeep.await);
        for task in cleanup.into_iter().chain(sandboxes).chain(runners).chain([triggers]) {
            log_failure(task.await);
        }
        self.driver.store.close().await;
        ended
    }

    async fn lead_or_stand_by(&mut self, shutdown: &CancellationToken) -> Result<(), CoordinatorError> {
        let mut failing = false;
        while !shutdown.is_cancelled() {
            let taken = self.driver.store.take_epoch(&self.holder).await;
            // Log only the first of consecutive failures as an error. If the cause is a full disk, repeated log
            // messages would make it worse.
            let failed_before = std::mem::replace(&mut failing, taken.is_err());
            if failing {
                self.disk.after_store_failed().await;
            }
            match taken {
                Ok(Some(epoch)) => self.lead(epoch, shutdown).await?,
                Ok(None) => tracing::debug!("standby: another coordinator leads"),
                Err(error) if failed_before => tracing::debug!(%error, "still cannot become the leader"),
                Err(error) => tracing::error!(%error, "cannot become the leader; retrying"),
            }
            shutdown.run_until_cancelled(tokio::time::sleep(STANDBY_INTERVAL)).await;
        }
        Ok(())
    }

    /// Acts as the leader for one term. Losing the leadership is not an error: the function returns `Ok`, and this
    /// coordinator becomes a standby again.
    async fn lead(&mut self, epoch: Epoch, shutdown: &CancellationToken) -> Result<(), CoordinatorError> {
        tracing::info!(%epoch, "leading");
        self.driver.leader_lease.begin(epoch);
        self.leading.send_replace(true);
        self.disk.set_leader_gauge(true);
        let led = longshore_driver::lead(self.driver.clone(), epoch, &mut self.commands, shutdown).await;
        self.leading.send_replace(false);
        self.driver.feed.hide_all();
        // Discard the waiting requests. Their senders got an error when `leading` became false, so a later term must
        // not execute them.
        while self.commands.try_recv().is_ok() {}
        self.disk.set_leader_gauge(false);
        match led {
            Ok(()) => {
                if let Err(error) = self.driver.store.release_epoch(epoch).await {
                    tracing::warn!(%error, "cannot release the leader's lease (epoch); it will expire by itself");
                }
                Ok(())
            }
            Err(TermError::Store(error)) => {
                // After a store error, the state in memory may contain unsaved changes. Stop leading, so that the next
                // leader reloads the state from the store.
                tracing::error!(%error, %epoch, "no longer leading");
                self.disk.after_store_failed().await;
                shutdown.run_until_cancelled(tokio::time::sleep(RENEW)).await;
                Ok(())
            }
            Err(error @ TermError::Replay(_)) => Err(CoordinatorError::Journal(error.to_string())),
        }
    }
}

fn log_failure<T>(joined: Result<T, tokio::task::JoinError>) {
    if let Err(error) = joined {
        tracing::warn!(%error, "a background task of the coordinator failed");
    }
}

/// Binds the configured port, if there is one. If no token is configured, only a loopback address is allowed.
async fn bind(config: &Config) -> Result<Option<TcpListener>, CoordinatorError> {
    let Some(address) = config.listen else { return Ok(None) };
    if !address.ip().is_loopback() && config.tokens.is_empty() {
        return Err(CoordinatorError::OpenToAnybody { address });
    }
    let listener = TcpListener::bind(address).await;
    listener.map(Some).map_err(|error| CoordinatorError::Listen { address, error })
}

/// The base URL for links to the web UI, if no public address is configured.
fn own_url(listener: Option<&TcpListener>, advertised: Option<&str>, has_tls: bool) -> String {
    let scheme = if has_tls { "https" } else { "http" };
    match (listener.and_then(|listener| listener.local_addr().ok()), advertised) {
        (Some(address), _) if !address.ip().is_unspecified() => format!("{scheme}://{address}"),
        (_, Some(url)) => url.trim_end_matches('/').to_owned(),
        (address, None) => format!("{scheme}://localhost:{}", address.map_or(0, |address| address.port())),
    }
}

async fn drain_metrics(metrics: Option<PrometheusHandle>, closing: CancellationToken) {
    let Some(metrics) = metrics else { return };
    let mut interval = tokio::time::interval(METRICS_UPKEEP);
    while closing.run_until_cancelled(interval.tick()).await.is_some() {
        metrics.run_upkeep();
    }
}
