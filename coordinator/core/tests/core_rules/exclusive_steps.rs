//! Exclusive steps (P18): only the owner may start one, on the core's `go`, and no such step runs twice.

use longshore_core::journal::{Input, RetryCause};
use longshore_pipeline::PlannedStep;
use longshore_protocol::control::Control;
use longshore_protocol::event::{AttemptId, AttemptRecord};
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::job::{Handover, StepSpec};
use longshore_protocol::outcome::{CancelledBy, InfraCause, InfraStage};
use longshore_protocol::{Outcome, RunId};

use crate::harness::{
    ReadDecision, TestCore, abandon, cancel, cancel_at_once, child, claim, files_of, finished, finished_record,
    preparing, rebuild, running, snapshot, step, to,
};

fn exclusive(step: PlannedStep) -> PlannedStep {
    PlannedStep { spec: StepSpec { exclusive: true, ..step.spec.clone() }, ..step }
}

/// Workers `a` and `b`, and an exclusive step whose job is on the pool's queue.
fn with_exclusive_job() -> (TestCore, RunId, AttemptId) {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    core.join("b", "f", 2);
    let (run, _) = core.submit(vec![exclusive(step("s"))]);
    (core, run, claim(run, "s", 1))
}

fn go(worker: &str, claim: &AttemptId) -> (String, Control) {
    to(worker, Control::Go { claim: claim.clone() })
}

/// Confirms that the heartbeat with this stamp renewed the lease.
fn confirm_lease(worker: &str, stamp_ms: u64, claim: &AttemptId) -> (String, Control) {
    to(worker, Control::Heard { stamp_ms, claims: vec![claim.clone()] })
}

/// Sends a heartbeat with this stamp, and returns the commands that answer it.
fn answers(
    core: &mut TestCore,
    worker: &'static str,
    stamp_ms: u64,
    attempts: Vec<AttemptRecord>,
) -> Vec<(String, Control)> {
    let heartbeat = Heartbeat { stamp_ms, ..core.new_heartbeat(worker, attempts) };
    core.input(&Input::Heartbeat(heartbeat)).commands()
}

#[test]
fn p18_only_the_owner_gets_a_go() {
    let (mut core, _, s) = with_exclusive_job();
    assert_eq!(core.accept("a", &s).commands(), [go("a", &s)]);
    assert_eq!(core.accept("b", &s).commands(), [abandon("b", &s)]);
    assert_eq!(answers(&mut core, "b", 1, vec![preparing(&s)]), [abandon("b", &s)]);
    // Its job may arrive a second time (P3). After the end of the attempt, nobody may start it again.
    core.finish("a", &s, Outcome::Passed);
    assert_eq!(core.accept("a", &s).commands(), [cancel_at_once("a", &s)]);
    assert_eq!(core.accept("b", &s).commands(), [abandon("b", &s)]);
    // Other steps start without a go.
    let (other, _) = core.submit(vec![step("s")]);
    assert_eq!(core.accept("a", &claim(other, "s", 1)).commands(), []);
}

#[test]
fn p18_a_go_renews_the_whole_lease() {
    let (mut core, _, s) = with_exclusive_job();
    core.ticks(29); // without a heartbeat
    assert_eq!(core.accept("a", &s).commands(), [go("a", &s)]);
    assert!(!core.ticks(29).has("ended"));
    let lost = core.ticks(1);
    assert!(lost.has("ended") && lost.jobs().is_empty(), "{:?}", lost.entry_types());
}

#[test]
fn p18_a_claim_in_a_heartbeat_gets_a_go_too() {
    let (mut core, _, s) = with_exclusive_job();
    assert_eq!(answers(&mut core, "a", 5, vec![preparing(&s)]), [go("a", &s), confirm_lease("a", 5, &s)]);
    assert_eq!(core.accept("a", &s).commands(), [go("a", &s)]);
}

#[test]
fn p18_a_go_is_repeated_until_the_command_starts_unless_it_would_come_too_late() {
    let (mut core, _, s) = with_exclusive_job();
    core.accept("a", &s);
    core.ticks(19);
    assert_eq!(answers(&mut core, "a", 5, vec![preparing(&s)]), [go("a", &s), confirm_lease("a", 5, &s)]);
    core.ticks(1);
    assert_eq!(answers(&mut core, "a", 6, vec![preparing(&s)]), [confirm_lease("a", 6, &s)], "too late");
    // After the worker restarts, the time limit starts again from its `hello`.
    assert_eq!(core.restart_worker("a", vec![preparing(&s)]).commands(), [go("a", &s)]);
    core.start_in("a", &s, "c");
    assert_eq!(answers(&mut core, "a", 7, vec![preparing(&s)]), [confirm_lease("a", 7, &s)], "it has started");
}

