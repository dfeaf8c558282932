//! The open debug sessions (P31): for each a pipe from the user to the worker, and one back. They are only in memory.

use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use futures_util::{StreamExt as _, stream};
use longshore_http::ApiError;
use longshore_protocol::debug::{DebugOrder, DebugOutput, KEEP_ALIVE, SILENCE_MAX, lines};
use longshore_protocol::{BlobHash, ExecutionId, WorkerId};
use longshore_service::ServiceError;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// People open them by hand. Each holds a few requests' bodies.
const SESSIONS_MAX: usize = 256;

/// How long a request waits for a side that reads slowly. Less than a standby waits for its leader.
const ROOM_WAIT: Duration = Duration::from_secs(3);

#[derive(Clone, Default)]
pub(crate) struct Sessions(Arc<Mutex<HashMap<ExecutionId, Session>>>);

struct Session {
    tenant: String,
    /// The sources and inputs of its steps, and the worker that was asked to serve it.
    blobs: BTreeSet<BlobHash>,
    worker: Option<WorkerId>,
    to_worker: mpsc::Sender<Bytes>,
    to_user: mpsc::Sender<Bytes>,
    /// Until the worker attaches.
    unattached: Option<(Bytes, mpsc::Receiver<Bytes>)>,
}

/// What one side reads. Dropping it ends the session: the other side still gets what is in its pipe.
pub(super) struct Side {
    sessions: Sessions,
    id: ExecutionId,
    pipe: mpsc::Receiver<Bytes>,
}

impl Drop for Side {
    fn drop(&mut self) {
        self.sessions.0.lock().remove(&self.id);
    }
}

impl Sessions {
    /// Returns the user's side.
    pub(super) fn open(&self, id: ExecutionId, order: &DebugOrder) -> Result<Side, ApiError> {
        let (to_worker, of_worker) = mpsc::channel(1);
        let (to_user, pipe) = mpsc::channel(1);
        let tenant = order.lineage.tenant.clone();
        let unattached = Some((lines(&[order]), of_worker));
        let mut all = self.0.lock();
        if all.len() == SESSIONS_MAX {
            return Err(ServiceError::Busy("too many debug sessions are open").into());
        }
        let blobs = order.lineage.nearest_first().flat_map(|step| step.spec.blobs()).cloned().collect();
        all.insert(id, Session { tenant, blobs, worker: None, to_worker, to_user, unattached });
        Ok(Side { sessions: self.clone(), id, pipe })
    }

    /// Whether a session of this worker needs a blob.
    pub(crate) fn need(&self, worker: &WorkerId, blob: &BlobHash) -> bool {
        self.0.lock().values().any(|session| session.worker.as_ref() == Some(worker) && session.blobs.contains(blob))
    }

    /// Notes who was asked to serve a session.
    pub(super) fn assign(&self, id: ExecutionId, worker: &WorkerId) {
        self.0.lock().entry(id).and_modify(|session| session.worker = Some(worker.clone()));
    }

    /// The worker's stream. Only the first call gets it.
    pub(super) fn attach(&self, id: ExecutionId, closing: CancellationToken) -> Result<Body, ApiError> {
        let unattached = self.0.lock().get_mut(&id).and_then(|session| session.unattached.take());
        let (order, pipe) = unattached.ok_or(ServiceError::NotFound("session"))?;
        let rest = stream::unfold(Side { sessions: self.clone(), id, pipe }, async |mut side| {
            let next = timeout(KEEP_ALIVE, side.pipe.recv()).await.unwrap_or(Some(lines::<()>(&[])));
            Some((next?, side))
        });
        Ok(body(order, rest, closing))
    }

    /// `may_use` gets the session's tenant.
    pub(super) async fn to_worker(
        &self,
        id: ExecutionId,
        may_use: impl Fn(&str) -> bool,
        lines: Bytes,
    ) -> Result<(), ApiError> {
        let pipe = self.0.lock().get(&id).filter(|session| may_use(&session.tenant)).map(|it| it.to_worker.clone());
        send(pipe, lines).await
    }

    pub(super) async fn to_user(&self, id: ExecutionId, lines: Bytes) -> Result<(), ApiError> {
        let pipe = self.0.lock().get(&id).map(|session| session.to_user.clone());
        send(pipe, lines).await
    }
}

impl Side {
    /// The user's stream. The worker's empty requests keep it alive, and its silence ends it.
    pub(super) fn of_user(self, worker: WorkerId, closing: CancellationToken) -> Body {
        let reason = format!("worker {worker} does not answer; its log says whether it reaches its --coordinator");
        let opened = lines(&[DebugOutput::Opened { session: self.id, worker }]);
        let rest = stream::unfold(Some((self, reason)), async |state| {
            let (mut side, reason) = state?;
            // Before the client gives up.
            match timeout(SILENCE_MAX.saturating_sub(KEEP_ALIVE), side.pipe.recv()).await {
                Ok(next) => Some((next?, Some((side, reason)))),
                Err(_) => Some((lines(&[DebugOutput::Failed { reason }]), None)),
            }
        });
        body(opened, rest, closing)
    }
}

fn body(first: Bytes, rest: impl stream::Stream<Item = Bytes> + Send + 'static, closing: CancellationToken) -> Body {
    Body::from_stream(stream::iter([first]).chain(rest).take_until(closing.cancelled_owned()).map(Ok::<_, Infallible>))
}

async fn send(pipe: Option<mpsc::Sender<Bytes>>, lines: Bytes) -> Result<(), ApiError> {
    match timeout(ROOM_WAIT, pipe.ok_or(ServiceError::NotFound("session"))?.send(lines)).await {
        Ok(sent) => Ok(sent.map_err(|_| ServiceError::NotFound("session"))?),
        Err(_) => Err(ServiceError::Busy("the other side of the session does not read").into()),
    }
}
