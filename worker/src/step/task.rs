//! The types that all phases of a step share: the [`Task`] of one attempt, the state that was [`Found`] after a
//! restart, and the attempt's [`End`].

use std::time::Duration;

use longshore_engine::clock::since_ms;
use longshore_engine::{EngineError, Entrypoint, Running, Secret};
use longshore_protocol::event::{Phases, Usage};
use longshore_protocol::features::{ImageContents, Outputs, RowFault};
use longshore_protocol::job::{Handover, Job};
use longshore_protocol::observed::Observed;
use longshore_protocol::outcome::{InfraCause, InfraReason};
use longshore_protocol::{Fence, ImageHash, InfraStage, Outcome, SnapshotId, StepName};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use crate::disk::records::{CommandResult, ParkedContainer};
use crate::disk::spool::Position;
use crate::metrics::PHASE_SECONDS;
use crate::output::writer::SpoolWriter;
use crate::reports::Inherited;
use crate::state::admission::Room;
use crate::state::handle::AttemptHandle;
use crate::state::stop::{Stop, StopReason};
use crate::state::unsettled::ValuesRoom;
use crate::workspace::Workspace;

/// An attempt that is running.
pub(crate) struct Task {
    pub(crate) job: Job,
    pub(crate) attempt: AttemptHandle,
    pub(crate) fence: Fence,
    pub(crate) workspace: Workspace,
    /// The attempt's share of the host, held from before it has a container until all its processes have ended.
    pub(crate) room: Option<Room>,
    /// The content hash of the image that the attempt's files are based on. `None` if the image has not been determined
    /// yet, or if no worker remembers it.
    pub(crate) image: Option<ImageHash>,
    /// The service images and the base images of builds that the worker has found for this step since the worker
    /// started.
    pub(crate) other_images: ImageContents,
    /// If the attempt started from a snapshot with its sources already unpacked, that snapshot's name. The run must
    /// keep the snapshot (P36).
    pub(crate) staged: Option<Box<SnapshotId>>,
    /// The worker slot that a sandbox occupies while it starts. The slot is released once the sandbox is running (P34).
    pub(crate) slot_to_start: Option<OwnedSemaphorePermit>,
    /// The attempt is a sandbox that keeps running while this worker stops. The worker does nothing more with it.
    pub(crate) is_left: bool,
    /// Whether the attempt's command was started.
    pub(crate) started: bool,
    /// The step's secrets, once they have arrived (P29).
    pub(crate) secrets: Vec<Secret>,
    /// The test reports that earlier steps have left in the attempt's container or caches.
    pub(crate) inherited_reports: Inherited,
    /// Whether the supervisor reported that the command wrote a summary.
    pub(crate) wrote_summary: bool,
    /// The entrypoint that receives the command. It is empty unless the step asks for its image's entrypoint.
    pub(crate) entrypoint: Entrypoint,
    /// The name of the service that did not become ready. That service's last log lines have already been copied into
    /// the step's log.
    pub(crate) failed_service: Option<String>,
    /// The outputs that have been collected. The files are in the blob store.
    pub(crate) outputs: Option<Box<Outputs>>,
    /// Why the command reaches its allowed hosts only through the HTTP proxy, if that is so.
    pub(super) why_unrouted: Option<String>,
    /// The limits that the command has hit, and the hosts that it has requested through the proxy since the worker
    /// started.
    pub(crate) observed: Observed,
    /// Reserves room for the attempt's output values in the worker's messages, until its result is recorded (P9).
    pub(crate) values_room: Option<ValuesRoom>,
    pub(crate) spool: SpoolWriter,
    pub(crate) phases: Phases,
    pub(crate) delivered: Instant,
}

