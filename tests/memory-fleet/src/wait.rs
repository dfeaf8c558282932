//! Waits that fail the test, and say for what they waited, once the test kit's patience is over.

use std::time::Duration;

use longshore_test_kit::wait::{PATIENCE, within_patience};

/// The pause between two looks at a condition. Most things take a few milliseconds in memory.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Waits for a future.
pub async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    within_patience(future).await.unwrap_or_else(|| panic!("waited {PATIENCE:?} in vain until {what}"))
}

/// Polls until a condition holds. Use it when there is no event to wait for.
pub async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    eventually(what, async || holds().await.then_some(())).await;
}

/// Polls until `find` returns a value.
pub async fn eventually<T>(what: &str, mut find: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            let began = std::time::Instant::now();
            if let Some(found) = find().await {
                return found;
            }
            // A slow look must not take a whole CPU from the fleet.
            tokio::time::sleep(LOOK_EVERY.max(began.elapsed())).await;
        }
    };
    within(what, polling).await
}
