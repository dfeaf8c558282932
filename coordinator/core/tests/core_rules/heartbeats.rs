//! What a heartbeat proves about a worker's attempts, and what it does not (P7).

use longshore_core::journal::{End, Entry, Input};
use longshore_protocol::Outcome;
use longshore_protocol::control::Control;
use longshore_protocol::event::Event;

use crate::harness::{NOTHING, ReadDecision, TestCore, abandon, claim, finished, finished_record, running, step, to};

#[test]
fn p7_an_attempt_that_a_heartbeat_lacks_is_lost_only_if_all_earlier_events_are_processed() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let before_the_claim = core.new_heartbeat("a", Vec::new());
    core.accept("a", &claim(run, "s", 1));
    assert_eq!(core.input(&Input::Heartbeat(before_the_claim)).entry_types(), NOTHING);
    core.lose_event("a");
    assert_eq!(core.heartbeat("a", Vec::new()).entry_types(), NOTHING, "the missing event may explain it");
    core.event_numbered("a", 3, Event::Records { records: vec![running(&claim(run, "s", 1))] });
    let lost = core.heartbeat("a", Vec::new());
    assert_eq!(lost.entry_types(), ["ended", "log_closed", "retried"]);
    assert!(matches!(&lost.entries[0], Entry::Ended { end: End::Lost { .. }, .. }));
}

#[test]
fn p7_a_heartbeat_with_an_unclaimed_attempt_counts_as_its_claim() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    let before_the_claim = core.new_heartbeat("a", Vec::new());
    assert_eq!(core.heartbeat("a", vec![running(&s)]).entry_types(), ["accepted"]);
    // An older heartbeat that arrives late does not take the attempt away.
    assert_eq!(core.input(&Input::Heartbeat(before_the_claim)).entry_types(), NOTHING);
    // The claim's own event arrives last, and its sender stays the owner.
    let late = core.accept("a", &s);
    assert_eq!((late.entry_types(), late.commands()), (vec!["heard"], Vec::new()));
}

#[test]
fn p7_a_worker_must_abandon_the_attempts_of_others_and_may_delete_settled_records() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    core.join("b", "e", 2);
    let (run, _) = core.submit(vec![step("s"), step("t")]);
    let s = claim(run, "s", 1);
    let t = claim(run, "t", 1);
    core.accept("b", &s);
    core.run("a", &t, Outcome::Passed);
    let answer = core.heartbeat("a", vec![running(&s), finished_record(finished(&t, Outcome::Passed))]);
    assert_eq!(answer.entry_types(), NOTHING);
    assert_eq!(answer.commands(), [abandon("a", &s), to("a", Control::Settled { claim: t })]);
}

#[test]
fn p7_a_worker_is_asked_for_a_sync_if_its_heartbeats_stay_ahead_of_its_events() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.lose_event("a"); // no later event shows the gap
    let mut commands = Vec::new();
    for _ in 0..11 {
        commands.extend(core.heartbeat("a", Vec::new()).commands());
        core.ticks(1);
    }
    assert_eq!(commands, [to("a", Control::Sync)]);
}
