//! The processes of a fleet: one coordinator and some workers on RabbitMQ, each worker beside a Docker Engine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use longshore_core::view::WorkerView;
use longshore_protocol::{RunId, WorkerId};
use reqwest::Client;
use tempfile::TempDir;

use crate::builder::FleetBuilder;
use crate::engine::{belongs_to_worker, containers, docker};
use crate::postgres::Database;
use crate::process::{Process, as_ordinary_user};
use crate::proxy::Proxy;

/// What a coordinator prints when it takes runs.
const COORDINATOR_READY: &str = "longshore coordinator: ready";

/// What a worker prints when it takes jobs.
const WORKER_READY: &str = "longshore worker: ready";

/// A fleet under test.
#[derive(Debug)]
pub struct Fleet {
    /// The build of `longshore` that the coordinator and the workers run.
    pub(crate) program: PathBuf,
    pub(crate) prefix: String,
    pub(crate) amqp: String,
    pub(crate) lease_secs: u32,
    pub(crate) dir: TempDir,
    /// The coordinator's address.
    pub(crate) address: String,
    /// The database with the journal, if the coordinators were started separately from this fleet.
    pub(crate) database: Option<Database>,
    pub(crate) coordinator: Option<Process>,
    pub(crate) coordinator_args: Vec<String>,
    pub(crate) has_ordinary_workers: bool,
    /// More variables for coordinator and workers.
    pub(crate) env: Vec<(String, String)>,
    pub(crate) workers: BTreeMap<String, Worker>,
    pub(crate) http: Client,
    pub(crate) token: Option<String>,
    pub(crate) runs: Mutex<Vec<RunId>>,
}

/// A worker of the fleet. Its directory outlives its process.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) spec: WorkerSpec,
    pub(crate) state: PathBuf,
    pub(crate) metrics: String,
    /// The coordinator address that this worker uses, if it differs from the fleet's.
    pub(crate) coordinator: Option<String>,
    pub(crate) process: Option<Process>,
}

/// How to start a worker.
#[derive(Debug)]
pub(crate) struct WorkerSpec {
    /// The address of the worker's Docker Engine.
    pub(crate) engine: String,
    pub(crate) slots: u32,
    /// Extra command-line arguments for the worker.
    pub(crate) args: Vec<String>,
    /// The worker's network namespace, if not this process's own.
    pub(crate) namespace: Option<PathBuf>,
    /// The broker address that this worker uses, if it differs from the fleet's.
    pub(crate) amqp: Option<String>,
}

impl Fleet {
    /// Describes a fleet.
    #[allow(clippy::new_ret_no_self)] // reads as the sentence it is: Fleet::new().worker(..).start()
    pub fn new() -> FleetBuilder {
        FleetBuilder::default()
    }

    /// Starts all processes and waits until they are ready.
    pub async fn start(&mut self) {
        if self.database.is_none() {
            self.spawn_coordinator();
        }
        let names: Vec<_> = self.workers.keys().cloned().collect();
        for name in &names {
            self.spawn_worker(name);
        }
        if self.database.is_none() {
            self.coordinator().prints(COORDINATOR_READY).await;
        }
        for name in &names {
            self.worker(name).prints(WORKER_READY).await;
        }
        let all = |views: &[WorkerView]| views.iter().filter(|worker| worker.alive).count() == names.len();
        self.until_workers("every worker", all).await;
    }

    /// Starts the coordinator and waits until it is ready. A restarted one keeps its address and its state.
    pub async fn start_coordinator(&mut self) {
        self.spawn_coordinator();
        self.coordinator().prints(COORDINATOR_READY).await;
    }

    /// Starts the coordinator without waiting until it is ready.
    pub fn spawn_coordinator(&mut self) {
        let state = self.coordinator_state().display().to_string();
        let args = ["coordinator", "--listen", &self.address, "--state", &state].map(str::to_owned);
        let args = [&args[..], &self.coordinator_args, &self.common_args(&self.amqp)].concat();
        self.coordinator = Some(Process::start_program(&self.program, "coordinator", &args, &self.env, &[]));
    }

    /// Gives the coordinator more arguments from its next start on.
    pub fn add_coordinator_args(&mut self, args: &[&str]) {
        self.coordinator_args.extend(args.iter().map(|arg| (*arg).to_owned()));
    }

    /// The coordinator's process, which must be running.
    pub fn coordinator(&mut self) -> &mut Process {
        self.coordinator.as_mut().expect("the coordinator runs")
    }

    /// Kills the coordinator (SIGKILL).
    pub async fn kill_coordinator(&mut self) {
        self.coordinator.take().expect("the coordinator runs").kill().await;
    }

    /// Starts a worker and waits until it is ready. A restarted one keeps its state.
    pub async fn start_worker(&mut self, name: &str) {
        self.spawn_worker(name);
        self.worker(name).prints(WORKER_READY).await;
    }

