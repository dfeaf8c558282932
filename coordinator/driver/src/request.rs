//! Requests of the API that only the leader can serve.

use std::collections::BTreeSet;
use std::time::Duration;

use longshore_core::NotRetried;
use longshore_core::journal::NotPassed;
use longshore_core::view::{LiveStep, RunningStep, SnapshotView};
use longshore_documents::accounts::{Exceeded, Limits, Usage};
use longshore_pipeline::{Pipeline, STEPS_MAX};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::process::watch;
use longshore_protocol::secret::{PublicKey, Sealed};
use longshore_protocol::{BlobHash, EngineId, ExecutionId, RunId, SnapshotId, WorkerId};
use longshore_storage::store::documents::DocumentChanges;
use tokio::sync::{mpsc, oneshot};

/// Commands that wait for the next transaction, which takes milliseconds. Further callers wait to send theirs.
pub const REQUESTS_MAX: usize = 64;

/// How long a request waits for this process to lead. If nobody else leads, that takes milliseconds.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// A request to the leader. It replies once the transaction is saved; if the reply's sender is dropped instead, the
/// term has ended.
#[derive(Debug)]
pub enum Request {
    /// Another request. If that changes something, these documents are saved with it.
    Audited { entry: DocumentChanges, request: Box<Request> },
    /// Say whether the worker with this key has a use for a blob. `is_in_session`: one of its debug sessions has.
    MayRead { worker: WorkerId, key: PublicKey, blob: BlobHash, is_in_session: bool, reply: oneshot::Sender<bool> },
    /// Take a run.
    Submit { submit: Box<Submit>, reply: oneshot::Sender<SubmitReply> },
    /// Cancel a run.
    Cancel { run: RunId, by: CancelledBy, reply: oneshot::Sender<()> },
    /// Cancel some steps of a run.
    CancelSteps { run: RunId, steps: Vec<ExecutionId>, reply: oneshot::Sender<()> },
    /// Let some steps of a run go on that wait for an approval.
    Approve { run: RunId, steps: Vec<ExecutionId>, by: String, reply: oneshot::Sender<()> },
    /// Reopen a settled run.
    Retry { run: RunId, only: Vec<NotPassed>, named: Vec<ExecutionId>, reply: oneshot::Sender<Result<(), NotRetried>> },
    /// Report what the core knows of a step beyond the journal.
    LiveStep { run: RunId, execution: ExecutionId, reply: oneshot::Sender<Option<LiveStep>> },
    /// List the snapshots on the hosts.
    Snapshots { reply: oneshot::Sender<Vec<SnapshotView>> },
    /// List the blobs that open runs have pushed.
    BlobsInUse { reply: oneshot::Sender<BTreeSet<BlobHash>> },
    /// Pin a run, or unpin it.
    Pin { run: RunId, pinned: bool, reply: oneshot::Sender<()> },
    /// Store a secret, or remove it. `rule` changes its document with it.
    Secret { tenant: String, name: String, sealed: Option<Sealed>, rule: DocumentChanges, reply: oneshot::Sender<()> },
    /// Store or remove documents.
    Documents { changes: DocumentChanges, reply: oneshot::Sender<()> },
    /// Drain a worker, or no longer. `false` if it is lost, or too old for that.
    Drain { worker: WorkerId, draining: bool, reply: oneshot::Sender<bool> },
    /// Ask the first of these workers that can to serve a debug session.
    Debug { workers: Vec<WorkerId>, session: ExecutionId, reply: oneshot::Sender<Option<WorkerId>> },
    /// List at most so many of the steps that workers have.
    Running { limit: usize, reply: oneshot::Sender<Vec<RunningStep>> },
    /// Delete a run from the store. `false` if it is in use.
    Delete { run: RunId, reply: oneshot::Sender<bool> },
    /// Remove the snapshots of deleted runs from the hosts.
    RemoveSnapshots { snapshots: Vec<(SnapshotId, EngineId)>, reply: oneshot::Sender<()> },
}

/// A run to be taken.
#[derive(Debug)]
pub struct Submit {
    pub run: RunId,
    /// The document id of its idempotency key.
    pub key: Option<String>,
    pub tenant: String,
    pub pipeline: Pipeline,
    pub pipeline_hash: String,
    pub usage: Usage,
    /// Those of the tenant.
    pub limits: Limits,
}

/// Whether a submitted run was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubmitReply {
    New,
    /// This run has the same id or key.
    Known(RunId),
    OverLimit(Exceeded),
}

impl Request {
    /// Whether nobody waits for the reply any more.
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
            | Self::RemoveSnapshots { reply, .. } => reply.is_closed(),
            Self::Snapshots { reply } => reply.is_closed(),
            Self::BlobsInUse { reply } => reply.is_closed(),
            Self::Running { reply, .. } => reply.is_closed(),
            Self::Delete { reply, .. } | Self::Drain { reply, .. } | Self::MayRead { reply, .. } => reply.is_closed(),
            Self::Debug { reply, .. } => reply.is_closed(),
            Self::LiveStep { reply, .. } => reply.is_closed(),
            Self::Retry { reply, .. } => reply.is_closed(),
        }
    }

    /// How many steps it may change, at least 1. The sum bounds a batch.
    pub(crate) fn steps(&self) -> usize {
        match self {
            Self::Audited { request, .. } => request.steps(),
            Self::Submit { submit, .. } => submit.pipeline.steps.len().max(1),
            Self::Cancel { .. }
            | Self::LiveStep { .. }
            | Self::Snapshots { .. }
            | Self::BlobsInUse { .. }
            | Self::Secret { .. }
            | Self::Documents { .. }
            | Self::Drain { .. }
            | Self::Debug { .. }
            | Self::Running { .. }
            | Self::MayRead { .. }
            | Self::Pin { .. } => 1,
            Self::RemoveSnapshots { snapshots, .. } => snapshots.len().max(1),
            // The run's size is not known here, so count the largest. So no retry follows a deletion in its batch.
            Self::Retry { .. } | Self::Delete { .. } => STEPS_MAX,
            Self::CancelSteps { steps, .. } | Self::Approve { steps, .. } => steps.len().max(1),
        }
    }
}

/// Sends a request to the driver and waits for its reply. `None` if this process does not lead, or no longer.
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
    // Stop waiting when the term ends: otherwise the request would wait for the next term, or for ever.
    tokio::select! {
        biased;
        answer = answered => answer,
        _ = leading.wait_for(|leading| !*leading) => None,
    }
}
