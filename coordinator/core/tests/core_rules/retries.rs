//! Which failures are retried, and to whom each retry is charged (promise 5).

use longshore_core::journal::{RetryCause, RunOutcome};
use longshore_core::view::StepPhase;
use longshore_pipeline::{PlannedStep, Retry, RetryOn};
use longshore_protocol::Outcome;
use longshore_protocol::outcome::{CancelledBy, InfraCause, InfraStage};

use crate::harness::{FAILED, ReadDecision, TestCore, child, claim, engine_failure, step, with_retries};

#[test]
fn the_fleets_faults_are_not_charged_to_the_users_rule() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![with_retries(1, step("s"))]);
    core.run("a", &claim(run, "s", 1), engine_failure());
    assert_eq!(core.view(run, "s").phase, StepPhase::Waiting);
    core.wake();
    let failed = core.run("a", &claim(run, "s", 2), FAILED);
    assert_eq!(failed.jobs().len(), 1, "the user's rule has no backoff");
    for attempt in 3..=4 {
        core.run("a", &claim(run, "s", attempt), engine_failure());
        core.wake();
    }
    assert_eq!(core.retry_causes(), [RetryCause::Infra, RetryCause::User, RetryCause::Infra, RetryCause::Infra]);
    core.run("a", &claim(run, "s", 5), engine_failure());
    assert_eq!(core.outcome(run, "s"), Some(engine_failure()));
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Infra));
}

#[test]
fn an_attempt_that_a_stopping_worker_hands_back_is_charged_to_nobody() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    for attempt in 1..=10 {
        let handed_back = Outcome::infra(InfraStage::Exec, InfraCause::HandedBack);
        let retried = core.run("a", &claim(run, "s", attempt), handed_back);
        assert_eq!(retried.jobs().len(), 1, "it waits for a free slot, not for a backoff");
    }
    // The budget for infrastructure retries is still full.
    for attempt in 11..=13 {
        core.run("a", &claim(run, "s", attempt), engine_failure());
        assert_eq!(core.wake().jobs().len(), 1);
    }
    core.run("a", &claim(run, "s", 14), engine_failure());
    assert_eq!(core.outcome(run, "s"), Some(engine_failure()));
}

#[test]
fn a_step_is_not_retried_if_no_snapshot_can_hold_its_files() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let reserved = Outcome::infra(InfraStage::Snapshot, InfraCause::ReservedNames.with("/work/.wh.file"));
    core.run("a", &claim(run, "s", 1), reserved.clone());
    assert_eq!(core.outcome(run, "s"), Some(reserved));
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Infra));
}

#[test]
fn the_users_rule_names_the_failures_that_it_covers_and_its_first_backoff() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let rule = Retry { max: 3, on: vec![RetryOn::Exit(2), RetryOn::OomKilled], backoff_ms: 60_000 };
    let (run, _) = core.submit(vec![PlannedStep { retry: rule, ..step("s") }]);
    let mut waits = Vec::new();
    for (attempt, outcome) in [(1, Outcome::Failed { exit: 2 }), (2, Outcome::OomKilled)] {
        let before = core.now;
        let failed = core.run("a", &claim(run, "s", attempt), outcome);
        assert!(failed.jobs().is_empty(), "the backoff is not over");
        assert_eq!(core.view(run, "s").phase, StepPhase::Waiting);
        assert_eq!(core.wake().jobs().len(), 1);
        waits.push(core.now - before);
    }
    assert!((45_000..=75_000).contains(&waits[0]) && (90_000..=150_000).contains(&waits[1]), "{waits:?}");
    // One retry is left, but the rule does not cover exit status 1.
    core.run("a", &claim(run, "s", 3), Outcome::Failed { exit: 1 });
    assert_eq!(core.outcome(run, "s"), Some(Outcome::Failed { exit: 1 }));
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
}

#[test]
fn a_step_that_lost_three_workers_is_poison() {
    let mut core = TestCore::new();
    let (run, _) = core.submit(vec![step("s")]);
    for (attempt, worker) in [(1, "a"), (2, "b"), (3, "c")] {
        assert_eq!(core.join(worker, "e", 1).jobs().len(), 1);
        core.accept(worker, &claim(run, "s", attempt));
        core.ticks(30);
        if attempt < 3 {
            assert!(core.wake().jobs().is_empty(), "no worker is alive");
        }
    }
    let outcome = core.outcome_text(run, "s");
    assert!(outcome.starts_with("infra{lease, poison: 3 workers were lost"), "{outcome}");
    assert!(outcome.contains(": a, b, c;") && outcome.contains("longshore retry RUN --only infra"), "{outcome}");
    // The user retries the run. Workers that were lost earlier no longer count against the step, and are not listed
    // again.
    core.retry(run, &[]);
    for attempt in 4..=6 {
        core.restart_worker("c", Vec::new());
        core.accept("c", &claim(run, "s", attempt));
        core.ticks(30);
        if attempt < 6 {
            core.wake();
        }
    }
    let outcome = core.outcome_text(run, "s");
    assert!(outcome.contains(": c, c, c;"), "{outcome}");
}

#[test]
fn a_worker_that_cancels_an_attempt_on_its_own_is_at_fault() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let end = core.run("a", &claim(run, "s", 1), Outcome::Cancelled { by: CancelledBy::User });
    assert!(end.has("retried") && !end.has("settled"));
}

#[test]
fn a_worker_that_keeps_no_files_for_the_next_step_is_at_fault() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
    let end = core.run("a", &claim(run, "s", 1), Outcome::Passed);
    assert!(end.has("retried") && end.settled().is_empty());
    assert!(!end.has("dispatched"));
}
