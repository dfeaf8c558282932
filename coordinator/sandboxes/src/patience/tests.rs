use tokio::time::advance;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_request_is_due_after_50_seconds_and_only_a_strict_one_then_stops_waiting_for_files() {
    let (lenient, _waiting) = Patience::of_request();
    let strict = lenient.clone().strict();
    let endless = Patience::until(CancellationToken::new());
    advance(Duration::from_millis(49_999)).await;
    assert!(!lenient.is_due() && !strict.ends_wait_for_files());
    advance(Duration::from_millis(1)).await;
    assert!(lenient.is_due() && strict.ends_wait_for_files());
    assert!(!lenient.ends_wait_for_files() && !endless.is_due());
}

#[test]
fn a_client_has_left_once_its_handler_is_dropped() {
    use futures_util::FutureExt as _;
    let (patience, waiting) = Patience::of_request();
    assert!(!patience.has_left() && patience.leaves().now_or_never().is_none());
    drop(waiting);
    assert!(patience.has_left() && patience.leaves().now_or_never().is_some());
}
