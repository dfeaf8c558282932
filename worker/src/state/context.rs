//! [`Context`]: everything that the tasks of a worker share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use longshore_engine::call_limits::CallLimits;
use longshore_engine::{Engine, EngineError, EngineInfo, ExecMode};
use longshore_protocol::broker::Broker;
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::event::AttemptId;
use longshore_protocol::inventory::InventoryReporter;
use longshore_protocol::process::{Tasks, watch};
use longshore_protocol::topology::Topology;
use longshore_protocol::{EngineId, Fence, Incarnation, WorkerId};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::admission::Admission;
use super::attempts::Attempts;
use super::cleanup::Cleanups;
use super::containers::ContainersInUse;
use super::gathering::GatheredOutput;
use super::host_caches::HostCacheUses;
use super::host_disk::HostDisk;
use super::once_per_run::OncePerRun;
use super::pool::Pool;
use super::rate_limit::RateLimit;
use super::reporter::{self, EventQueue, Reporter};
use super::sandboxes::Sandboxes;
use super::secrets::KeyPair;
use super::snapshots::Snapshots;
use super::staging::Staging;
use crate::blobs::Blobs;
use crate::config::{Config, DEBUG_SESSIONS_MAX};
use crate::costs::Costs;
use crate::datasets::Datasets;
use crate::disk::Disk;
use crate::disk::log::RecordLog;
use crate::disk::space::SpoolSpace;
use crate::error::WorkerError;
use crate::policy::{self, Kind, Limit};

/// Everything that the tasks of a worker share.
pub(crate) struct Context<E> {
    pub(crate) config: Config,
    pub(crate) id: WorkerId,
    pub(crate) incarnation: Incarnation,
    /// P29: the key pair for which the coordinator encrypts secrets. Each start of the worker has a new pair.
    pub(crate) keys: KeyPair,
    /// The Engine's id as the fleet knows it. After an upgrade the Engine may report another one.
    pub(crate) engine_id: EngineId,
    /// What the Engine reported when the worker started.
    pub(crate) engine_info: EngineInfo,
    pub(crate) broker: Arc<dyn Broker>,
    pub(crate) engine: E,
    pub(crate) topology: Topology,
    pub(crate) disk: Arc<Disk>,
    pub(crate) attempts: Attempts,
    pub(crate) reporter: Reporter,
    pub(crate) blobs: Blobs,
    /// One permit per slot. Taken before a job is consumed, then moved into the attempt's task.
    pub(crate) slots: Arc<Semaphore>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) pool: Pool,
    /// One permit per debug session (P31).
    pub(crate) debug_sessions: Semaphore,
    pub(crate) sandboxes: Sandboxes,
    pub(crate) containers: ContainersInUse,
    pub(crate) cleanups: Cleanups,
    pub(crate) call_limits: CallLimits,
    pub(crate) output_rate: RateLimit,
    pub(crate) gathered_output: GatheredOutput,
    costs: Mutex<Costs>,
    is_direct: AtomicBool,
    /// Whether the Engine answers.
    pub(crate) reachable: watch::Sender<bool>,
    /// When the Engine last failed to answer.
    last_outage: Mutex<Option<Instant>>,
    /// P30: whether an operator has drained the worker.
    pub(crate) draining: watch::Sender<bool>,
    pub(crate) snapshots: Snapshots,
    /// P7: what the leader knows of the snapshots and images. Subscribers are woken only when it lacks the lists.
    pub(crate) inventory: watch::Sender<InventoryReporter>,
    pub(crate) staging: Staging,
    pub(crate) host_disk: Arc<HostDisk>,
    pub(crate) host_caches: HostCacheUses,
    pub(crate) datasets: Datasets,
    /// The images that were built again for `--no-cache`.
    pub(crate) rebuilt: OncePerRun,
    /// The images whose pull policy has already been applied in each run, so that it is not applied again for every
    /// step.
    pub(crate) refreshed: OncePerRun,
    /// The tasks that run attempts and debug sessions.
    pub(crate) attempt_tasks: Tasks,
    /// The tasks of sandboxes, for which a stopping worker does not wait (P34).
    pub(crate) sandbox_tasks: Tasks,
    /// The tasks that send events and output. They end last, when everything is sent.
    pub(crate) sender_tasks: Tasks,
    pub(crate) shutdown: Shutdown,
    /// Once this token is cancelled, commands are killed without a grace period.
    pub(crate) kill: CancellationToken,
    failure: Mutex<Option<WorkerError>>,
}

