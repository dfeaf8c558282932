//! The requests that only the leader's writer can serve.

use std::collections::BTreeSet;
use std::time::Duration;

use longshore_core::journal::NotPassed;
use longshore_core::view::{LiveStep, QueueView, RunningStep, SnapshotView};
use longshore_core::{NotRetried, WorkerAccess};
use longshore_documents::accounts::{Exceeded, Limits, Usage};
use longshore_pipeline::{Pipeline, STEPS_MAX};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::process::watch;
use longshore_protocol::secret::{PublicKey, Sealed};
use longshore_protocol::{BlobHash, EngineId, ExecutionId, RunId, SnapshotId, WorkerId};
use longshore_storage::store::cleanup::CleanupChange;
use longshore_storage::store::documents::DocumentChanges;
use tokio::sync::{mpsc, oneshot};

/// How many requests may wait for the next transaction, which takes milliseconds. Further callers wait to send theirs.
pub const REQUESTS_MAX: usize = 256;

/// How long a request waits for this process to become the leader. If there is no other leader, becoming one takes
/// milliseconds.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// A request to the leader. The writer replies once the transaction is saved; if the reply's sender is dropped instead,
/// the leader's term has ended.
#[derive(Debug)]
pub enum Request {
    /// Handle the wrapped request. If that request changes something, save an audit entry in the same transaction.
    Audited {
        /// The documents of the audit entry.
        entry: DocumentChanges,
        /// The request to handle.
        request: Box<Request>,
    },
    /// Check whether a worker's work needs an access, which is then allowed.
    MayAccess {
        /// The worker that asks.
        worker: WorkerId,
        /// The public key with which the worker authenticated.
        key: PublicKey,
        /// What the worker wants to do.
        access: WorkerAccess,
        /// Receives whether the worker may do that.
        reply: oneshot::Sender<bool>,
    },
    /// Submit a run.
    Submit {
        /// The run, with its tenant's limits.
        submit: Box<Submit>,
        /// Receives whether the run was accepted.
        reply: oneshot::Sender<SubmitReply>,
    },
    /// Cancel a run.
    Cancel {
        /// The run to cancel.
        run: RunId,
        /// Who or what cancels the run.
        by: CancelledBy,
        /// Signals that the change is saved.
        reply: oneshot::Sender<()>,
    },
    /// Cancel some steps of a run.
    CancelSteps {
        /// The run that has the steps.
        run: RunId,
        /// The steps to cancel.
        steps: Vec<ExecutionId>,
        /// Signals that the change is saved.
        reply: oneshot::Sender<()>,
    },
    /// Approve steps that are waiting for approval.
    Approve {
        /// The run that has the steps.
        run: RunId,
        /// The steps to approve.
        steps: Vec<ExecutionId>,
        /// Who approves the steps.
        by: String,
        /// Signals that the change is saved.
        reply: oneshot::Sender<()>,
    },
    /// Retry steps of a finished run.
    Retry {
        /// The run to reopen.
        run: RunId,
        /// Selects the steps to retry by their outcome.
        only: Vec<NotPassed>,
        /// The steps that the user named explicitly.
        named: Vec<ExecutionId>,
        /// Receives success, or the reason why nothing is retried.
        reply: oneshot::Sender<Result<(), NotRetried>>,
    },
    /// Return the part of a step's state that the scheduler keeps only in memory and does not write to the journal.
    LiveStep {
        /// The run that has the step.
        run: RunId,
        /// The step's execution.
        execution: ExecutionId,
        /// Receives the step's live state, if the core has any.
        reply: oneshot::Sender<Option<LiveStep>>,
    },
    /// List the snapshots on the hosts.
    Snapshots {
        /// Receives the snapshots.
        reply: oneshot::Sender<Vec<SnapshotView>>,
    },
    /// Describe these snapshots.
    SnapshotsNamed {
        /// The snapshots' names.
        names: Vec<SnapshotId>,
        /// Receives the snapshots, or `None` while a new leader lacks the lists of some workers.
        reply: oneshot::Sender<Option<Vec<SnapshotView>>>,
    },
    /// List the blobs that unfinished runs have uploaded.
    BlobsInUse {
        /// Receives the hashes of the blobs.
        reply: oneshot::Sender<BTreeSet<BlobHash>>,
    },
    /// Pin a run, or unpin it.
    Pin {
        /// The run to pin or unpin.
        run: RunId,
        /// Whether the run is protected from deletion.
        pinned: bool,
        /// Signals that the change is saved.
        reply: oneshot::Sender<()>,
    },
    /// Store or remove a secret.
    Secret {
        /// The tenant that owns the secret.
        tenant: String,
        /// The secret's name.
        name: String,
        /// The encrypted value, or `None` to remove the secret.
        sealed: Option<Sealed>,
        /// The change to the rule that limits the secret to certain branches and tags. It is saved in the same
        /// transaction.
        rule: DocumentChanges,
        /// Signals that the change is saved.
        reply: oneshot::Sender<()>,
    },
    /// Store or remove documents.
    Documents {
        /// The changes, which are saved in one transaction.
        changes: DocumentChanges,
        /// Signals that the change is saved.
        reply: oneshot::Sender<()>,
    },
    /// Start or stop draining a worker.
    Drain {
        /// The worker to drain or resume.
        worker: WorkerId,
        /// Whether the worker stops taking new jobs.
        draining: bool,
        /// Receives `false` if the worker is lost, or if its version cannot drain.
        reply: oneshot::Sender<bool>,
    },
    /// Ask a worker to serve a debug session.
    Debug {
        /// The candidates. The first one that can serve the session is chosen.
        workers: Vec<WorkerId>,
        /// The session's id.
        session: ExecutionId,
        /// Receives the chosen worker, if there is one.
        reply: oneshot::Sender<Option<WorkerId>>,
    },
    /// Build the view of the queue, for all tenants.
    Queue {
        /// Receives the view.
        reply: oneshot::Sender<QueueView>,
    },
    /// List the steps that are running on workers.
    Running {
        /// The workers whose steps are listed.
        workers: Vec<WorkerId>,
        /// The maximum number of steps of each worker.
        limit: usize,
        /// Receives the steps.
        reply: oneshot::Sender<Vec<RunningStep>>,
    },
    /// Delete runs from the store, or a part of them if they are large.
    Delete {
        /// The runs to delete.
        runs: Vec<RunId>,
        /// Receives the runs that were not left out for being in use.
        reply: oneshot::Sender<Vec<RunId>>,
    },
    /// Change the store's index of references.
    Cleanup {
        /// The changes, which are saved in one transaction.
        changes: Vec<CleanupChange>,
        /// Signals that the changes are saved.
        reply: oneshot::Sender<()>,
    },
    /// Remove the snapshots of deleted runs from the hosts.
    RemoveSnapshots {
        /// Each snapshot with the Docker Engine that has it.
        snapshots: Vec<(SnapshotId, EngineId)>,
        /// Signals that the change is saved.
        reply: oneshot::Sender<()>,
    },
}

