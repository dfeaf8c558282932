//! Concurrency groups: how many of their steps run at a time, in which order, and when a place becomes free (P11).

use longshore_core::Decision;
use longshore_pipeline::PlannedStep;
use longshore_protocol::Outcome;
use longshore_protocol::outcome::CancelledBy;

use crate::harness::{
    FAILED, NOTHING, ReadDecision, TestCore, after, child, claim, engine_failure, grouped, keep_going, step,
};

/// The names of the steps that are dispatched.
fn dispatched(decision: &Decision) -> Vec<String> {
    decision.jobs().iter().map(|(_, job)| job.step.to_string()).collect()
}

/// Three steps of a group that runs one at a time.
fn s_t_u() -> Vec<PlannedStep> {
    ["s", "t", "u"].map(|name| grouped(1, step(name))).into()
}

#[test]
fn one_step_of_a_group_runs_at_a_time_across_all_runs_of_a_tenant() {
    let mut core = TestCore::new();
    core.join("a", "e", 9);
    let (first, submitted) = core.submit(vec![grouped(1, step("s")), grouped(1, step("t")), step("free")]);
    assert_eq!(dispatched(&submitted), ["s", "free"]);
    let (second, submitted) = core.submit(vec![grouped(1, step("v"))]);
    assert_eq!(dispatched(&submitted), NOTHING);
    let (_, submitted) = core.submit_for("other", vec![grouped(1, step("w"))]);
    assert_eq!(dispatched(&submitted), ["w"], "the group of another tenant");
    assert_eq!(dispatched(&core.run("a", &claim(first, "s", 1), Outcome::Passed)), ["t"], "it is older than v");
    assert_eq!(dispatched(&core.run("a", &claim(first, "t", 1), Outcome::Passed)), ["v"]);
    assert!(core.run("a", &claim(second, "v", 1), Outcome::Passed).has("run_settled"));
}

#[test]
fn p11_a_cancelled_step_keeps_its_place_until_its_owner_reports_the_end_or_is_lost() {
    for lost in [false, true] {
        let mut core = TestCore::new();
        core.join("a", "e", 3);
        core.join("b", "f", 3);
        let (run, _) = core.submit(s_t_u());
        let (other, _) = core.submit(vec![grouped(1, step("v"))]);
        core.accept("a", &claim(run, "s", 1));
        assert_eq!(dispatched(&core.cancel(run)), NOTHING, "s may still run");
        let next = if lost {
            let mut all = Vec::new();
            for _ in 0..31 {
                core.heartbeat("b", Vec::new());
                all.extend(dispatched(&core.ticks(1)));
            }
            all
        } else {
            dispatched(&core.finish("a", &claim(run, "s", 1), Outcome::Cancelled { by: CancelledBy::User }))
        };
        assert_eq!(next, ["v"], "lost: {lost}");
        assert!(core.run_outcome(other).is_none());
    }
}

#[test]
fn a_step_gives_up_its_place_during_a_backoff_and_waits_for_one_again() {
    let mut core = TestCore::new();
    core.join("a", "e", 9);
    let (run, _) = core.submit(s_t_u());
    assert_eq!(dispatched(&core.run("a", &claim(run, "s", 1), engine_failure())), ["t"]);
    assert_eq!(dispatched(&core.wake()), NOTHING);
    assert_eq!(dispatched(&core.run("a", &claim(run, "t", 1), Outcome::Passed)), ["u"]);
    assert_eq!(dispatched(&core.run("a", &claim(run, "u", 1), Outcome::Passed)), ["s"]);
}

#[test]
fn the_steps_of_a_group_go_by_priority_and_then_by_age() {
    let mut core = TestCore::new();
    core.join("a", "e", 9);
    let (run, _) = core.submit(vec![grouped(1, step("s")), grouped(1, step("old"))]);
    core.now += 1_000;
    let urgent = PlannedStep { priority: 1, ..grouped(1, step("urgent")) };
    let (later, _) = core.submit(vec![grouped(1, step("young")), urgent]);
    assert_eq!(dispatched(&core.run("a", &claim(run, "s", 1), Outcome::Passed)), ["urgent"]);
    assert_eq!(dispatched(&core.run("a", &claim(later, "urgent", 1), Outcome::Passed)), ["old"]);
    assert_eq!(dispatched(&core.run("a", &claim(run, "old", 1), Outcome::Passed)), ["young"]);
}

#[test]
fn as_many_steps_run_as_the_group_allows_also_after_a_restart() {
    let mut core = TestCore::new();
    core.join("a", "e", 9);
    let (run, submitted) = core.submit((0..5).map(|n| grouped(2, step(&format!("s{n}")))).collect());
    assert_eq!(submitted.jobs().len(), 2);
    core.restart();
    assert_eq!(core.run("a", &claim(run, "s0", 1), Outcome::Passed).jobs().len(), 1);
}

#[test]
fn a_child_in_the_group_of_its_parent_waits_for_neither_its_parent_nor_a_rebuild() {
    let mut core = TestCore::new();
    core.join("a", "e", 9);
    let (run, _) = core.submit(vec![grouped(1, step("s")), grouped(1, child("t", "s"))]);
    assert_eq!(dispatched(&core.park("a", &claim(run, "s", 1), "c")), ["t"]);
    // The rebuild takes the place that `t` gave up.
    assert_eq!(dispatched(&core.files_not_found("a", &claim(run, "t", 1))), ["s"]);
}

#[test]
fn skipped_and_cancelled_steps_take_no_place() {
    let mut core = TestCore::new();
    core.join("a", "e", 9);
    let steps = vec![keep_going(step("bad")), grouped(1, after("s", &["bad"])), grouped(1, step("t"))];
    let (run, _) = core.submit(steps);
    let (later, _) = core.submit(vec![grouped(1, step("v"))]);
    core.run("a", &claim(run, "bad", 1), FAILED);
    assert_eq!(dispatched(&core.run("a", &claim(run, "t", 1), Outcome::Passed)), ["v"], "s was skipped");
    // No worker has claimed `v`, so its job is withdrawn, and its place is free at once.
    assert!(core.cancel(later).has("run_settled"));
    assert_eq!(dispatched(&core.submit(vec![grouped(1, step("w"))]).1), ["w"]);
}