/// The phases of a shutdown, in order.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// No more jobs are claimed. Running steps may finish.
    pub(crate) stopping: CancellationToken,
    /// Running steps are handed back without waiting any longer.
    pub(crate) hurry: CancellationToken,
    /// The worker stops serving its sandboxes, and leaves them running for its next start.
    pub(crate) leaving: CancellationToken,
    /// No more events come: the senders send what is queued, then end.
    pub(crate) flushing: CancellationToken,
    /// Every task ends at once.
    pub(crate) stopped: CancellationToken,
}

/// The identity of a worker at one start (P10).
#[derive(Clone, Debug)]
pub(crate) struct WorkerIdentity {
    pub(crate) id: WorkerId,
    pub(crate) incarnation: Incarnation,
    pub(crate) engine_id: EngineId,
    pub(crate) engine_info: EngineInfo,
}

impl<E: Engine> Context<E> {
    /// A worker's context, and the queue of its events.
    pub(crate) fn new(
        config: Config,
        identity: WorkerIdentity,
        broker: Arc<dyn Broker>,
        engine: E,
        disk: Arc<Disk>,
        log: &RecordLog,
    ) -> Result<(Self, EventQueue), WorkerError> {
        let WorkerIdentity { id, incarnation, engine_id, engine_info } = identity;
        let (reporter, events) = reporter::queue(config.slots, &log.records());
        let space = SpoolSpace::new(disk.dir(), config.spools_bytes_max);
        let memory_bytes = config.memory_bytes.or(engine_info.memory_bytes);
        let millicpus = config.millicpus.or(engine_info.cpus.map(|cpus| u64::from(cpus) * 1000));
        let context = Self {
            admission: Arc::new(Admission::new(memory_bytes, millicpus, config.gpus.clone())),
            topology: Topology::new(config.prefix.clone(), config.lease),
            attempts: Attempts::new(Arc::clone(&disk), log.clone(), space),
            pool: Pool::new(log.clone()),
            slots: Arc::new(Semaphore::new(config.slots as usize)),
            keys: KeyPair::random(),
            debug_sessions: Semaphore::new(DEBUG_SESSIONS_MAX),
            sandboxes: Sandboxes::default(),
            containers: ContainersInUse::default(),
            cleanups: Cleanups::new(config.slots),
            call_limits: CallLimits::new(engine_info.cpus),
            output_rate: RateLimit::default(),
            gathered_output: GatheredOutput::new(),
            costs: Mutex::default(),
            reachable: watch::Sender::new(true),
            is_direct: AtomicBool::new(false),
            last_outage: Mutex::default(),
            draining: watch::Sender::new(disk.is_draining()?),
            snapshots: Snapshots::default(),
            inventory: watch::Sender::default(),
            staging: Staging::default(),
            host_disk: Arc::default(),
            host_caches: HostCacheUses::default(),
            datasets: Datasets::new(&config),
            rebuilt: OncePerRun::default(),
            refreshed: OncePerRun::default(),
            attempt_tasks: Tasks::new(),
            sandbox_tasks: Tasks::new(),
            sender_tasks: Tasks::new(),
            shutdown: Shutdown::default(),
            kill: CancellationToken::new(),
            failure: Mutex::default(),
            blobs: Blobs::new(&config)?,
            config,
            id,
            incarnation,
            engine_id,
            engine_info,
            broker,
            engine,
            disk,
            reporter,
        };
        Ok((context, events))
    }

    /// Builds the fence of one of this worker's attempts: its execution id, its attempt number and this worker's id
    /// (P12).
    pub(crate) fn fence(&self, claim: &AttemptId) -> Fence {
        Fence { execution: claim.execution, attempt: claim.attempt, owner: self.id.clone() }
    }

    /// The number of free slots. It is zero while the worker takes no jobs, for example because the Engine is
    /// unreachable, the disk is nearly full, or the worker is drained or stopping.
    pub(crate) fn slots_free(&self) -> u32 {
        let is_full = *self.host_disk.full.borrow() || self.attempts.values.are_too_many();
        let is_cut_off = !*self.reachable.borrow() || *self.blobs.store.refused.borrow();
        if is_cut_off || is_full || *self.draining.borrow() || self.shutdown.stopping.is_cancelled() {
            return 0;
        }
        self.config.slots.saturating_sub(u32::try_from(self.slots_taken()).unwrap_or(u32::MAX))
    }

