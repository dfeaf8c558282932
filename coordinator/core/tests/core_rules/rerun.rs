//! The user retries a settled run: which steps run again, from which files, and how the run settles once more.

use longshore_core::NotRetried;
use longshore_core::journal::{Entry, Millis, NotPassed, RunOutcome};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Attempt, ExecutionId, Outcome, RunId};

use crate::harness::{
    FAILED, ReadDecision, TestCore, after, child, claim, engine_failure, keep_going, rebuild, step, with_retries,
};

fn executions(run: RunId, steps: &[&str]) -> Vec<ExecutionId> {
    steps.iter().map(|step| ExecutionId::of_step(run, &(*step).into())).collect()
}

/// A settled run of five steps. One passed, one failed by the user's fault, and `broken` by the fleet's. The others
/// were skipped:
///
/// ```text
/// passed ─ failed ─ behind ─ last
///                   broken ──┘
/// ```
fn settled_run(core: &mut TestCore) -> RunId {
    core.join("a", "e", 4);
    let (run, _) = core.submit(vec![
        keep_going(step("passed")),
        keep_going(after("failed", &["passed"])),
        keep_going(after("behind", &["failed"])),
        keep_going(step("broken")),
        keep_going(after("last", &["behind", "broken"])),
    ]);
    core.run("a", &claim(run, "passed", 1), Outcome::Passed);
    core.run("a", &claim(run, "failed", 1), FAILED);
    for attempt in 1..=4 {
        core.run("a", &claim(run, "broken", attempt), engine_failure());
        if attempt < 4 {
            core.wake();
        }
    }
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
    run
}

#[test]
fn a_retry_covers_the_chosen_outcomes_and_the_steps_that_wait_for_those() {
    let mut core = TestCore::new();
    let run = settled_run(&mut core);
    let retryable = |only: &[NotPassed]| core.retryable(run, only, &[]);
    assert_eq!(retryable(&[]), Ok(executions(run, &["failed", "behind", "broken", "last"])));
    // Without `broken`, `last` could never start.
    assert_eq!(retryable(&[NotPassed::Failed]), Ok(executions(run, &["failed", "behind"])));
    assert_eq!(retryable(&[NotPassed::Infra]), Ok(executions(run, &["broken"])));
    let both = [NotPassed::Infra, NotPassed::Failed];
    assert_eq!(retryable(&both), Ok(executions(run, &["failed", "behind", "broken", "last"])));
    assert_eq!(retryable(&[NotPassed::NotRun]), Err(NotRetried::Nothing), "they wait for steps that stay failed");
    assert_eq!(core.retryable(RunId::new(), &[], &[]), Err(NotRetried::Unknown));
}

#[test]
fn a_retry_by_name_covers_that_step_and_those_that_wait_only_for_it() {
    let mut core = TestCore::new();
    let run = settled_run(&mut core);
    let retryable = |name| core.retryable(run, &[], &executions(run, &[name]));
    assert_eq!(retryable("failed"), Ok(executions(run, &["failed", "behind"])));
    assert_eq!(retryable("behind"), Err(NotRetried::Nothing), "it waits for a step that stays failed");
}

#[test]
fn a_retried_run_continues_its_attempt_numbers_forgives_earlier_charges_and_settles_again() {
    let mut core = TestCore::new();
    let run = settled_run(&mut core);
    let retried = core.retry(run, &[]);
    assert_eq!(retried.entry_types(), ["retry_asked", "dispatched", "dispatched"]);
    assert_eq!(retried.dispatched(), [claim(run, "failed", 2), claim(run, "broken", 5)]);
    assert_eq!(core.run_summary(run).unwrap().retries, 1);
    assert_eq!((core.run_outcome(run), core.retryable(run, &[], &[])), (None, Err(NotRetried::Open)));
    // The budget for infrastructure retries is full again.
    for attempt in 5..=7 {
        assert!(core.run("a", &claim(run, "broken", attempt), engine_failure()).has("retried"));
        core.wake();
    }
    core.run("a", &claim(run, "broken", 8), Outcome::Passed);
    core.run("a", &claim(run, "failed", 2), Outcome::Passed);
    core.run("a", &claim(run, "behind", 1), Outcome::Passed);
    assert!(core.run("a", &claim(run, "last", 1), Outcome::Passed).has("run_settled"));
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
    assert_eq!(core.retryable(run, &[], &[]), Err(NotRetried::AllPassed));
    assert!(core.retry(run, &[]).entries.is_empty());
    // P12: the attempts from before the retry stay as they ended.
    let late = core.finish("a", &claim(run, "failed", 1), Outcome::Passed);
    assert!(late.entries.iter().all(|entry| entry.run().is_none()));
}

#[test]
fn a_cancelled_run_can_be_retried_and_cancelled_again() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), after("t", &["s"])]);
    for attempt in 1..=2 {
        core.accept("a", &claim(run, "s", attempt));
        assert!(core.cancel(run).has("cancel_asked"));
        core.finish("a", &claim(run, "s", attempt), Outcome::Cancelled { by: CancelledBy::User });
        assert_eq!(core.run_outcome(run), Some(RunOutcome::Cancelled));
        assert_eq!(core.retry(run, &[NotPassed::NotRun]).dispatched(), [claim(run, "s", attempt + 1)]);
    }
    core.run("a", &claim(run, "s", 3), Outcome::Passed);
    core.run("a", &claim(run, "t", 1), Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
}