#[test]
fn p18_the_lease_is_confirmed_to_owners_of_exclusive_attempts_only() {
    let (mut core, _, s) = with_exclusive_job();
    let (other, _) = core.submit(vec![step("s")]);
    let other = claim(other, "s", 1);
    core.accept("a", &s);
    core.accept("b", &other);
    core.start_in("a", &s, "c");
    assert_eq!(answers(&mut core, "a", 70, vec![running(&s)]), [confirm_lease("a", 70, &s)]);
    assert_eq!(answers(&mut core, "b", 71, vec![running(&other)]), []);
    // A heartbeat that overtook an event renews the lease as well.
    let mut early = core.new_heartbeat("a", vec![running(&s)]);
    early.last_event += 1;
    early.stamp_ms = 72;
    assert_eq!(core.input(&Input::Heartbeat(early)).commands(), [confirm_lease("a", 72, &s)]);
    // After the end of the attempt, nothing depends on the lease.
    core.finish("a", &s, Outcome::Passed);
    let ended = answers(&mut core, "a", 73, vec![finished_record(finished(&s, Outcome::Passed))]);
    assert!(!ended.iter().any(|(_, control)| matches!(control, Control::Heard { .. })));
}

#[test]
fn p18_a_lost_attempt_is_retried_only_after_the_lease_and_its_old_owner_must_abandon_it() {
    let (mut core, run, s) = with_exclusive_job();
    core.accept("a", &s);
    core.start_in("a", &s, "c");
    assert!(core.ticks(29).jobs().is_empty());
    core.heartbeat("b", vec![]);
    core.ticks(1);
    assert_eq!(core.wake().dispatched(), [claim(run, "s", 2)]);
    let second = claim(run, "s", 2);
    assert_eq!(core.accept("b", &second).commands(), [go("b", &second)]);
    assert_eq!(answers(&mut core, "a", 9, vec![running(&s)]), [abandon("a", &s)]);
}

#[test]
fn p18_a_cancelled_attempt_gets_no_go() {
    let (mut core, run, s) = with_exclusive_job();
    answers(&mut core, "a", 1, vec![preparing(&s)]);
    core.cancel(run);
    assert_eq!(core.accept("a", &s).commands(), []);
    let answers = answers(&mut core, "a", 2, vec![preparing(&s)]);
    assert_eq!(answers, [cancel("a", &s, CancelledBy::User), confirm_lease("a", 2, &s)], "the attempt has not ended");
}

#[test]
fn p18_a_go_that_came_too_late_is_charged_to_nobody() {
    let (mut core, run, _) = with_exclusive_job();
    for attempt in 1..=10 {
        let void = Outcome::infra(InfraStage::Claim, InfraCause::GoVoid);
        core.run("a", &claim(run, "s", attempt), void);
        assert_eq!(core.wake().dispatched(), [claim(run, "s", attempt + 1)]);
    }
    assert_eq!(core.retry_causes(), [RetryCause::GoVoid; 10]);
}

#[test]
fn p18_the_files_of_an_exclusive_step_are_committed_if_a_child_needs_them() {
    let handover = |steps: Vec<PlannedStep>| {
        let mut core = TestCore::new();
        core.join("a", "e", 2);
        core.submit(steps).1.first_job().handover
    };
    assert_eq!(handover(vec![exclusive(step("s")), child("t", "s")]), Handover::Snapshot);
    assert_eq!(handover(vec![exclusive(step("s"))]), Handover::Nothing);
}

#[test]
fn p18_p20_the_lost_files_of_an_exclusive_step_are_not_rebuilt() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![exclusive(step("s")), child("t", "s"), child("u", "t")]);
    let t = claim(run, "t", 1);
    assert_eq!(core.commit("a", &claim(run, "s", 1)).dispatched(), [claim(run, "t", 1)]);
    let lost = core.files_not_found("a", &t);
    assert!(!lost.has("remake_begun") && lost.has("left_lost"), "{:?}", lost.entry_types());
    let why = "s is exclusive, so its files are not rebuilt: t did not find them";
    let lineage = Outcome::infra(InfraStage::Prepare, InfraCause::Lineage.with(why));
    let skipped = Outcome::Skipped { because: "t".to_owned() };
    assert_eq!(lost.settled(), [(t.execution, lineage), (claim(run, "u", 1).execution, skipped)]);
    assert_eq!(core.outcome(run, "s"), Some(Outcome::Passed));
}

#[test]
fn p18_p20_an_exclusive_step_does_not_run_again_for_the_rebuild_of_its_child() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![exclusive(step("s")), child("t", "s"), child("u", "t")]);
    let s = claim(run, "s", 1);
    core.commit("a", &s);
    core.park("a", &claim(run, "t", 1), "c");
    // The rebuild of `t` starts from the files of `s`, and these are gone too.
    let lost = core.files_not_found("a", &claim(run, "u", 1));
    assert_eq!(lost.dispatched(), [rebuild(run, "t", 1, 1)]);
    assert_eq!(lost.first_job().base, files_of(&s, Some(snapshot(&s))));
    let lost = core.files_not_found("a", &rebuild(run, "t", 1, 1));
    assert!(!lost.has("remake_begun"), "{:?}", lost.entry_types());
    assert_eq!(core.outcome(run, "u"), Some(Outcome::infra(InfraStage::Prepare, InfraCause::Lineage)));
}