    /// Starts a worker without waiting until it is ready.
    pub fn spawn_worker(&mut self, name: &str) {
        let worker = &self.workers[name];
        let WorkerSpec { engine, slots, args, namespace, amqp } = &worker.spec;
        let coordinator = format!("http://{}", worker.coordinator.as_ref().unwrap_or(&self.address));
        let state = worker.state.display().to_string();
        let slots = slots.to_string();
        let own = ["worker", "--coordinator", &coordinator, "--docker", engine, "--state", &state];
        let own = [&own[..], &["--slots", &slots, "--metrics", &worker.metrics]].concat();
        let own: Vec<String> = own.into_iter().map(str::to_owned).collect();
        let args = [own, args.clone(), self.common_args(amqp.as_ref().unwrap_or(&self.amqp))].concat();
        let entering = namespace.iter().flat_map(|path| ["nsenter".to_owned(), format!("--net={}", path.display())]);
        let user = if self.has_ordinary_workers { as_ordinary_user(engine, &worker.state) } else { Vec::new() };
        let launcher: Vec<_> = entering.chain(user).collect();
        let process = Process::start_program(&self.program, &format!("worker {name}"), &args, &self.env, &launcher);
        self.member(name).process = Some(process);
    }

    /// From its next start on, a worker reaches the coordinator's API through this proxy.
    pub fn route(&mut self, name: &str, proxy: &Proxy) {
        self.member(name).coordinator = Some(proxy.address().to_owned());
    }

    /// Sends this test's requests to one coordinator of a pair, and not through the pair's proxy.
    pub fn send_requests_to(&mut self, address: &str) {
        address.clone_into(&mut self.address);
    }

    /// Reads the journal by another address than the coordinators use.
    pub fn read_journal_from(&mut self, database: Database) {
        self.database = Some(database);
    }

    fn common_args(&self, amqp: &str) -> Vec<String> {
        let lease = self.lease_secs.to_string();
        ["--amqp", amqp, "--prefix", &self.prefix, "--lease", &lease].map(str::to_owned).to_vec()
    }

    /// A worker's process, which must be running.
    pub fn worker(&mut self, name: &str) -> &mut Process {
        self.member(name).process.as_mut().expect("the worker runs")
    }

    /// Kills a worker (SIGKILL).
    pub async fn kill_worker(&mut self, name: &str) {
        self.member(name).process.take().expect("the worker runs").kill().await;
    }

    /// Sends a worker SIGTERM and waits until it exits. Returns its output.
    pub async fn terminate_worker(&mut self, name: &str) -> Vec<String> {
        self.member(name).process.take().expect("the worker runs").terminate().await
    }

    fn member(&mut self, name: &str) -> &mut Worker {
        self.workers.get_mut(name).expect("a worker of this fleet")
    }

    /// Removes the containers of a worker that was killed for good. They would end by themselves, but only after ten
    /// minutes (P17).
    pub fn remove_containers_of(&self, name: &str, worker: &WorkerId) {
        let engine = self.engine_of(name);
        // The Engine is removing the mounter, which has ended with its worker.
        let mut all = containers(engine, &format!("longshore.{worker}."));
        // Podman keeps a container while another one has joined its network.
        all.sort_by_key(|name| belongs_to_worker(name));
        for container in all.into_iter().filter(|name| *name != format!("longshore.{worker}.mount")) {
            docker(engine, &["rm", "--force", "--volumes", &container]);
        }
    }

    /// The id that a worker has given itself.
    pub async fn worker_id(&mut self, name: &str) -> WorkerId {
        let line = self.worker(name).prints(WORKER_READY).await;
        let id = line.split("id ").nth(1).and_then(|rest| rest.split([',', ')', ' ']).next());
        id.and_then(|id| id.parse().ok()).unwrap_or_else(|| panic!("no id in {line:?}"))
    }

    /// The coordinator's address, `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The broker's address.
    pub fn amqp(&self) -> &str {
        &self.amqp
    }

    /// The prefix of the fleet's queue names.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// A directory of this test.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The coordinator's state directory.
    pub fn coordinator_state(&self) -> PathBuf {
        self.dir.path().join("coordinator")
    }

    /// A worker's state directory.
    pub fn worker_state(&self, name: &str) -> &Path {
        &self.workers[name].state
    }

    /// The address of the Engine beside a worker.
    pub fn engine_of(&self, name: &str) -> &str {
        &self.workers[name].spec.engine
    }

    /// The Engines of all workers.
    pub(crate) fn engines(&self) -> Vec<String> {
        let mut engines: Vec<_> = self.workers.values().map(|worker| worker.spec.engine.clone()).collect();
        engines.sort();
        engines.dedup();
        engines
    }

    /// The runs that were submitted to the fleet.
    pub fn runs(&self) -> Vec<RunId> {
        self.runs.lock().expect("no panic while it is held").clone()
    }
}