/// A run that is being submitted.
#[derive(Debug)]
pub struct Submit {
    /// The new run's id.
    pub run: RunId,
    /// The document id of the request's idempotency key.
    pub key: Option<String>,
    /// The tenant that the run is charged to.
    pub tenant: String,
    /// The planned pipeline.
    pub pipeline: Pipeline,
    /// The pipeline's hash, which distinguishes a repeated submission from a different run with the same id.
    pub pipeline_hash: String,
    /// What the run adds to its tenant's usage.
    pub usage: Usage,
    /// The tenant's limits.
    pub limits: Limits,
}

/// Whether a submitted run was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubmitReply {
    /// The run was accepted and saved.
    New,
    /// An existing run has the same id or idempotency key.
    Known(RunId),
    /// The run would exceed one of its tenant's limits.
    OverLimit(Exceeded),
}

impl Request {
    /// Whether the caller has stopped waiting for the reply.
    pub(crate) fn is_abandoned(&self) -> bool {
        match self {
            Self::Audited { request, .. } => request.is_abandoned(),
            Self::Submit { reply, .. } => reply.is_closed(),
            Self::Cancel { reply, .. }
            | Self::CancelSteps { reply, .. }
            | Self::Approve { reply, .. }
            | Self::Pin { reply, .. }
            | Self::Secret { reply, .. }
            | Self::Documents { reply, .. }
            | Self::Cleanup { reply, .. }
            | Self::RemoveSnapshots { reply, .. } => reply.is_closed(),
            Self::Snapshots { reply } => reply.is_closed(),
            Self::SnapshotsNamed { reply, .. } => reply.is_closed(),
            Self::BlobsInUse { reply } => reply.is_closed(),
            Self::Queue { reply } => reply.is_closed(),
            Self::Running { reply, .. } => reply.is_closed(),
            Self::Delete { reply, .. } => reply.is_closed(),
            Self::Drain { reply, .. } | Self::MayAccess { reply, .. } => reply.is_closed(),
            Self::Debug { reply, .. } => reply.is_closed(),
            Self::LiveStep { reply, .. } => reply.is_closed(),
            Self::Retry { reply, .. } => reply.is_closed(),
        }
    }

    /// The maximum number of steps that the request can change, and at least 1. The sum over all requests limits the
    /// size of a batch.
    pub(crate) fn steps(&self) -> usize {
        match self {
            Self::Audited { request, .. } => request.steps(),
            Self::Submit { submit, .. } => submit.pipeline.steps.len().max(1),
            Self::Cancel { .. }
            | Self::LiveStep { .. }
            | Self::Snapshots { .. }
            | Self::SnapshotsNamed { .. }
            | Self::BlobsInUse { .. }
            | Self::Secret { .. }
            | Self::Documents { .. }
            | Self::Drain { .. }
            | Self::Debug { .. }
            | Self::Running { .. }
            | Self::Queue { .. }
            | Self::MayAccess { .. }
            | Self::Cleanup { .. }
            | Self::Pin { .. } => 1,
            Self::RemoveSnapshots { snapshots, .. } => snapshots.len().max(1),
            // The run's size is not known here, so assume the maximum. The request is then the last in its batch, so
            // one batch can never delete a run and then retry it.
            Self::Retry { .. } | Self::Delete { .. } => STEPS_MAX,
            Self::CancelSteps { steps, .. } | Self::Approve { steps, .. } => steps.len().max(1),
        }
    }
}

/// Sends a request to the driver and waits for its reply. `None` if this process is not the leader, or stops leading
/// before the reply.
pub async fn ask<T>(
    driver: &mpsc::Sender<Request>,
    mut leading: watch::Receiver<bool>,
    request: impl FnOnce(oneshot::Sender<T>) -> Request + Send,
) -> Option<T> {
    let led = async { leading.wait_for(|leading| *leading).await.is_ok() };
    if !tokio::time::timeout(LEADER_WAIT, led).await.unwrap_or(false) {
        return None;
    }
    let (reply, answer) = oneshot::channel();
    let answered = async {
        driver.send(request(reply)).await.ok()?;
        answer.await.ok()
    };
    // Stop waiting when this coordinator stops leading. Otherwise the request would wait until it leads again, which
    // might be never.
    tokio::select! {
        biased;
        answer = answered => answer,
        _ = leading.wait_for(|leading| !*leading) => None,
    }
}
