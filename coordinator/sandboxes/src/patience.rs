//! How long the client that has asked for a sandbox waits for the answer.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The SDKs wait for a minute. Harnesses ask again after a 429, but give a trial up after a timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(50);

#[derive(Clone)]
pub struct Patience {
    until: Instant,
    left: CancellationToken,
}

impl Patience {
    /// The request's handler holds the guard. The server drops the handler when the client disconnects.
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
