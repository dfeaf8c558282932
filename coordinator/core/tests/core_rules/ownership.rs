//! Which worker owns an attempt (P5), what fixes its outcome (P11), and which messages are stale (P12).

use longshore_core::journal::Input;
use longshore_core::{Fenced, OutputCheck};
use longshore_protocol::event::{Event, Started};
use longshore_protocol::output::Offsets;
use longshore_protocol::{Incarnation, Outcome, RunId};

use crate::harness::{
    FIRST_START, ReadDecision, TestCore, abandon, claim, finished_with_output, running, step, worker_id,
};

#[test]
fn p5_the_first_claim_makes_the_owner_and_other_workers_must_abandon_the_attempt() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.join("b", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    assert!(core.accept("a", &s).has("accepted"));
    let second = core.accept("b", &s);
    assert_eq!(second.commands(), [abandon("b", &s)]);
    assert_eq!((second.entry_types(), second.fenced), (vec!["heard"], vec![Fenced::Accepted]));
    // The owner may repeat its claim under another number: it resends after a restart of the broker.
    let repeated = core.accept("a", &s);
    assert_eq!((repeated.entry_types(), repeated.commands()), (vec!["heard"], Vec::new()));
    assert_eq!(core.view(run, "s").attempts[0].worker, Some(worker_id("a")));
}

#[test]
fn p5_a_claim_of_an_attempt_that_was_never_dispatched_is_abandoned() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    for unknown in [claim(run, "s", 2), claim(run, "other", 1), claim(RunId::new(), "s", 1)] {
        assert_eq!(core.accept("a", &unknown).commands(), [abandon("a", &unknown)]);
    }
}

#[test]
fn p5_a_worker_without_a_lease_becomes_no_owner_until_its_next_heartbeat() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.ticks(30);
    assert_eq!(core.accept("a", &s).entry_types(), ["heard"], "the claim is late: its worker may be dead");
    assert_eq!(core.heartbeat("a", vec![running(&s)]).entry_types(), ["back", "accepted"]);
}

#[test]
fn p11_finished_fixes_the_outcome_even_if_the_lease_ends_later() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    let end = core.event("a", Event::Finished(finished_with_output(&s, Outcome::Failed { exit: 4 }, 9)));
    assert_eq!(end.entry_types(), ["heard", "ended", "settled", "run_settled"]);
    let lost = core.ticks(31);
    assert_eq!(lost.entry_types(), ["lease_ended", "log_closed"]);
    assert!(lost.jobs().is_empty());
}

#[test]
fn p12_only_the_owner_can_start_and_finish_an_attempt() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.join("b", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    let started = Started { claim: s.clone(), prepare_ms: 1, queue_to_start_ms: 1, container: "c".to_owned() };
    let stale = core.event("b", Event::Started(started.clone()));
    assert_eq!((stale.entry_types(), stale.fenced), (vec!["heard"], vec![Fenced::Started]));
    let stale = core.finish("b", &s, Outcome::Passed);
    assert_eq!(stale.commands(), [abandon("b", &s)]);
    assert_eq!((stale.entry_types(), stale.fenced), (vec!["heard"], vec![Fenced::Finished]));
    assert_eq!(core.event("a", Event::Started(started)).entry_types(), ["heard", "started"]);
    assert_eq!(core.finish("a", &s, Outcome::Passed).settled(), [(s.execution, Outcome::Passed)]);
}

#[test]
fn p12_a_result_is_stale_once_the_lease_has_ended() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    core.ticks(30);
    let late = core.finish("a", &s, Outcome::Passed);
    assert_eq!((late.settled(), late.fenced), (Vec::new(), vec![Fenced::Finished]));
    core.heartbeat("a", Vec::new());
    assert_eq!(core.wake().dispatched(), [claim(run, "s", 2)]);
}

#[test]
fn p12_output_is_early_before_the_claim_and_stale_from_other_workers() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.join("b", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    let fence = |core: &TestCore, worker: &str, incarnation| core.check_output(&worker_id(worker), incarnation, &s);
    assert_eq!(fence(&core, "a", FIRST_START), OutputCheck::Early);
    core.accept("a", &s);
    assert_eq!(fence(&core, "a", FIRST_START), OutputCheck::Current);
    assert_eq!(fence(&core, "b", FIRST_START), OutputCheck::Stale);
    assert_eq!(fence(&core, "a", Incarnation { start: 2, nonce: 0 }), OutputCheck::Early);
    assert_eq!(fence(&core, "a", Incarnation { start: 0, nonce: 0 }), OutputCheck::Stale);
    core.event("a", Event::Finished(finished_with_output(&s, Outcome::Passed, 5)));
    assert_eq!(fence(&core, "a", FIRST_START), OutputCheck::Current, "its log is open");
    core.input(&Input::Stored { claim: s.clone(), offsets: Offsets { stdout: 5, stderr: 0 } });
    assert_eq!(fence(&core, "a", FIRST_START), OutputCheck::Stale, "its log is closed");
}
