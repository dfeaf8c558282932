//! How an attempt's task is told to stop.

use std::time::Duration;

use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::process::watch;

/// While the worker is stopping, the time limit for each stage of collecting a finished command's outputs: reading,
/// packing and uploading. If a stage takes longer, the step is handed back to the coordinator.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// Why an attempt is stopped before its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The attempt belongs to another worker, so nothing is reported. This overrides the other reasons.
    Abandoned,
    /// The attempt was cancelled.
    Cancelled(CancelledBy),
    /// The worker is stopping.
    Shutdown,
}

#[derive(Clone, Debug)]
struct Request {
    reason: StopReason,
    /// How long each stage of collecting the outputs may still take. `None` means that the stop adds no time limit.
    grace: Option<Duration>,
}

/// The sending end, which the table of attempts holds.
#[derive(Debug, Default)]
pub(super) struct Stopper(watch::Sender<Option<Request>>);

/// The receiving end, which the attempt's task holds.
#[derive(Clone, Debug)]
pub(crate) struct Stop(watch::Receiver<Option<Request>>);

impl Stopper {
    pub(super) fn subscribe(&self) -> Stop {
        Stop(self.0.subscribe())
    }

    /// Asks the attempt's task to stop. The first reason stays, but `Abandoned` overrides any other.
    pub(super) fn request(&self, reason: StopReason) {
        let grace = match reason {
            StopReason::Abandoned => Some(Duration::ZERO),
            StopReason::Cancelled(_) => None,
            StopReason::Shutdown => Some(SHUTDOWN_GRACE),
        };
        self.0.send_modify(|current| match current {
            Some(first) if reason != StopReason::Abandoned => first.grace = first.grace.or(grace),
            _ => *current = Some(Request { reason, grace }),
        });
    }

    /// Makes a task that was already told to stop give up collecting its outputs.
    pub(super) fn end_grace(&self) {
        self.0.send_modify(|current| current.iter_mut().for_each(|request| request.grace = Some(Duration::ZERO)));
    }
}

impl Stop {
    /// The reason, if the task should stop.
    pub(crate) fn reason(&self) -> Option<StopReason> {
        self.0.borrow().as_ref().map(|request| request.reason.clone())
    }

    /// Waits until the task is told to stop, and returns the reason.
    pub(crate) async fn requested(&mut self) -> StopReason {
        self.wait(|request| Some(request.reason.clone())).await
    }

    /// Waits until a stop request's deadline for collecting the command's outputs has passed. Cancelling an attempt
    /// once sets no such deadline, but cancelling it a second time does.
    pub(crate) async fn out_of_time(&mut self) -> StopReason {
        let (reason, grace) = self.wait(|request| Some((request.reason.clone(), request.grace?))).await;
        if !grace.is_zero() {
            tokio::time::sleep(grace).await;
        }
        reason
    }

    async fn wait<T>(&mut self, find: impl Fn(&Request) -> Option<T>) -> T {
        loop {
            if let Some(found) = self.0.borrow_and_update().as_ref().and_then(&find) {
                return found;
            }
            if self.0.changed().await.is_err() {
                // Wait forever. The attempt has left the worker's table, so no stop request can come any more.
                std::future::pending::<()>().await;
            }
        }
    }
}