/// The state that an attempt had reached before the worker restarted. It is empty for a new attempt.
#[derive(Debug, Default)]
pub(crate) struct Found {
    /// The end of the attempt's spool, if a spool may exist.
    pub(crate) spool: Option<Position>,
    /// The host was restarted, so the spool may have lost its end.
    pub(crate) end_unknown: bool,
    /// The parent's container, if the attempt took it.
    pub(crate) taken: Option<Box<ParkedContainer>>,
    /// The image that the attempt's files come from, if the record has it.
    pub(crate) image: Option<ImageHash>,
    /// The memory, CPUs and devices that are still reserved for the attempt. `None` if the attempt starts from the
    /// beginning.
    pub(crate) room: Option<Room>,
    /// The test reports that the container had before the attempt began.
    pub(crate) inherited_reports: Inherited,
    pub(crate) state: FoundState,
}

/// P10: how far an attempt had come when the worker was restarted.
#[derive(Debug, Default)]
pub(crate) enum FoundState {
    /// The attempt starts from the beginning.
    #[default]
    Nothing,
    /// The attempt had taken its parent's container. No command was started there.
    TakenContainer,
    /// The attempt's command was started.
    Command {
        /// The time since the command started.
        ran: Duration,
        running: Running,
    },
    /// The attempt's command had ended, and its container was about to be committed.
    Result(CommandResult),
    /// The attempt's container did not survive the restart, or cannot be used.
    Lost(InfraReason),
}

/// How an attempt ended, and what to do with its files.
#[derive(Debug)]
pub(crate) struct End {
    pub(crate) outcome: Outcome,
    /// The step passed without running, because a snapshot for its cache key existed.
    pub(crate) cached: bool,
    pub(crate) snapshot: Option<SnapshotId>,
    /// The size of the snapshot's own layer.
    pub(crate) snapshot_bytes: Option<u64>,
    /// The command's resource usage. It is boxed, because many functions return an `End` as their error.
    pub(crate) usage: Option<Box<Usage>>,
    /// Whether any of the attempt's processes may still be running.
    pub(crate) may_still_run: bool,
    /// The image whose pull a registry refused with status 429.
    pub(crate) rate_limited_image: Option<Box<str>>,
    /// The step among whose outputs an input was missing.
    pub(crate) lacks_input_from: Option<Box<StepName>>,
    /// What is known about the cause of an `infra` or `error` outcome.
    pub(crate) evidence: Evidence,
    /// What the evidence means for a data set row ([`blame`](super::blame)).
    pub(crate) row_fault: Option<RowFault>,
}

/// What the code that has met a problem knows about its cause (P37).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// Nothing is known. A row whose code has run is then suspected.
    None,
    /// The cause lies outside the step's container, for example in the host, the worker, the blob store or a service.
    Outside,
    /// The step's command has caused the problem.
    AgainstCommand,
}

impl End {
    /// An `End` with this outcome, no running processes and no snapshot.
    pub(crate) fn of(outcome: Outcome) -> Self {
        Self {
            outcome,
            cached: false,
            snapshot: None,
            snapshot_bytes: None,
            usage: None,
            may_still_run: false,
            rate_limited_image: None,
            lacks_input_from: None,
            evidence: Evidence::None,
            row_fault: None,
        }
    }

    /// Marks a problem whose cause is known to lie outside the step's container.
    pub(crate) fn outside(self) -> Self {
        Self { evidence: Evidence::Outside, ..self }
    }

    /// The `End` for a failed call to the Engine.
    pub(crate) fn of_engine(stage: InfraStage, error: &EngineError) -> Self {
        let end = Self::infra(stage, error.to_string());
        if error.is_evidence_against_fleet() { end.outside() } else { end }
    }

    /// The `End` for a problem that is not an outcome of the user's command. For a data set row, it stays `infra` only
    /// if it has a cause or is marked as [`outside`](Self::outside).
    pub(crate) fn infra(stage: InfraStage, reason: impl Into<InfraReason>) -> Self {
        Self::of(Outcome::infra(stage, reason))
    }

