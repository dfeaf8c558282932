//! Tracks whether a client that requested a sandbox is still waiting for the response.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The deadline for responding to a request for a sandbox. It is shorter than the SDKs' timeout of one minute, so that
/// the client gets a 429 instead of timing out. Evaluation harnesses retry after a 429, but abandon a trial after a
/// timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(50);

/// Tracks a request's deadline, and whether its client is still connected.
#[derive(Clone)]
pub struct Patience {
    until: Option<Instant>,
    left: CancellationToken,
    /// Whether the deadline also ends the wait for a pull or a build.
    is_strict: bool,
}

impl Patience {
    /// Starts tracking a request. The handler must hold the guard: the server drops the handler when the client
    /// disconnects, and the guard then signals the disconnect.
    pub fn of_request() -> (Self, DropGuard) {
        let left = CancellationToken::new();
        (Self { until: Some(Instant::now() + ANSWER_WITHIN), left: left.clone(), is_strict: false }, left.drop_guard())
    }

    /// Waits without a deadline, until `left` is cancelled.
    pub fn until(left: CancellationToken) -> Self {
        Self { until: None, left, is_strict: false }
    }

    /// For a client that is known to time out after a minute, unless its user has said otherwise.
    #[must_use]
    pub fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }

    /// Whether the client must be answered although its sandbox's files are on their way.
    pub(crate) fn ends_wait_for_files(&self) -> bool {
        self.is_strict && self.is_due()
    }

    /// Whether the client has disconnected, so that nobody would learn the id of a new sandbox.
    pub(crate) fn has_left(&self) -> bool {
        self.left.is_cancelled()
    }

    /// Returns when the client has disconnected.
    pub(crate) async fn leaves(&self) {
        self.left.cancelled().await;
    }

    /// Whether the deadline for responding to the client has passed.
    pub(crate) fn is_due(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() >= until)
    }
}

#[cfg(test)]
mod tests;
