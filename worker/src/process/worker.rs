//! Starts, runs and shuts down a [`Worker`], the process that runs steps on one container Engine.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use longshore_engine::BootTime;
use longshore_engine::{Engine, EngineInfo, WorkerSetup};
use longshore_protocol::broker::{Broker, BrokerError};
use longshore_protocol::debug::{DebugInput, DebugOrder, DebugOutput};
use longshore_protocol::event::{Event, Hello};
use longshore_protocol::process::{Tasks, blocking, watch};
use longshore_protocol::{Epoch, Incarnation, WorkerId, version};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::token_watch;
use super::{adopt, control, dataset_scans, disk_watch, host_cache_watch, http, probe, snapshot_watch, sweep};
use crate::config::{Config, SnapshotMode};
use crate::disk::records::Records;
use crate::disk::{Disk, Identity};
use crate::error::WorkerError;
use crate::policy::Kind;
use crate::remote::registry::check_registry;
use crate::report::{events, heartbeat};
use crate::state::context::{Context, WorkerIdentity};
use crate::state::reporter::EventQueue;
use crate::state::stop::StopReason;
use crate::step::claim;
use crate::transfer::Orders;
use crate::workspace::evict;
use crate::{debug, link, metrics};

/// How long a stopping worker keeps sending queued events and output. Anything unsent stays on disk, and is sent after
/// the worker's next start.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// The pause before retrying to declare the queues. The broker's own backoff controls reconnection. This wait only
/// keeps a failing declare from spinning.
const DECLARE_WAIT: Duration = Duration::from_secs(1);

/// A worker, which runs steps on one container Engine. See the [crate documentation](crate).
pub struct Worker<E> {
    context: Arc<Context<E>>,
    events: EventQueue,
    epoch: Epoch,
    /// P10: the records of the worker's previous process.
    records: Records,
    listener: Option<TcpListener>,
    ready: watch::Sender<bool>,
}

impl<E> fmt::Debug for Worker<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Context { id, incarnation, .. } = &*self.context;
        f.debug_struct("Worker").field("id", id).field("incarnation", incarnation).finish_non_exhaustive()
    }
}

impl<E: Engine> Worker<E> {
    /// Locks the state directory, binds the worker's id to the Engine's, and increments the worker's start count (P10).
    /// Sends nothing yet. Needs the Engine, but not the broker.
    pub async fn open(config: Config, broker: Arc<dyn Broker>, engine: E) -> Result<Self, WorkerError> {
        Self::open_knowing(config, broker, engine, None).await
    }

    /// Like [`open`](Self::open), but can reuse Engine info that the caller has just fetched. Fetching the info again
    /// would be slow, because Docker starts three programs to produce it.
    pub async fn open_knowing(
        mut config: Config,
        broker: Arc<dyn Broker>,
        engine: E,
        info: Option<EngineInfo>,
    ) -> Result<Self, WorkerError> {
        if config.slots == 0 {
            return Err(WorkerError::NoSlots);
        }
        config.registry.as_deref().map_or(Ok(()), check_registry).map_err(|reason| WorkerError::Registry { reason })?;
        let dir = config.state_dir.clone();
        let disk = Arc::new(blocking(move || Disk::open(&dir)).await?);
        let info = match info {
            Some(info) => info,
            None => engine.info().await?,
        };
        // If gVisor is the Engine's default runtime, behave as if the worker had been configured to use gVisor.
        // Otherwise containers would get no supervisor, and snapshots would silently lack the files that their steps
        // wrote.
        config.runtime = config.runtime.or_else(|| info.gvisor_by_default.clone());
        config.limits = config.limits.on_engine(&info)?;
        probe::check_identity(&disk, &engine, &info.id).await?;
        let given = config.worker_id.clone();
        let starts_before = config.starts_before;
        let reading = Arc::clone(&disk);
        let (identity, epoch, log) = blocking(move || {
            let Identity { worker: id, engine: engine_id, .. } = reading.identity(given.as_ref(), &info.id)?;
            let incarnation = reading.next_incarnation(starts_before)?;
            let epoch = reading.epoch()?;
            let log = reading.open_records()?;
            Ok::<_, WorkerError>((WorkerIdentity { id, incarnation, engine_id, engine_info: info }, epoch, log))
        })
        .await?;
        let listener = match config.metrics_listen {
            Some(address) => {
                let listener = TcpListener::bind(address).await;
                Some(listener.map_err(|source| WorkerError::Listen { address, source })?)
            }
            None => None,
        };
        let records = log.records();
        let (context, events) = Context::new(config, identity, broker, engine, disk, &log)?;
        Ok(Self { context: Arc::new(context), events, epoch, records, listener, ready: watch::Sender::new(false) })
    }

    /// The worker's id, which comes from the configuration or from the state directory.
    pub fn id(&self) -> &WorkerId {
        &self.context.id
    }

    /// How many times this worker has been started, including this start.
    pub fn incarnation(&self) -> Incarnation {
        self.context.incarnation
    }

