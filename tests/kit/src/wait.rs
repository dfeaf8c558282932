//! Waiting with a limit.

use std::time::{Duration, Instant};

/// Ten times what anything here takes on an idle machine: a test that waits longer is stuck.
pub const PATIENCE: Duration = Duration::from_mins(2);

/// The future's output, or `None` if it takes longer than [`PATIENCE`].
pub async fn within_patience<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(PATIENCE, future).await.ok()
}

/// Polls a condition until it holds, pausing for `every` between checks. Use it when there is no event to wait for.
/// Returns `false` if the condition does not hold within [`PATIENCE`].
pub async fn poll<F: Future<Output = bool>>(every: Duration, mut holds: impl FnMut() -> F) -> bool {
    let polling = async {
        loop {
            let began = Instant::now();
            if holds().await {
                return;
            }
            // Sleep at least as long as the check took, so that a slow check does not take a whole CPU from other
            // tests.
            tokio::time::sleep(every.max(began.elapsed())).await;
        }
    };
    within_patience(polling).await.is_some()
}
