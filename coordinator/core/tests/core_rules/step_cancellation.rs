//! The user cancels single steps, at every stage of a step. The rest of the run goes on.

use longshore_core::Decision;
use longshore_core::journal::{Input, RunOutcome};
use longshore_core::view::StepPhase;
use longshore_pipeline::{PlannedStep, Retry};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{ExecutionId, Outcome, RunId};

use crate::harness::{
    NOTHING, ReadDecision, TestCore, abandon, after, cancel, child, child_after, claim, engine_failure, keep_going,
    step, with_retries,
};

const BY_USER: Outcome = Outcome::Cancelled { by: CancelledBy::User };

fn cancel_steps(core: &mut TestCore, run: RunId, steps: &[&str]) -> Decision {
    let steps = steps.iter().map(|step| ExecutionId::of_step(run, &(*step).into())).collect();
    core.input(&Input::CancelSteps { run, steps })
}

#[test]
fn cancelling_a_step_skips_those_that_wait_for_it_and_nothing_else() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    let steps = vec![step("gone"), child("child", "gone"), after("grandchild", &["child"]), step("other")];
    let (run, _) = core.submit(steps);
    let gone = claim(run, "gone", 1);
    core.accept("a", &gone);
    let requested = cancel_steps(&mut core, run, &["gone"]);
    // P11: a worker owns the step, so the step ends only when that worker reports its end.
    assert_eq!(requested.entry_types(), ["step_cancel_asked"]);
    assert_eq!(requested.commands(), [cancel("a", &gone, CancelledBy::User)]);
    assert!(core.view(run, "gone").cancelling);
    assert_eq!(cancel_steps(&mut core, run, &["gone"]).entry_types(), NOTHING, "it was requested before");
    let end = core.finish("a", &gone, BY_USER);
    assert!(!end.has("cancel_asked"), "it is no failure");
    let skipped = Some(Outcome::Skipped { because: "gone".to_owned() });
    assert_eq!((core.outcome(run, "child"), core.outcome(run, "grandchild")), (skipped.clone(), skipped));
    assert_eq!((core.outcome(run, "other"), core.run_outcome(run)), (None, None));
    core.run("a", &claim(run, "other", 1), Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Cancelled), "not every step passed");
    assert!(!core.view(run, "gone").cancelling);
    assert_eq!(cancel_steps(&mut core, run, &["gone", "other"]).entry_types(), NOTHING, "both are settled");
}

#[test]
fn a_step_without_an_owner_is_cancelled_at_once() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    let steps = vec![
        step("queued"),
        PlannedStep { retry: Retry { backoff_ms: 60_000, ..Retry::times(3) }, ..step("backs-off") },
        step("first"),
        after("waits", &["first"]),
        after("behind", &["waits"]),
    ];
    let (run, _) = core.submit(steps);
    core.run("a", &claim(run, "backs-off", 1), Outcome::Failed { exit: 1 });
    assert_eq!(core.view(run, "backs-off").phase, StepPhase::Waiting);
    let cancelled = cancel_steps(&mut core, run, &["queued", "backs-off", "waits"]);
    let outcomes: Vec<_> = cancelled.settled().into_iter().map(|(_, outcome)| outcome).collect();
    let skipped = Outcome::Skipped { because: "waits".to_owned() };
    assert_eq!(outcomes, [BY_USER, BY_USER, BY_USER, skipped]);
    // The withdrawn job was still on its queue, and a worker claims it.
    let queued = claim(run, "queued", 1);
    assert_eq!(core.accept("a", &queued).commands(), [abandon("a", &queued)]);
    assert!(core.wake().entries.is_empty(), "the end of the backoff changes nothing");
    core.run("a", &claim(run, "first", 1), Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Cancelled));
}

#[test]
fn p13_a_parked_container_is_released_when_the_only_child_is_cancelled() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    let (run, _) = core.submit(vec![step("first"), step("parent"), child_after("child", "parent", "first")]);
    let parent = claim(run, "parent", 1);
    core.park("a", &parent, "c");
    let cancelled = cancel_steps(&mut core, run, &["child"]);
    assert_eq!(cancelled.entry_types(), ["step_cancel_asked", "settled", "released"]);
    assert_eq!(cancelled.released(), [("a".to_owned(), parent)]);
}

#[test]
fn p11_a_cancelled_step_of_a_lost_worker_ends_with_the_lease() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    core.accept("a", &claim(run, "s", 1));
    cancel_steps(&mut core, run, &["s"]);
    assert!(core.ticks(29).entries.is_empty(), "the command may still run");
    let lost = core.ticks(1);
    assert!(lost.has("lease_ended") && lost.settled()[0].1 == BY_USER, "{:?}", lost.entry_types());
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Cancelled));
}

#[test]
fn a_cancelled_step_is_not_retried_and_stays_passed_if_it_passed() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    let (run, _) = core.submit(vec![keep_going(with_retries(3, step("fails"))), step("passes"), step("breaks")]);
    for step in ["fails", "passes", "breaks"] {
        core.accept("a", &claim(run, step, 1));
    }
    cancel_steps(&mut core, run, &["fails", "passes", "breaks"]);
    core.finish("a", &claim(run, "fails", 1), Outcome::Failed { exit: 3 });
    // Promise 2: the step passed before the cancel request reached the worker.
    core.finish("a", &claim(run, "passes", 1), Outcome::Passed);
    core.finish("a", &claim(run, "breaks", 1), engine_failure());
    assert_eq!((core.outcome(run, "fails"), core.outcome(run, "breaks")), (Some(BY_USER), Some(BY_USER)));
    assert_eq!(core.outcome(run, "passes"), Some(Outcome::Passed));
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Cancelled));
}

#[test]
fn a_restarted_coordinator_repeats_the_command_to_the_owner() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    cancel_steps(&mut core, run, &["s"]);
    assert_eq!(core.restart().commands(), [cancel("a", &s, CancelledBy::User)]);
}
