//! When a worker's lease ends, counted in ticks (P8).

use longshore_core::journal::Input;
use longshore_protocol::Epoch;

use crate::harness::{EPOCH, NOTHING, ReadDecision, TestCore, abandon, claim, running, step};

#[test]
fn p8_a_lease_ends_after_thirty_ticks_without_a_heartbeat_and_the_next_one_brings_the_worker_back() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    core.ticks(20);
    core.heartbeat("a", vec![running(&s)]);
    assert_eq!(core.ticks(29).entry_types(), NOTHING);
    assert_eq!(core.ticks(1).entry_types(), ["lease_ended", "ended", "log_closed", "retried"]);
    assert!(!core.workers()[0].alive);
    let back = core.heartbeat("a", vec![running(&s)]);
    assert_eq!(back.entry_types(), ["back"]);
    assert_eq!(back.commands(), [abandon("a", &s)]);
}

#[test]
fn p8_ticks_of_an_earlier_leader_do_not_count_and_a_new_leader_grants_full_leases() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.ticks(29);
    for _ in 0..100 {
        core.input(&Input::Tick { epoch: Epoch(EPOCH.0 - 1) });
    }
    assert!(core.workers()[0].alive);
    core.input(&Input::Lead { epoch: EPOCH });
    assert_eq!(core.ticks(29).entry_types(), NOTHING);
    assert_eq!(core.ticks(1).entry_types(), ["lease_ended"]);
}
