//! Output that nobody follows is gathered (P15).

use longshore_protocol::control::Control;
use longshore_protocol::job::Job;
use longshore_protocol::output::OutputMessage;

use crate::fleet::{Fleet, claim};

/// So long that gathered output is never due during a test.
const HOUR_MS: u64 = 3_600_000;

fn text(message: &OutputMessage) -> String {
    message.runs.iter().map(|run| String::from_utf8_lossy(&run.bytes)).collect()
}

/// Waits until the attempt's spool has this text, and the sender has had time to send it.
async fn wait_until_spooled(fleet: &mut Fleet, job: &Job, text: &str) {
    while !String::from_utf8_lossy(&fleet.spool(&claim(job))).contains(text) {
        fleet.heartbeat().await;
    }
    fleet.wait_for_heartbeats(2).await;
}

#[tokio::test]
async fn p15_output_is_held_back_only_while_nobody_waits_for_it() {
    let mut fleet = Fleet::new().await;
    let (worker, _) = fleet.started().await;
    let script = "echo first; await a; echo held; await b; echo followed; await c; echo again; await d; seq 5000; \
                  await e; echo last";
    let job = Job { gather_ms: HOUR_MS, ..fleet.job("a", script) };
    fleet.dispatch(&job).await;
    let first = fleet.output().await;
    assert_eq!((text(&first).as_str(), first.followed), ("first\n", Some(false)));

    fleet.engine.raise("a");
    wait_until_spooled(&mut fleet, &job, "held").await;
    assert_eq!(fleet.try_output().await, None);
    fleet.control(&worker, Control::Follow { claim: claim(&job), followed: true }).await;
    let held = fleet.output().await;
    assert_eq!((text(&held).as_str(), held.followed), ("held\n", Some(true)));
    fleet.engine.raise("b");
    assert_eq!(text(&fleet.output().await), "followed\n");

    fleet.control(&worker, Control::Follow { claim: claim(&job), followed: false }).await;
    // Control messages are obeyed in order, so the worker has obeyed that one once it drains.
    fleet.control(&worker, Control::Drain { draining: true }).await;
    fleet.heartbeat_where(|heartbeat| heartbeat.draining).await;
    fleet.engine.raise("c");
    wait_until_spooled(&mut fleet, &job, "again").await;
    assert_eq!(fleet.try_output().await, None);
    fleet.engine.raise("d");
    assert!(text(&fleet.output().await).starts_with("again\n1\n2\n"), "much output is not gathered");

    fleet.engine.raise("e");
    while !text(&fleet.output().await).ends_with("last\n") {}
    worker.stop().await;
}

#[tokio::test]
async fn p15_the_gathered_output_of_several_attempts_shares_a_message() {
    let mut fleet = Fleet::new().await;
    fleet.slots = 2;
    let (worker, _) = fleet.started().await;
    let script = "echo line; sleep 0.02; ".repeat(500);
    for step in ["a", "b"] {
        fleet.dispatch(&Job { gather_ms: 200, ..fleet.job(step, &script) }).await;
    }
    let shared = loop {
        if let Ok(shared) = <[OutputMessage; 2]>::try_from(fleet.output_body().await) {
            break shared;
        }
    };
    assert_ne!(shared[0].claim, shared[1].claim);
    worker.stop().await;
}
