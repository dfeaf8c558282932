//! How long the client that has asked for a sandbox waits for the answer.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The deadline for responding to a request for a sandbox. The SDKs time out after a minute. Evaluation harnesses retry
/// after a 429, but abandon a trial after a timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(50);

/// Tracks a request's deadline, and whether its client is still connected.
#[derive(Clone)]
pub struct Patience {
    until: Instant,
    left: CancellationToken,
}

impl Patience {
    /// Starts tracking a request. The handler must hold the guard: the server drops the handler when the client
    /// disconnects, and the guard then signals the disconnect.
    pub fn of_request() -> (Self, DropGuard) {
        let left = CancellationToken::new();
        (Self { until: Instant::now() + ANSWER_WITHIN, left: left.clone() }, left.drop_guard())
    }

    /// Whether the client has disconnected, so that nobody would learn the id of a new sandbox.
    pub(crate) fn has_left(&self) -> bool {
        self.left.is_cancelled()
    }

    /// Whether the client must get its answer now.
    pub(crate) fn is_due(&self) -> bool {
        Instant::now() >= self.until
    }
}
