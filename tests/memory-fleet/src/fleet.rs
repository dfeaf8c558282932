//! Starts, stops and restarts the coordinator and the workers.

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use longshore_coordinator::{Coordinator, CoordinatorError};
use longshore_memory_worker::RunningWorker;
use longshore_protocol::broker::memory::MemoryBroker;
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::{Builder, CoordinatorConfig, FakeEngine, Site, until, within};

/// A coordinator and its workers. End each test with [`check_and_stop`](Self::check_and_stop).
pub struct Fleet {
    settings: Builder,
    site: Site,
    broker: MemoryBroker,
    coordinator: Option<RunningCoordinator>,
    pub(crate) hosts: Vec<Host>,
    pub(crate) http: reqwest::Client,
    /// Keeps other tests from getting the coordinator's port while the coordinator is down.
    _port: TcpSocket,
    _dir: TempDir,
}

struct RunningCoordinator {
    shutdown: CancellationToken,
    task: JoinHandle<Result<(), CoordinatorError>>,
}

/// An Engine, and its worker unless the test has stopped it.
pub(crate) struct Host {
    pub(crate) engine: FakeEngine,
    pub(crate) worker: Option<RunningWorker>,
}

impl Fleet {
    pub(crate) async fn start(settings: Builder) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let port = reserve_port();
        let site = Site { dir: dir.path().to_owned(), address: port.local_addr().expect("the socket is bound") };
        let host = |index| {
            let engine = FakeEngine::new(format!("engine-{index}"));
            engine.rewrite_commands(crate::templates::without_bash);
            Host { engine, worker: None }
        };
        let hosts = (0..settings.workers).map(host).collect();
        // No connection is kept, because a restart of the coordinator would break it under a later request.
        let client = longshore_protocol::http::plain().no_proxy().pool_max_idle_per_host(0);
        let http = client.redirect(reqwest::redirect::Policy::none()).build().expect("an HTTP client");
        let broker = MemoryBroker::new();
        let mut fleet = Self { settings, site, broker, coordinator: None, hosts, http, _port: port, _dir: dir };
        fleet.start_coordinator().await;
        for index in 0..fleet.hosts.len() {
            fleet.start_worker(index).await;
        }
        fleet
    }

    /// The URL of a path on the coordinator.
    pub fn url(&self, path: &str) -> String {
        format!("{}{path}", self.site.url())
    }

    /// The fleet's address and files.
    pub fn site(&self) -> &Site {
        &self.site
    }

    /// The fleet's temporary directory, in which a test may keep its own files too.
    pub fn dir(&self) -> &Path {
        &self.site.dir
    }

    /// The Engine of a worker. It survives the worker's restarts.
    pub fn engine(&self, worker: usize) -> &FakeEngine {
        &self.hosts[worker].engine
    }

    /// Stops the coordinator, and starts it again with the same address and state.
    pub async fn restart_coordinator(&mut self) {
        self.stop_coordinator().await;
        self.start_coordinator().await;
    }

    /// Adds a hook that changes the coordinator's settings from its next start on.
    pub fn reconfigure(&mut self, hook: impl Fn(&mut CoordinatorConfig, &Site) + Send + Sync + 'static) {
        self.settings.coordinator_hooks.push(Box::new(hook));
    }

    /// Starts the stopped coordinator, and waits until it leads.
    pub async fn start_coordinator(&mut self) {
        assert!(self.coordinator.is_none(), "the coordinator is still running");
        let config = self.settings.coordinator_config(&self.site);
        let opened = Coordinator::open(config, Arc::new(self.broker.another())).await;
        let coordinator = opened.expect("the coordinator opens");
        let mut leading = coordinator.leading();
        let shutdown = CancellationToken::new();
        let task = tokio::spawn(coordinator.run(shutdown.clone()));
        within("the coordinator leads", leading.wait_for(|leading| *leading)).await.expect("the coordinator runs");
        self.coordinator = Some(RunningCoordinator { shutdown, task });
    }

    /// Stops the coordinator as `SIGTERM` does.
    pub async fn stop_coordinator(&mut self) {
        let RunningCoordinator { shutdown, task } = self.coordinator.take().expect("the coordinator is running");
        shutdown.cancel();
        let ended = within("the coordinator has stopped", task).await;
        ended.expect("the coordinator does not panic").expect("the coordinator ends without an error");
    }

    /// Stops a worker, and starts it again with the same state and Engine. Its sandboxes keep running.
    pub async fn restart_worker(&mut self, worker: usize) {
        self.stop_worker(worker).await;
        self.start_worker(worker).await;
    }

    /// Starts a stopped worker, and waits until the coordinator knows it.
    pub async fn start_worker(&mut self, worker: usize) {
        assert!(self.hosts[worker].worker.is_none(), "worker {worker} is still running");
        let config = self.settings.worker_config(&self.site, worker);
        let engine = self.engine(worker).another();
        let engine_id = format!("engine-{worker}");
        let starting = RunningWorker::start(config, Arc::new(self.broker.another()), engine);
        self.hosts[worker].worker = Some(within("the worker has started", starting).await);
        until("the coordinator knows the worker", async || {
            let list = self.get("/v1/workers").await.json();
            let mut workers = list["workers"].as_array().into_iter().flatten();
            workers.any(|view| view["engine"] == engine_id && view["alive"] == true)
        })
        .await;
    }

    /// Stops a worker as `SIGTERM` does.
    pub async fn stop_worker(&mut self, worker: usize) {
        let running = self.hosts[worker].worker.take().expect("the worker is running");
        within("the worker has stopped", running.stop()).await;
    }
}

/// Binds a free port without listening on it. The coordinator can still bind it, because both sockets allow reuse.
fn reserve_port() -> TcpSocket {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("a socket allows reuse");
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a free port");
    socket
}
