//! The open debug sessions (P31), which exist only in memory. Each has one pipe from the user to the worker, and one
//! back.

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

/// The maximum number of open debug sessions. People open them by hand, so there are few. Each session buffers a few
/// request bodies.
const SESSIONS_MAX: usize = 256;

/// How long a request waits to add data to a session's pipe when the pipe is full. The wait is shorter than the timeout
/// with which a standby coordinator forwards requests.
const ROOM_WAIT: Duration = Duration::from_secs(3);

#[derive(Clone, Default)]
pub(crate) struct Sessions(Arc<Mutex<HashMap<ExecutionId, Session>>>);

struct Session {
    tenant: String,
    /// The sources and inputs that the session's steps need.
    blobs: BTreeSet<BlobHash>,
    /// The worker that was asked to serve the session.
    worker: Option<WorkerId>,
    to_worker: mpsc::Sender<Bytes>,
    to_user: mpsc::Sender<Bytes>,
    /// The first message for the worker, and the receiver for later messages. Both are kept here until the worker
    /// connects to the session.
    unattached: Option<(Bytes, mpsc::Receiver<Bytes>)>,
}

/// The end of a debug session from which either the user or the worker receives data. Dropping it ends the session, but
/// the other party still receives the data that is already buffered.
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
    /// Registers a session, and returns the user's side.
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

    /// Whether any debug session that `worker` serves needs `blob`.
    pub(crate) fn need(&self, worker: &WorkerId, blob: &BlobHash) -> bool {
        self.0.lock().values().any(|session| session.worker.as_ref() == Some(worker) && session.blobs.contains(blob))
    }

    /// Records which worker was asked to serve a session.
    pub(super) fn assign(&self, id: ExecutionId, worker: &WorkerId) {
        self.0.lock().entry(id).and_modify(|session| session.worker = Some(worker.clone()));
    }

    /// Returns the stream that carries a session's input to the worker. A second call for the same session fails.
    pub(super) fn attach(&self, id: ExecutionId, closing: CancellationToken) -> Result<Body, ApiError> {
        let unattached = self.0.lock().get_mut(&id).and_then(|session| session.unattached.take());
        let (order, pipe) = unattached.ok_or(ServiceError::NotFound("session"))?;
        let rest = stream::unfold(Side { sessions: self.clone(), id, pipe }, async |mut side| {
            let next = timeout(KEEP_ALIVE, side.pipe.recv()).await.unwrap_or(Some(lines::<()>(&[])));
            Some((next?, side))
        });
        Ok(body(order, rest, closing))
    }

    /// Sends the user's input to the worker, if `may_use` accepts the session's tenant.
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
    /// Returns the response body that streams the session's output to the user. The worker sends empty requests as
    /// keep-alives, and the stream ends if those requests stop.
    pub(super) fn of_user(self, worker: WorkerId, closing: CancellationToken) -> Body {
        let reason =
            format!("worker {worker} does not answer; check in its log whether it can reach its --coordinator");
        let opened = lines(&[DebugOutput::Opened { session: self.id, worker }]);
        let rest = stream::unfold(Some((self, reason)), async |state| {
            let (mut side, reason) = state?;
            // Time out earlier than the client does, so that the client learns the reason.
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
        Err(_) => Err(ServiceError::Busy("the other side of the session is not reading its messages").into()),
    }
}