    /// The number of attempts that have not finished, excluding running sandboxes.
    pub(crate) fn slots_taken(&self) -> usize {
        self.attempts.unfinished().saturating_sub(self.sandboxes.running())
    }

    /// Renews the worker's pass (its proof of identity) and its pool's rules (P33), and checks that the worker's token
    /// is still valid.
    pub(crate) async fn check_token(&self) {
        if let Some(pass) = &self.blobs.store.pass {
            pass.renew(&self.id, &self.config.pool, &self.keys.private).await;
        }
        self.blobs.store.check_token().await;
    }

    /// Checks the token with a short timeout, so that a slow or unreachable coordinator does not delay the worker's
    /// jobs.
    pub(crate) async fn check_token_briefly(&self) {
        const ANSWER_MAX: std::time::Duration = std::time::Duration::from_secs(2);
        let _ = tokio::time::timeout(ANSWER_MAX, Box::pin(self.check_token())).await;
    }

    /// What this worker can do (P28).
    pub(crate) fn capabilities(&self) -> Capabilities {
        let lacks = Capabilities::NONE.with_if(self.is_direct.load(Ordering::Relaxed), Capability::Confinement);
        Capabilities::of_worker(self.admission.capacity).without(lacks)
    }

    /// Waits until it is known whether supervisors work, on which a capability depends.
    pub(crate) async fn settle_capabilities(&self) {
        self.is_direct.store(matches!(self.engine.exec_mode().await, Ok(ExecMode::Direct { .. })), Ordering::Relaxed);
    }

    /// The current limits on how many idle containers of a kind are kept, and for how long.
    pub(crate) fn limit(&self, kind: Kind) -> Limit {
        let is_stopping = self.shutdown.stopping.is_cancelled() || kind == Kind::Unused && *self.draining.borrow();
        policy::limit(kind, &self.config, *self.host_disk.pressure.borrow(), is_stopping)
    }

    /// Whether this worker runs commands under a supervisor, which a child step needs in order to reuse its parent's
    /// container. Returns `false` if the Engine cannot tell.
    pub(crate) async fn supervised(&self) -> bool {
        match self.engine.exec_mode().await {
            Ok(way) => way == ExecMode::Supervised,
            Err(error) => {
                self.note_engine_error(&error);
                false
            }
        }
    }

    /// P27: remembers the images that were pulled since the last call, so that they can be removed again.
    pub(crate) fn note_pulls(&self) {
        for image in self.engine.take_pulled() {
            metrics::counter!(crate::metrics::IMAGE_DOWNLOADS).increment(1);
            self.host_caches.note_use(&image);
        }
    }

    /// The measured durations of the Engine's calls. Do not hold the guard across an `await`.
    pub(crate) fn costs(&self) -> MutexGuard<'_, Costs> {
        self.costs.lock()
    }

    /// Marks the Engine as unreachable if the error says so, which stops the worker from claiming jobs. Call this for
    /// every Engine error.
    pub(crate) fn note_engine_error(&self, error: &EngineError) {
        if matches!(error, EngineError::Unreachable { .. }) {
            self.note_outage();
            self.reachable.send_if_modified(|reachable| std::mem::replace(reachable, false));
        }
    }

    /// Records that the Engine has failed to answer, even if the call succeeds when it is retried.
    pub(crate) fn note_outage(&self) {
        *self.last_outage.lock() = Some(Instant::now());
    }

    /// Whether the Engine has failed to answer at any time since `moment`.
    pub(crate) fn had_outage_since(&self, moment: Instant) -> bool {
        self.last_outage.lock().is_some_and(|outage| outage >= moment) || !*self.reachable.borrow()
    }

    /// Waits until the Engine answers.
    pub(crate) async fn engine_back(&self) {
        // Waiting cannot fail, because `self` holds the channel's sender.
        let _ = self.reachable.subscribe().wait_for(|reachable| *reachable).await;
    }

    /// Stops the worker because of an error. The first error is the one that [`take_failure`](Self::take_failure)
    /// returns.
    pub(crate) fn fail(&self, error: WorkerError) {
        self.failure.lock().get_or_insert(error);
        self.shutdown.stopping.cancel();
        self.shutdown.hurry.cancel();
    }

    /// Whether an error has stopped the worker.
    pub(crate) fn has_failed(&self) -> bool {
        self.failure.lock().is_some()
    }

    /// The error that stopped the worker, if there was one.
    pub(crate) fn take_failure(&self) -> Option<WorkerError> {
        self.failure.lock().take()
    }
}
