//! Worker restarts: only the most recently started process represents the worker, and it adopts the attempts of the
//! previous process (P10).

use longshore_core::Fenced;
use longshore_core::journal::Input;
use longshore_protocol::control::Control;
use longshore_protocol::event::{Event, EventMessage};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Incarnation, Outcome};

use crate::harness::{
    FIRST_START, NOTHING, ReadDecision, TestCore, cancel, claim, finished, finished_record, hello, running, step,
    worker_id,
};

#[test]
fn p10_a_new_incarnation_owns_the_attempts_that_it_lists_and_has_lost_the_others() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    let (run, _) = core.submit(vec![step("s"), step("t"), step("u")]);
    let [s, t, u] = ["s", "t", "u"].map(|step| claim(run, step, 1));
    for attempt in [&s, &t, &u] {
        core.accept("a", attempt);
    }
    let joined = core.restart_worker("a", vec![running(&s), finished_record(finished(&t, Outcome::Passed))]);
    let entry_types = ["joined", "heard", "ended", "log_closed", "ended", "log_closed", "settled", "retried"];
    assert_eq!(joined.entry_types(), entry_types);
    assert_eq!(joined.settled(), [(t.execution, Outcome::Passed)]);
    assert!(core.view(run, "u").attempts[0].outcome.as_ref().is_some_and(Outcome::is_infra));
    assert_eq!(core.finish("a", &s, Outcome::Passed).settled(), [(s.execution, Outcome::Passed)]);
}

#[test]
fn p10_messages_of_an_older_incarnation_are_stale() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let heartbeat = core.new_heartbeat("a", vec![running(&claim(run, "s", 1))]);
    let event = Event::Accepted(claim(run, "s", 1));
    let event = EventMessage { worker: worker_id("a"), incarnation: FIRST_START, number: 2, event };
    core.restart_worker("a", Vec::new());
    for old in [Input::Heartbeat(heartbeat), Input::Event(event)] {
        let dropped = core.input(&old);
        assert_eq!((dropped.entry_types(), dropped.fenced), (vec![], vec![Fenced::Incarnation]));
    }
}

#[test]
fn p10_a_worker_with_a_copied_state_directory_is_refused() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let incarnation = Incarnation { nonce: 666, ..FIRST_START };
    let event = Event::Hello(hello("other", 1, Vec::new()));
    let refused = core.input(&Input::Event(EventMessage { worker: worker_id("a"), incarnation, number: 1, event }));
    assert_eq!(refused.entry_types(), NOTHING);
    let commands = refused.commands();
    let [(_, Control::Refused { reason })] = &commands[..] else { panic!("{commands:?}") };
    assert!(reason.contains("state directory"), "{reason}");
}

#[test]
fn p10_the_incarnation_that_adopts_a_cancelled_attempt_must_cancel_it() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    core.cancel(run);
    assert_eq!(core.restart_worker("a", vec![running(&s)]).commands(), [cancel("a", &s, CancelledBy::User)]);
}