    /// The address of the HTTP server for metrics and health checks, with the port that was chosen if the configuration
    /// has port 0.
    pub fn listens_on(&self) -> Option<SocketAddr> {
        self.listener.as_ref().and_then(|listener| listener.local_addr().ok())
    }

    /// Returns a flag that becomes true once the worker's queues exist and the broker has confirmed its `hello` event.
    /// From then on, the worker takes jobs.
    pub fn ready(&self) -> watch::Receiver<bool> {
        self.ready.subscribe()
    }

    /// Declares the worker's queues now, so that jobs for this worker wait for it while it starts.
    pub async fn declare_queues(&self) -> Result<(), WorkerError> {
        Ok(declare(&self.context).await?)
    }

    /// Returns a token that speeds up the shutdown. Once it is cancelled, a stopping worker hands running steps back at
    /// once, instead of waiting for [`Config::drain`].
    pub fn hurry(&self) -> CancellationToken {
        self.context.shutdown.hurry.clone()
    }

    /// Returns a token that kills steps. Once it is cancelled, steps no longer get a grace period. Steps that are being
    /// stopped, or are stopped later, are killed at once.
    pub fn kill(&self) -> CancellationToken {
        self.context.kill.clone()
    }

    /// Runs jobs until `shutdown`, or until an error stops the worker. Running steps then have [`Config::drain`] to
    /// finish. Steps that take longer are stopped, removed and handed back with the outcome `infra`. Events and output
    /// that can no longer be sent stay on the disk.
    pub async fn run(self, shutdown: CancellationToken) -> Result<(), WorkerError> {
        let Self { context, events, epoch, records, listener, ready } = self;
        metrics::start(context.config.slots);
        let Context { id, incarnation, engine_id, .. } = &*context;
        tracing::info!(worker = %id, %incarnation, engine = %engine_id, "starting");
        let tasks = Tasks::new();
        if let Some(listener) = listener {
            tasks.spawn(http::serve(Arc::clone(&context), listener));
        }
        let stopping = context.shutdown.stopping.clone();
        tasks.spawn(forward(shutdown, stopping.clone()));
        // The future is boxed because it is large, and so that its memory is freed when it completes.
        let start = Box::pin(start(&context, &tasks, events, records, epoch, &ready));
        if stopping.run_until_cancelled(start).await.is_some() {
            let claimer = tasks.spawn(claim::run(Arc::clone(&context)));
            stopping.cancelled().await;
            if let Err(panic) = claimer.await {
                tracing::error!(%panic, "the task that claims jobs panicked");
            }
            drain(&context).await;
        }
        Box::pin(stop(&context, &tasks)).await;
        context.take_failure().map_or(Ok(()), Err)
    }

    /// Serves one debug session for a caller in this process, without using the broker. Call this instead of
    /// [`run`](Self::run). The session ends early if `outputs` is closed.
    pub fn debug(
        self,
        order: DebugOrder,
        inputs: mpsc::Receiver<DebugInput>,
        outputs: mpsc::Sender<DebugOutput>,
    ) -> BoxFuture<'static, Result<(), WorkerError>> {
        let session = async move {
            begin_engine(&self.context).await?;
            debug::run(&self.context, debug::new_id(), order, inputs, outputs).await;
            self.context.engine.end().await;
            Ok(())
        };
        session.boxed()
    }
}

/// Cancels `stopping` when `shutdown` is cancelled.
async fn forward(shutdown: CancellationToken, stopping: CancellationToken) {
    tokio::select! {
        biased;
        () = shutdown.cancelled() => stopping.cancel(),
        () = stopping.cancelled() => {}
    }
}

/// Starts the worker. P10: adopts the previous process's attempts, removes leftover containers, and queues `hello`
/// before any other event. The broker is contacted last, so that running steps continue even if it is unreachable.
async fn start<E: Engine>(
    context: &Arc<Context<E>>,
    tasks: &Tasks,
    events: EventQueue,
    records: Records,
    epoch: Epoch,
    ready: &watch::Sender<bool>,
) {
    if let Err(error) = begin_engine(context).await {
        return context.fail(error);
    }
    context.blobs.clean().await;
    let adopted = adopt::adopt(context, &records).await;
    sweep::sweep(context).await;
    let changes = snapshot_watch::list(context).await;
    debug::sweep(context).await;
    tasks.spawn(snapshot_watch::run(Arc::clone(context), changes));
    disk_watch::measure(context).await; // P27: before the first claim
    let (evictions, allowed) = watch::channel(Vec::new());
    tasks.spawn(disk_watch::run(Arc::clone(context), allowed));
    tasks.spawn(host_cache_watch::run(Arc::clone(context)));
    context.settle_capabilities().await;
    context.attempts.request_leases(BootTime::now()); // P18: before `hello` lists the attempts
    let hello = context.reporter.send(Event::Hello(hello(context))).await;
    adopt::resume(context, adopted).await;
    // Evict surplus containers, because the new configuration may allow fewer containers to be kept for child steps
    // than before the restart.
    let evicting = Arc::clone(context);
    context.cleanups.start_now(async move { evict::evict_surplus(&evicting, Kind::Parked).await });
    tasks.spawn(evict::evict_expired(Arc::clone(context)));
    if let Err(error) = declare(context).await {
        return context.fail(error.into());
    }
    context.check_token_briefly().await; // P33: before `hello` is sent
    context.sender_tasks.spawn(events::run(Arc::clone(context), events));
    // Start handling control messages before `hello` is confirmed, because the response to `hello` may reject this
    // worker process.
    tasks.spawn(control::run(Arc::clone(context), epoch, Orders::new(context, tasks), evictions));
    for name in context.datasets.names() {
        tasks.spawn(dataset_scans::run(Arc::clone(context), name));
    }
    tasks.spawn(probe::run(Arc::clone(context)));
    tasks.spawn(link::run(Arc::clone(context)));
    if context.blobs.store.pass.is_some() {
        tasks.spawn(token_watch::run(Arc::clone(context)));
    }
    if hello.await.is_ok() {
        tasks.spawn(heartbeat::run(Arc::clone(context)));
        ready.send_replace(true);
    }
}

