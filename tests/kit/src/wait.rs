//! Waiting with a limit.

use std::time::{Duration, Instant};

/// Ten times what anything here takes on an idle machine: a test that waits longer is stuck.
pub const PATIENCE: Duration = Duration::from_mins(2);

/// The future's output, or `None` if it takes longer than [`PATIENCE`].
pub async fn within_patience<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(PATIENCE, future).await.ok()
}

/// Checks a condition with this pause between until it holds. For what no event announces. `false` if it does not hold within
/// [`PATIENCE`].
pub async fn poll<F: Future<Output = bool>>(every: Duration, mut holds: impl FnMut() -> F) -> bool {
    let polling = async {
        loop {
            let began = Instant::now();
            if holds().await {
                return;
            }
            // A check that takes longer than the interval would keep a processor from the other tests.
            tokio::time::sleep(every.max(began.elapsed())).await;
        }
    };
    within_patience(polling).await.is_some()
}
