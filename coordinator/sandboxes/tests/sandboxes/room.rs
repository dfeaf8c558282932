//! Finding memory for a sandbox that waits.

use longshore_core::view::RunOutcome;
use longshore_memory_fleet::{Builder, Method};
use serde_json::json;

use crate::support::{MIB, builder, plain, record, until_open_runs};

/// A fleet whose worker has memory for this many sandboxes.
fn with_room_for(count: u64) -> Builder {
    builder().worker(move |config, _| config.memory_bytes = Some(count * 512 * MIB))
}

#[tokio::test]
async fn the_sandbox_that_was_paused_first_gives_its_memory_to_a_new_one() {
    let fleet = with_room_for(3).start().await;
    let [running, paused_last, paused_first] = [plain(&fleet).await, plain(&fleet).await, plain(&fleet).await];
    paused_first.run("echo kept > /tmp/f").await;
    for sandbox in [&paused_first, &paused_last] {
        sandbox.post("pause", &json!({})).await.ok();
    }
    let new = plain(&fleet).await;
    for (sandbox, state) in [(&running, "running"), (&paused_last, "stopped"), (&paused_first, "stored")] {
        assert!(record(&fleet, sandbox).await["state"].get(state).is_some(), "{state}");
    }
    new.kill().await.ok();
    paused_first.post("connect", &json!({})).await.ok();
    assert_eq!(paused_first.run("cat /tmp/f").await, "kept\n");
    fleet.check_and_stop().await;
}

#[tokio::test]
async fn a_request_that_waits_for_room_is_withdrawn_when_its_client_leaves() {
    let fleet = with_room_for(1).start().await;
    plain(&fleet).await;
    let request = tokio::spawn(fleet.e2b().request(Method::POST, "/sandboxes").send());
    until_open_runs(&fleet, 2).await;
    request.abort();
    until_open_runs(&fleet, 1).await;
    let withdrawn = fleet.runs("sandboxes=true").await.remove(0);
    assert_eq!(withdrawn.outcome, Some(RunOutcome::Cancelled));
    fleet.check_and_stop().await;
}