    /// The `End` for an Engine call that failed while the step was being prepared.
    #[expect(clippy::needless_pass_by_value, reason = "what `map_err` wants")]
    pub(crate) fn unprepared(error: EngineError) -> Self {
        if let EngineError::RateLimited { reference, .. } = &error {
            let end = Self::infra(InfraStage::Prepare, InfraCause::RateLimited.with(&error));
            return Self { rate_limited_image: Some(reference.as_str().into()), ..end };
        }
        Self::of_engine(InfraStage::Prepare, &error)
    }

    /// The `End` for a mistake in the step itself. `reason` is a message for the step's author.
    pub(crate) fn error(reason: impl Into<String>) -> Self {
        Self::of(Outcome::Error { reason: reason.into() })
    }

    /// The `End` for a step whose custom container settings (its shape) the Engine has rejected. The container might
    /// exist anyway.
    pub(crate) fn wrong_shape(reason: &str) -> Self {
        Self { may_still_run: true, ..Self::error(format!("the step cannot start with its settings: {reason}")) }
    }

    /// The `End` for an attempt that was told to stop.
    pub(crate) fn stopped(reason: StopReason, stage: InfraStage) -> Self {
        match reason {
            StopReason::Cancelled(by) => Self::of(Outcome::Cancelled { by }),
            StopReason::Shutdown => Self::infra(stage, InfraCause::HandedBack),
            StopReason::Abandoned => Self::infra(stage, "abandoned"), // never reported
        }
    }
}

impl Task {
    /// Whether the attempt's outputs are collected. They are not collected after an `infra` outcome, or while any of
    /// its processes may still be running.
    pub(crate) fn hands_out(&self, End { outcome, may_still_run, .. }: &End) -> bool {
        let was_cancelled = self.started && matches!(outcome, Outcome::Cancelled { .. });
        (outcome.is_passed() || outcome.is_users_failure() || was_cancelled) && !may_still_run
    }

    /// The snapshot name for the step's cache key, if the step has a key.
    pub(crate) fn cache_snapshot(&self) -> Option<SnapshotId> {
        let Handover::Cached { id } = &self.job.handover else { return None };
        Some(id.on_image(self.image.unwrap_or_else(|| ImageHash::unknown(&self.fence))))
    }

    /// Records how long the attempt's command ran.
    pub(crate) fn set_run_time(&mut self, ran: Duration) {
        self.phases.exec_ms = u64::try_from(ran.as_millis()).unwrap_or(u64::MAX);
        self.workspace.add_run(self.phases.exec_ms);
    }

    /// Writes a message from the worker to the step's log. A disk error is ignored here, because it is reported when
    /// the log is closed.
    pub(crate) async fn note(&mut self, text: &str) {
        let _ = self.spool.note(text).await;
    }

    /// Writes to the log why a step did not start, because that is where users look.
    pub(crate) async fn note_unprepared(&mut self, end: &End) {
        match &end.outcome {
            Outcome::Infra { reason, .. } => self.note(&format!("the step could not be prepared: {reason}")).await,
            Outcome::Error { reason } => self.note(reason).await,
            _ => {}
        }
    }
}

/// Runs `work`, but cancels it if the attempt is told to stop first.
pub(super) async fn unless_stopped<T>(
    stop: &mut Stop,
    stage: InfraStage,
    work: impl Future<Output = T>,
) -> Result<T, End> {
    tokio::select! {
        biased;
        reason = stop.requested() => Err(End::stopped(reason, stage)),
        done = work => Ok(done),
    }
}

/// Runs `work`, but cancels it if the attempt has been told to stop and its time for collecting outputs runs out.
pub(super) async fn in_time<T>(stop: &mut Stop, work: impl Future<Output = T>) -> Result<T, End> {
    tokio::select! {
        biased;
        reason = stop.out_of_time() => Err(End::stopped(reason, InfraStage::Snapshot)),
        done = work => Ok(done),
    }
}

/// Records the duration of a phase in its histogram, and returns it in ms.
pub(crate) fn record_phase(began: Instant, phase: &'static str) -> u64 {
    metrics::histogram!(PHASE_SECONDS, "phase" => phase).record(began.elapsed());
    since_ms(began)
}