async fn begin_engine<E: Engine>(context: &Context<E>) -> Result<(), WorkerError> {
    let dir = context.disk.engine_dir();
    let dir = dir.map_err(|source| WorkerError::State { path: context.disk.dir().to_owned(), source })?;
    let config = &context.config;
    let duty = WorkerSetup {
        worker: context.id.clone(),
        dir,
        // Pool one network namespace for each slot, and one for each container that can be kept for a child step.
        namespaces: config.slots as usize + config.parked_max(),
        direct: config.direct,
        orphan: config.orphan,
        ca_certificates: config.ca_certificates.clone(),
        findings: config.findings.clone().filter(|_| config.runtime.is_none()),
        only_by_mounter: false,
        switches_roots: config.snapshots == SnapshotMode::Auto,
        runtime: config.runtime.clone(),
    };
    Ok(context.retrying("begin", || context.engine.begin(duty.clone())).await?)
}

async fn declare<E: Engine>(context: &Context<E>) -> Result<(), BrokerError> {
    let queues = context.topology.of_worker(&context.id, &context.config.pool);
    loop {
        match context.broker.declare(&queues).await {
            Err(BrokerError::Lost { reason }) => tracing::info!(reason, "could not declare the queues; retrying"),
            answer => return answer,
        }
        tokio::time::sleep(DECLARE_WAIT).await;
    }
}

fn hello<E: Engine>(context: &Context<E>) -> Hello {
    // The host name is only for display, so the worker starts even without it.
    let of_kernel = || std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned();
    let host = context.config.host_name.clone().unwrap_or_else(of_kernel);
    Hello {
        engine: context.engine_id.clone(),
        pool: context.config.pool.clone(),
        slots: context.config.slots,
        version: version::full(),
        host,
        transfers: true,
        key: Some(context.keys.public.clone()),
        capabilities: context.capabilities(),
        capacity: context.admission.capacity,
        pull: context.config.pull,
        datasets: context.datasets.names(),
        orphan_secs: Some(context.config.orphan.as_secs()),
        records: context.attempts.records(),
    }
}

/// Lets running steps finish for a limited time. No job is claimed any more; heartbeats and output continue.
async fn drain<E: Engine>(context: &Context<E>) {
    let steps = context.slots_taken();
    if steps == 0 || context.config.drain.is_zero() {
        return;
    }
    tracing::info!(steps, seconds = context.config.drain.as_secs(), "waiting for running steps");
    context.attempt_tasks.close();
    tokio::select! {
        biased;
        () = context.attempt_tasks.wait() => {}
        () = context.shutdown.hurry.cancelled() => tracing::info!("no longer waiting: handing running steps back"),
        () = tokio::time::sleep(context.config.drain) => tracing::info!("drain timed out: handing running steps back"),
    }
}

/// Stops the running steps, reports that, and waits for every task.
async fn stop<E: Engine>(context: &Context<E>, tasks: &Tasks) {
    if context.config.keeps_sandboxes {
        context.shutdown.leaving.cancel();
    }
    context.attempts.stop_all(&StopReason::Shutdown);
    for tasks in [&context.attempt_tasks, &context.sandbox_tasks] {
        tasks.close();
        tasks.wait().await;
    }
    // No more events or output will be produced. Tell the sender tasks to send the rest, if the broker is reachable.
    context.shutdown.flushing.cancel();
    context.sender_tasks.close();
    let flushed = timeout(FLUSH_MAX, context.sender_tasks.wait());
    let (flushed, ()) = tokio::join!(flushed, leave_engine(context));
    if flushed.is_err() {
        tracing::info!("could not send everything; the rest is on the disk for the next start");
    }
    context.shutdown.stopped.cancel();
    context.sender_tasks.wait().await;
    tasks.close();
    tasks.wait().await;
}

/// Removes all containers of this worker.
async fn leave_engine<E: Engine>(context: &Context<E>) {
    evict::evict_all(context, context.config.leaving).await;
    context.cleanups.wait().await;
    context.engine.end().await;
}
