//! The handle through which the rest of this crate talks to a container's supervisor.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use longshore_engine::BootTime;
use longshore_engine::{Adopted, EngineError, Running};
use longshore_protocol::output::Offsets;
use longshore_supervisor::extraction::Extract;
use longshore_supervisor::wire::{Clean, Cleaned, EnterRoot, Inject, Open, StartCommand};
use tokio::sync::{mpsc, oneshot};

/// The capacity of the queue of requests to a supervisor. It is small because callers send one request at a time,
/// except for the chunks of a tar.
const REQUESTS_MAX: usize = 4;

pub(super) type Answer<T> = oneshot::Sender<Result<T, EngineError>>;

/// A request to the task that manages the connection to a supervisor. Every request with an [`Answer`] is answered,
/// even if the supervisor is lost.
pub(in super::super) enum Request {
    Start(Box<StartCommand>, Answer<Running>),
    /// Asks whether a command is running in the container.
    IsRunning(Answer<bool>),
    /// P18: extends the command's lease. It has no answer.
    Extend(BootTime),
    /// Stops the command with this grace period. The answer comes when all of its processes have ended.
    Stop(Duration, Answer<()>),
    EnterRoot(EnterRoot, Answer<()>),
    Clean(Clean, Answer<Cleaned>),
    /// Starts injecting a tar. The answer comes when the tar is unpacked, or as soon as unpacking fails.
    Inject(Inject, Answer<()>),
    InjectData(Bytes),
    InjectEnd,
    /// Asks for a tar of output files. The answer comes when the request has been queued for the supervisor. The tar
    /// arrives through a separate connection.
    Extract(Extract, Answer<()>),
    /// Asks for sockets, which arrive through a separate connection. The answer is whether the supervisor supports that.
    Open(Open, Answer<bool>),
    /// Tells the supervisor to exit. The answer comes when the connection has ended.
    End(Answer<()>),
}

/// Whether the first connection to a supervisor is for a new container, or for one that is taken over after a restart.
pub(in super::super) enum Opening {
    /// The container is new, and nothing runs in it.
    New(Answer<()>),
    /// The container may be running a command. The offsets say how much of its output the worker already has.
    Adopt(Offsets, Answer<Adopted>),
}

/// A handle for the connection to a supervisor. The connection closes when the last clone is dropped, but the container
/// keeps running.
#[derive(Clone)]
pub(in super::super) struct Link {
    requests: mpsc::Sender<Request>,
    /// The error that ended the connection's background task.
    lost: Arc<OnceLock<EngineError>>,
}

impl Link {
    pub(super) fn new() -> (Self, mpsc::Receiver<Request>, Arc<OnceLock<EngineError>>) {
        let (requests, receiver) = mpsc::channel(REQUESTS_MAX);
        let lost = Arc::new(OnceLock::new());
        (Self { requests, lost: Arc::clone(&lost) }, receiver, lost)
    }

    pub(in super::super) async fn send(&self, request: Request) -> Result<(), EngineError> {
        self.requests.send(request).await.map_err(|_| self.reason())
    }

    /// Sends a request and waits for its answer.
    pub(in super::super) async fn call<T>(&self, request: impl FnOnce(Answer<T>) -> Request) -> Result<T, EngineError> {
        let (answer, receiver) = oneshot::channel();
        self.send(request(answer)).await?;
        self.answer(receiver).await
    }

    pub(in super::super) async fn answer<T>(
        &self,
        receiver: oneshot::Receiver<Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        receiver.await.unwrap_or_else(|_| Err(self.reason()))
    }

    fn reason(&self) -> EngineError {
        let closed = || EngineError::Refused {
            operation: "supervise",
            status: 500,
            reason: "the connection to its supervisor is closed".to_owned(),
        };
        self.lost.get().cloned().unwrap_or_else(closed)
    }
}
