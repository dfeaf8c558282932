//! Runs a coordinator and a worker inside this process, connected by an in-memory broker. This is why `longshore run`
//! and `longshore up` need nothing but Docker.

pub(crate) mod cleanup;
mod debug;
mod engine;
mod host_caches;
pub(crate) mod retention;
mod service;
mod session;

use std::num::NonZero;
use std::sync::Arc;
use std::time::Duration;

use longshore_client::{Client, Transport};
use longshore_coordinator::{Config as CoordinatorConfig, Coordinator, CoordinatorError};
use longshore_documents::secrets::SecretSource;
use longshore_pipeline::{Pipeline, select_names};
use longshore_protocol::RunId;
use longshore_protocol::broker::Broker;
use longshore_protocol::broker::memory::MemoryBroker;
use longshore_protocol::capabilities::Capability;
use longshore_worker::{BlobSource, Config as WorkerConfig, Worker, WorkerError};
use longshore_worker_docker::DockerEngine;
use tokio::task::{JoinError, JoinHandle};
use tokio_util::sync::CancellationToken;

pub(crate) use self::debug::debug;
pub(crate) use self::engine::{FoundEngine, find_engine};
pub(crate) use self::service::Service;
pub(crate) use self::session::{Session, still_running};
use crate::cli::{CapacityArgs, GrantArgs};
use crate::failure::Failure;
use crate::secrets;
use crate::state_dir::{LockNote, RunLock, StateDir, unusable};

/// The prefix of the queue names. A fixed prefix is enough, because nobody else uses the in-memory broker.
const PREFIX: &str = "longshore";

/// A coordinator and a single worker inside this process, which execute one run.
pub(crate) struct Embedded {
    client: Client,
    engine: DockerEngine,
    state: StateDir,
    run: RunId,
    lock: RunLock,
    note: LockNote,
    broker: MemoryBroker,
    coordinator: Part<CoordinatorError>,
    worker: Part<WorkerError>,
    /// Tells the worker to skip the grace period of cancelled steps.
    kill: CancellationToken,
    cleanup: JoinHandle<Vec<RunId>>,
    /// Names and patterns of the steps that the user has approved.
    approved: Vec<String>,
}

/// A handle to the background task that runs either the coordinator or the worker.
struct Part<E> {
    name: &'static str,
    task: JoinHandle<Result<(), E>>,
    stop: CancellationToken,
}

/// The user's settings for executing a run in this process.
pub(crate) struct Settings {
    slots: u32,
    capacity: CapacityArgs,
    secrets: SecretSource,
    allow_privileged: bool,
    approved: Vec<String>,
}

impl Settings {
    /// Checks the flags against the pipeline, and reads the secrets that the pipeline names.
    pub(crate) fn new(slots: Option<u32>, grants: &GrantArgs, pipeline: &Pipeline) -> Result<Self, Failure> {
        let secrets = secrets::given(pipeline, grants.secrets_file.as_deref())?;
        let capacity = grants.capacity.clone();
        check_gpus(pipeline, capacity.gpus())?;
        check_datasets(pipeline, &capacity)?;
        let asking = || pipeline.steps.iter().filter(|step| step.approval.is_some()).map(|step| step.name.as_str());
        // Compare only the part of the name before `[`, because the instances of a matrix that is computed at run time
        // do not exist yet.
        let is_known = |typed: &str| select_names(typed.split('[').next().unwrap_or(typed), asking()).contains(&true);
        if let Some(typed) = grants.approve.iter().find(|typed| !is_known(typed)) {
            return Err(Failure::input(format!("--approve: no step `{typed}` has `approval`")));
        }
        Ok(Self {
            slots: slots.unwrap_or_else(default_slots),
            capacity,
            secrets,
            allow_privileged: grants.allow_privileged,
            approved: grants.approve.clone(),
        })
    }
}

/// Refuses a step that needs more GPUs than this machine offers, because no other worker could run it.
fn check_gpus(pipeline: &Pipeline, given: usize) -> Result<(), Failure> {
    let too_large = pipeline.steps.iter().find(|step| step.spec.features.shape.gpus as usize > given);
    let wanted = match too_large {
        Some(step) => format!("step `{}` has `gpus: {}`", step.name, step.spec.features.shape.gpus),
        None if given == 0 && pipeline.needs().has(Capability::Gpus) => "the rows of a step have `gpus`".to_owned(),
        None => return Ok(()),
    };
    Err(Failure::input(format!("{wanted}, and this machine was given {given}"))
        .hint("name its devices, as in `--gpus 0,1` (for `batch`: `--host-gpus`), or in LONGSHORE_GPUS"))
}

/// Refuses a step with a data set that this machine does not offer.
fn check_datasets(pipeline: &Pipeline, capacity: &CapacityArgs) -> Result<(), Failure> {
    for step in &pipeline.steps {
        if let Some(name) = step.spec.features.shape.datasets.iter().map(|it| &it.name).find(|it| !capacity.offers(it))
        {
            return Err(Failure::input(format!(
                "step `{}` reads the data set {name}, which this machine was not given",
                step.name
            ))
            .hint(format!("name its directory, as in `--dataset {name}=DIR` (for `batch`: `--host-dataset`)")));
        }
    }
    Ok(())
}

/// How many steps run at the same time by default: one per core.
pub(crate) fn default_slots() -> u32 {
    std::thread::available_parallelism().map_or(1, |cores: NonZero<usize>| u32::try_from(cores.get()).unwrap_or(1))
}

