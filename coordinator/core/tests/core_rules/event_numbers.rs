//! A worker numbers its events. The core ignores duplicates, and recovers from missing events by reading the worker's
//! records of its attempts (P9).

use longshore_core::journal::{End, Entry, Input};
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, EventMessage};
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::{Incarnation, Outcome};

use crate::harness::{ReadDecision, TestCore, claim, finished, finished_record, running, step, to, worker_id};

#[test]
fn p9_an_event_that_was_processed_is_ignored() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let event = Event::Accepted(claim(run, "s", 1));
    assert_eq!(core.event_numbered("a", 2, event.clone()).entry_types(), ["heard", "accepted"]);
    let repeated = core.event_numbered("a", 2, event);
    assert_eq!((repeated.entries.len(), repeated.effects.len(), repeated.repeats), (0, 0, 1));
}

#[test]
fn p9_a_worker_is_asked_once_for_a_sync_after_a_gap_and_again_after_ten_ticks() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let event = Event::Accepted(claim(run, "s", 1));
    let gap = core.event_numbered("a", 3, event.clone());
    assert_eq!((gap.entry_types(), gap.commands()), (vec![], vec![to("a", Control::Sync)]));
    assert_eq!(core.event_numbered("a", 4, event.clone()).commands(), []);
    core.ticks(10);
    assert_eq!(core.event_numbered("a", 5, event).commands(), [to("a", Control::Sync)]);
}

#[test]
fn p9_records_close_a_gap_whatever_events_were_lost_in_it() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    let (run, _) = core.submit(vec![step("s"), step("t"), step("u")]);
    let [s, t, u] = ["s", "t", "u"].map(|step| claim(run, step, 1));
    core.accept("a", &s); // event 2
    core.accept("a", &u); // event 3
    // Events 4 to 8 are lost. Meanwhile s finished, the worker claimed t, and it lost u.
    let records = vec![finished_record(finished(&s, Outcome::Passed)), running(&t)];
    let sync = core.event_numbered("a", 9, Event::Records { records });
    let entry_types = ["heard", "ended", "log_closed", "accepted", "ended", "log_closed", "settled", "retried"];
    assert_eq!(sync.entry_types(), entry_types, "s finished, t was claimed, u was lost");
    assert!(
        matches!(&sync.entries[4], Entry::Ended { execution, end: End::Lost { .. }, .. } if *execution == u.execution)
    );
    let next = core.event_numbered("a", 10, Event::Finished(finished(&t, Outcome::Passed)));
    assert_eq!(next.settled(), [(t.execution, Outcome::Passed)]);
}

#[test]
fn p9_an_old_sync_does_not_end_an_attempt_that_was_claimed_after_it() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let sync = core.event("a", Event::Records { records: Vec::new() });
    assert_eq!(sync.entry_types(), ["heard"]);
    core.accept("a", &claim(run, "s", 1));
    let repeated = core.event_numbered("a", 2, Event::Records { records: Vec::new() });
    assert_eq!((repeated.entry_types(), repeated.repeats), (vec![], 1));
}

#[test]
fn p9_a_worker_whose_hello_was_lost_joins_by_a_heartbeat_and_a_sync() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    let incarnation = Incarnation { start: 5, nonce: 5 };
    let event = |number, event| Input::Event(EventMessage { worker: worker_id("a"), incarnation, number, event });
    let first = core.input(&event(2, Event::Accepted(s.clone())));
    assert_eq!((first.entry_types(), first.commands()), (vec![], vec![to("a", Control::Sync)]));
    let heartbeat = Heartbeat { incarnation, ..core.new_heartbeat("a", Vec::new()) };
    core.input(&Input::Heartbeat(heartbeat));
    let joined = core.input(&event(3, Event::Records { records: vec![running(&s)] }));
    assert_eq!(joined.entry_types(), ["joined", "heard", "accepted"]);
}