#[test]
fn a_step_that_a_failure_cancelled_is_retried_only_if_cancelled_steps_are_asked_for() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    let (run, _) = core.submit(vec![step("bad"), step("other")]);
    core.run("a", &claim(run, "bad", 1), FAILED);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
    assert_eq!(core.retryable(run, &[NotPassed::Failed], &[]), Ok(executions(run, &["bad"])));
    assert_eq!(core.retry(run, &[]).dispatched(), [claim(run, "bad", 2), claim(run, "other", 2)]);
    let failed_again = core.run("a", &claim(run, "bad", 2), FAILED);
    assert!(failed_again.has("cancel_asked"), "each failure cancels the others");
}

#[test]
fn p20_a_retry_rebuilds_the_files_that_were_removed_when_the_run_settled() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    let (run, _) = core.submit(vec![step("base"), child("build", "base"), child("test", "build")]);
    core.park("a", &claim(run, "base", 1), "c1");
    core.park("a", &claim(run, "build", 1), "c1");
    let end = core.run("a", &claim(run, "test", 1), FAILED);
    assert!(end.has("released") && end.has("run_settled"), "{:?}", end.entry_types());
    let mut retried = core.retry(run, &[NotPassed::Failed]);
    // Loop once more than the limit on a step's rebuilds, to show that each retry of the run resets the count.
    for n in 1..=4 {
        let rebuilds = retried.entry_types().iter().filter(|entry_type| **entry_type == "remake_begun").count();
        assert_eq!(rebuilds, 2, "{:?}", retried.entry_types());
        assert_eq!(retried.dispatched(), [rebuild(run, "base", n, 1)]);
        core.park("a", &rebuild(run, "base", n, 1), "c1");
        let rebuilt = core.park("a", &rebuild(run, "build", n, 1), "c1");
        assert_eq!(rebuilt.dispatched(), [claim(run, "test", n + 1)]);
        assert!(core.run("a", &claim(run, "test", n + 1), FAILED).has("run_settled"));
        retried = core.retry(run, &[]);
    }
}

#[test]
fn a_forgotten_run_is_recalled_from_its_journal_though_its_worker_has_restarted() {
    let mut core = TestCore::new();
    let run = settled_run(&mut core);
    let (other, _) = core.submit(vec![step("other")]);
    core.ticks(30); // the worker's lease ends
    core.restart_worker("a", Vec::new());
    core.forget(run);
    assert_eq!(core.retryable(run, &[], &[]), Err(NotRetried::Unknown));
    let of_run = |(entry, at): &(Entry, Millis)| {
        let wanted = entry.run().is_none_or(|of| of == run) && !matches!(entry, Entry::EventsProcessed { .. });
        wanted.then(|| (*at, entry.clone()))
    };
    let entries: Vec<_> = core.journal.iter().filter_map(of_run).collect();
    core.recall(run, entries.clone());
    assert_eq!(core.retry(run, &[NotPassed::Failed]).dispatched(), [claim(run, "failed", 2)]);
    // Loading the run's entries a second time changes nothing, because the run in memory is newer than they are.
    core.recall(run, entries);
    assert!(core.finish("a", &claim(run, "failed", 2), Outcome::Passed).has("settled"));
    assert!(core.run_outcome(other).is_none());
}

#[test]
fn promise_1_a_run_settles_once_and_once_more_after_each_retry() {
    let mut core = TestCore::new();
    let run = settled_run(&mut core);
    let why_rejected = |core: &TestCore, entry: &Entry| core.replayed().replay(entry, 1).unwrap_err().why;
    let settled = Entry::RunSettled { run, outcome: RunOutcome::Failed };
    assert_eq!(why_rejected(&core, &settled), "the run is settled");
    let retry = |steps: &[&str]| Entry::RetryAsked { run, only: Vec::new(), steps: executions(run, steps) };
    for (steps, why) in [
        (&[][..], "no step is named"),
        (&["passed"], "the step passed"),
        (&["behind"], "a step that it waits for has not passed"),
        (&["failed", "failed"], "the step is named twice"),
    ] {
        assert_eq!(why_rejected(&core, &retry(steps)), why);
    }
    core.retry(run, &[]);
    assert_eq!(why_rejected(&core, &retry(&["failed"])), "the run is not settled");
    assert_eq!(why_rejected(&core, &settled), "a step is not settled");
}

#[test]
fn the_users_rule_has_all_of_its_retries_again_after_a_retry_of_the_run() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![with_retries(1, step("s"))]);
    for first in [1, 3] {
        core.run("a", &claim(run, "s", first), FAILED);
        core.run("a", &claim(run, "s", first + 1), FAILED);
        assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
        core.retry(run, &[]);
    }
    assert_eq!(core.view(run, "s").attempts.last().unwrap().attempt, Attempt(5));
}
