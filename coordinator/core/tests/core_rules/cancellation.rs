//! The end of a whole run: its user cancels it (P13), or the failure of one step cancels the others.

use longshore_core::journal::RunOutcome;
use longshore_protocol::Outcome;
use longshore_protocol::outcome::CancelledBy;

use crate::harness::{
    FAILED, NOTHING, ReadDecision, TestCore, abandon, after, cancel, child, claim, keep_going, step, with_retries,
};

#[test]
fn p11_a_claimed_step_is_cancelled_only_when_its_owner_reports_it_or_is_lost() {
    for lost in [false, true] {
        let mut core = TestCore::new();
        core.join("a", "e", 1);
        let (run, _) = core.submit(vec![step("s")]);
        let s = claim(run, "s", 1);
        core.accept("a", &s);
        let requested = core.cancel(run);
        assert_eq!(requested.entry_types(), ["cancel_asked"]);
        assert_eq!(requested.commands(), [cancel("a", &s, CancelledBy::User)]);
        let cancelled = Outcome::Cancelled { by: CancelledBy::User };
        let end = if lost { core.ticks(30) } else { core.finish("a", &s, cancelled.clone()) };
        assert_eq!(end.settled(), [(s.execution, cancelled)]);
        assert!(end.has("run_settled") && !end.has("retried"));
    }
}

#[test]
fn p13_cancelling_a_run_ends_all_of_its_steps_without_a_retry_and_no_other_run() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    let steps = vec![with_retries(5, step("claimed")), keep_going(step("queued")), child("waiting", "claimed")];
    let (run, _) = core.submit(steps);
    let (other, _) = core.submit(vec![step("s")]);
    core.accept("a", &claim(run, "claimed", 1));
    assert_eq!(core.cancel(run).entry_types(), ["cancel_asked", "ended", "settled", "settled"]);
    assert!(core.run_summary(run).unwrap().cancelling);
    assert_eq!(core.cancel(run).entry_types(), NOTHING);
    core.finish("a", &claim(run, "claimed", 1), FAILED);
    for step in ["claimed", "queued", "waiting"] {
        assert_eq!(core.outcome_text(run, step), "cancelled by the user");
    }
    assert_eq!((core.run_outcome(run), core.run_outcome(other)), (Some(RunOutcome::Cancelled), None));
    // The withdrawn job was still on its queue, and a worker claims it.
    let queued = claim(run, "queued", 1);
    assert_eq!(core.accept("a", &queued).commands(), [abandon("a", &queued)]);
}

#[test]
fn a_failure_cancels_the_other_steps_and_skips_those_that_wait_for_it() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    let steps = vec![
        step("bad"),
        child("child", "bad"),
        after("grandchild", &["child"]),
        step("other"),
        step("claimed"),
        keep_going(step("keeps-going")),
    ];
    let (run, _) = core.submit(steps);
    core.accept("a", &claim(run, "claimed", 1));
    core.run("a", &claim(run, "bad", 1), FAILED);
    assert_eq!(core.outcome_text(run, "bad"), "failed{1}");
    assert_eq!(core.outcome_text(run, "child"), "skipped because of bad");
    assert_eq!(core.outcome_text(run, "grandchild"), "skipped because of bad");
    assert_eq!(core.outcome_text(run, "other"), "cancelled by the failure of bad");
    assert_eq!((core.outcome(run, "claimed"), core.outcome(run, "keeps-going")), (None, None));
    // P11, promise 2: it passed before the request to cancel it arrived, so it has passed.
    core.finish("a", &claim(run, "claimed", 1), Outcome::Passed);
    core.run("a", &claim(run, "keeps-going", 1), Outcome::Passed);
    assert_eq!(core.outcome(run, "claimed"), Some(Outcome::Passed));
    assert_eq!(core.outcome(run, "keeps-going"), Some(Outcome::Passed));
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
}

#[test]
fn a_failed_step_with_keep_going_skips_its_dependents_and_cancels_nothing() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    let (run, _) = core.submit(vec![keep_going(step("bad")), child("child", "bad"), step("other")]);
    assert!(!core.run("a", &claim(run, "bad", 1), FAILED).has("cancel_asked"));
    assert_eq!(core.outcome(run, "child"), Some(Outcome::Skipped { because: "bad".to_owned() }));
    assert_eq!(core.outcome(run, "other"), None);
}
