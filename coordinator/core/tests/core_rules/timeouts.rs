//! Timeouts that the coordinator keeps: of a whole run, and of a step that waits for a worker (`queue_timeout`).

use longshore_core::journal::{Input, RunOutcome};
use longshore_pipeline::{Pipeline, PlannedStep};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::{Outcome, RunId};

use crate::harness::{
    NOTHING, ReadDecision, TestCore, abandon, after, cancel, child, claim, engine_failure, grouped, keep_going,
    pipeline, rebuild, step,
};

/// Submits a run with a timeout of a minute.
fn submit_with_timeout(core: &mut TestCore, steps: Vec<PlannedStep>) -> RunId {
    let run = RunId::new();
    core.submit_pipeline(run, "t", Pipeline { timeout_ms: Some(60_000), ..pipeline(steps) });
    run
}

/// Gives the step a `queue_timeout` of a minute.
fn with_queue_timeout(step: PlannedStep) -> PlannedStep {
    PlannedStep { queue_timeout_ms: Some(60_000), ..step }
}

#[test]
fn p11_a_run_is_cancelled_after_its_timeout_and_its_owners_end_its_running_steps() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let steps = vec![step("s"), keep_going(step("keeps-going")), after("after", &["s"])];
    let run = submit_with_timeout(&mut core, steps);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    core.restart();
    assert_eq!(core.next_wakeup(), Some(core.now + 60_000), "it counts from the submission, also after a restart");
    let late = core.wake();
    assert_eq!(late.commands(), [cancel("a", &s, CancelledBy::RunTimeout)]);
    assert_eq!(late.settled().len(), 2, "unclaimed steps never start");
    assert!(core.run_summary(run).unwrap().cancelling);
    let end = core.finish("a", &s, Outcome::Cancelled { by: CancelledBy::RunTimeout });
    assert!(end.has("run_settled"));
    let outcome = core.run_outcome(run).unwrap();
    assert_eq!((outcome, outcome.exit_code(), outcome.to_string().as_str()), (RunOutcome::TimedOut, 1, "timed_out"));
    assert_eq!(core.outcome_text(run, "s"), "cancelled by the run's timeout");
    assert_eq!(core.next_wakeup(), None);
}

#[test]
fn a_runs_timeout_changes_nothing_once_the_run_is_settled_or_cancelled() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let run = submit_with_timeout(&mut core, vec![step("s")]);
    core.run("a", &claim(run, "s", 1), Outcome::Passed);
    assert_eq!(core.next_wakeup(), None);
    core.now += 100_000;
    assert_eq!(core.input(&Input::WakeUp).entry_types(), NOTHING);
    // The user cancels a run before its timeout: it counts as cancelled, not as timed out.
    let run = submit_with_timeout(&mut core, vec![step("s")]);
    core.accept("a", &claim(run, "s", 1));
    core.cancel(run);
    assert_eq!(core.wake().entry_types(), NOTHING);
    core.finish("a", &claim(run, "s", 1), Outcome::Cancelled { by: CancelledBy::User });
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Cancelled));
}

#[test]
fn a_step_that_no_worker_claims_in_time_is_not_retried_and_its_outcome_has_a_hint() {
    for has_worker in [false, true] {
        let mut core = TestCore::new();
        if has_worker {
            core.join("a", "e", 1);
        }
        let (run, _) = core.submit(vec![with_queue_timeout(step("s"))]);
        assert_eq!(core.next_wakeup(), Some(core.now + 60_000));
        assert_eq!(core.wake().entry_types(), ["ended", "settled", "run_settled"]);
        let outcome = core.outcome_text(run, "s");
        assert!(outcome.starts_with("infra{queue, no worker claimed it within its queue_timeout of 1m"), "{outcome}");
        assert_eq!(outcome.contains("no live worker"), !has_worker, "{outcome}");
        assert_eq!(core.run_outcome(run), Some(RunOutcome::Infra));
        if has_worker {
            // Its job is still on the queue, and the worker claims it too late.
            let s = claim(run, "s", 1);
            assert_eq!(core.accept("a", &s).commands(), [abandon("a", &s)]);
        }
    }
}

#[test]
fn p20_a_queue_timeout_does_not_count_while_the_parents_files_are_rebuilt() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.join("b", "f", 1);
    let (run, _) = core.submit(vec![step("s"), with_queue_timeout(child("t", "s"))]);
    core.commit("a", &claim(run, "s", 1));
    assert!(core.files_not_found("a", &claim(run, "t", 1)).has("remake_begun"));
    let rebuild = rebuild(run, "s", 1, 1);
    core.accept("a", &rebuild);
    core.now += 500_000;
    assert!(!core.input(&Input::WakeUp).has("ended"), "it cannot start without the files");
    core.commit("a", &rebuild);
    let rebuilt_at = core.now;
    core.restart();
    assert_eq!(core.next_wakeup(), Some(rebuilt_at + 60_000));
    assert!(core.wake().has("ended"));
}

#[test]
fn a_queue_timeout_counts_from_the_moment_a_step_is_ready_until_a_worker_claims_it() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), with_queue_timeout(child("t", "s"))]);
    core.accept("a", &claim(run, "s", 1));
    core.now += 500_000;
    core.input(&Input::WakeUp);
    core.finish_parked("a", &claim(run, "s", 1));
    let ready_at = core.now;
    core.restart();
    assert_eq!(core.next_wakeup(), Some(ready_at + 60_000), "the time of its parent does not count");
    core.accept("a", &claim(run, "t", 1));
    core.now += 500_000;
    assert_eq!(core.input(&Input::WakeUp).entry_types(), NOTHING, "a claimed step may take longer");
    // Each retry has the whole timeout again.
    core.finish("a", &claim(run, "t", 1), engine_failure());
    core.wake();
    assert_eq!(core.next_wakeup(), Some(core.now + 60_000));
}

#[test]
fn a_queue_timeout_names_the_concurrency_group_that_was_full() {
    let mut core = TestCore::new();
    core.join("a", "e", 9);
    let (run, _) = core.submit(vec![grouped(1, step("s")), with_queue_timeout(grouped(1, step("t")))]);
    core.accept("a", &claim(run, "s", 1));
    core.wake();
    let outcome = core.outcome_text(run, "t");
    assert!(outcome.contains("concurrency group g was full"), "{outcome}");
}

#[test]
fn time_that_the_clock_skips_counts_for_no_timeout() {
    const HOUR_MS: u64 = 3_600_000;
    for restarts in [false, true] {
        let mut core = TestCore::new();
        let timed = submit_with_timeout(&mut core, vec![step("s")]);
        let (queued, _) = core.submit(vec![with_queue_timeout(step("s"))]);
        core.now += 20_000 + HOUR_MS;
        assert_eq!(core.input(&Input::ClockJumped { by_ms: HOUR_MS.cast_signed() }).entry_types(), ["clock_jumped"; 2]);
        if restarts {
            core.restart();
        }
        assert_eq!(core.next_wakeup(), Some(core.now + 40_000));
        core.wake();
        assert_eq!(core.run_outcome(timed), Some(RunOutcome::TimedOut));
        assert!(core.outcome_text(queued, "s").contains("queue_timeout"));
    }
}