impl Embedded {
    /// Starts the coordinator and the worker. Meanwhile, cleans up after runs whose process has died.
    pub(crate) async fn start(
        state: StateDir,
        run: RunId,
        session: Session,
        found: FoundEngine,
        settings: Settings,
    ) -> Result<Self, Failure> {
        let FoundEngine { engine, info } = found;
        let Session { lock, note, starts_before } = session;
        let Settings { slots, capacity, secrets, allow_privileged, approved } = settings;
        let dead = state.dead_runs(&info.id).map_err(|error| unusable(state.root(), &error))?;
        let config =
            capacity.apply(WorkerConfig { allow_privileged, ..worker_config(&state, run, slots, starts_before) })?;
        let broker = MemoryBroker::new();
        // The coordinator and the worker each have their own broker connection, as on a fleet: closing one does not
        // close the other.
        let (coordinator, worker) = tokio::join!(
            Coordinator::open(coordinator_config(&state, run, secrets), Arc::new(broker.another())),
            Worker::open_knowing(config, Arc::new(broker.another()), engine.clone(), Some(info.clone())),
        );
        let coordinator = coordinator.map_err(|error| Failure::infra(format!("the run cannot be stored: {error}")))?;
        let cannot_start = |error| Failure::infra(format!("the worker cannot start: {error}"));
        let worker = worker.map_err(cannot_start)?;
        // The coordinator of a resumed run knows the worker already, and a job that finds no queue costs an attempt.
        worker.declare_queues().await.map_err(cannot_start)?;
        engine::open_store(&engine, &state, run);
        Ok(Self {
            client: Client::new(Transport::in_process(coordinator.router())),
            kill: worker.kill(),
            cleanup: tokio::spawn(cleanup::clean_up(state.clone(), engine.clone(), info.id, dead)),
            coordinator: Part::start("coordinator", |stop| tokio::spawn(coordinator.run(stop))),
            worker: Part::start("worker", |stop| tokio::spawn(worker.run(stop))),
            engine,
            state,
            run,
            lock,
            note,
            broker,
            approved,
        })
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn approved(&self) -> &[String] {
        &self.approved
    }

    /// Waits until the coordinator or the worker stops unexpectedly, before [`close`](Self::close) is called. Returns
    /// the reason.
    pub(crate) async fn failed(&mut self) -> Failure {
        first_failure(&mut self.coordinator, &mut self.worker).await
    }

    /// Tells the worker to kill cancelled steps without a grace period, including steps that are cancelled later. The
    /// worker must do the killing, because it would report a step as failed if anything else killed the command.
    pub(crate) fn kill_cancelled_steps(&self) {
        self.kill.cancel();
    }

    /// Stops the coordinator and the worker. The worker stops its containers before it exits, and any leftovers are
    /// removed afterwards.
    pub(crate) async fn close(self) {
        self.coordinator.stop.cancel();
        self.worker.stop.cancel();
        tokio::join!(self.coordinator.wait(), self.worker.wait());
        if let Err(error) = self.cleanup.await {
            tracing::warn!(%error, "the cleanup after older runs failed");
        }
        self.broker.close().await;
        cleanup::leave(&self.state, &self.engine, self.run, &self.note, self.lock).await;
    }
}

fn coordinator_config(state: &StateDir, run: RunId, secrets: SecretSource) -> CoordinatorConfig {
    let history = state.history();
    let mut config = CoordinatorConfig::in_history(PREFIX, history, history.run_store(run));
    config.secrets = secrets;
    config.core.may_grow = false;
    config.core.workers_evict = false;
    config
}

fn worker_config(state: &StateDir, run: RunId, slots: u32, starts_before: u64) -> WorkerConfig {
    WorkerConfig {
        slots,
        starts_before,
        worker_id: Some(state.owner(run)),
        pull_times_dir: state.pull_times(),
        // Let the worker reuse cached information about the Docker Engine only for a new run. For a resumed or retried
        // run, the worker must inspect the Engine, because there may be existing containers to take over.
        findings: (starts_before == 0).then(|| state.findings()),
        // Spend no time at shutdown on saving the files of idle containers, because nobody needs them after the run.
        leaving: Duration::ZERO,
        // Do not wait for running steps at shutdown, because a user who stops a run expects it to stop at once.
        drain: Duration::ZERO,
        // Turn off the worker's handling of a full disk. It cannot leave steps to another host, and it cannot evict
        // snapshots, because it does not know which ones other runs need. Snapshots are deleted with their runs
        // instead.
        watches_disk: false,
        caches_of: Some(state.user()),
        ..WorkerConfig::new(PREFIX, state.worker_dir(run), BlobSource::Dir(state.history().blobs()))
    }
}

impl<E: std::fmt::Display> Part<E> {
    fn start(name: &'static str, spawn: impl FnOnce(CancellationToken) -> JoinHandle<Result<(), E>>) -> Self {
        let stop = CancellationToken::new();
        Self { name, task: spawn(stop.clone()), stop }
    }

    async fn wait(self) {
        // If the task has already ended, `first_failure` has awaited it and reported its error. A task must not be
        // awaited twice.
        if self.task.is_finished() {
            return;
        }
        let name = self.name;
        match self.task.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the {name} failed while it stopped"),
            Err(error) => tracing::warn!(%error, "the {name} failed while it stopped"),
        }
    }
}

async fn first_failure(coordinator: &mut Part<CoordinatorError>, worker: &mut Part<WorkerError>) -> Failure {
    tokio::select! {
        end = &mut coordinator.task => ended_early("coordinator", end),
        end = &mut worker.task => ended_early("worker", end),
    }
}

fn ended_early<E: std::fmt::Display>(name: &str, end: Result<Result<(), E>, JoinError>) -> Failure {
    match end {
        Ok(Ok(())) => Failure::infra(format!("the {name} ended early")),
        Ok(Err(error)) => Failure::infra(format!("the {name} failed: {error}")),
        Err(error) => Failure::infra(format!("the {name} failed: {error}")),
    }
}
