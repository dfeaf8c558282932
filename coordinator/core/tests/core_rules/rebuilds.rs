//! Lost files of a step are rebuilt, and nothing else about that step changes (P20).

use longshore_core::journal::{RetryCause, RunOutcome};
use longshore_core::view::StepPhase;
use longshore_pipeline::{PlannedStep, SnapshotRule};
use longshore_protocol::job::{Base, Handover, StepSpec};
use longshore_protocol::outcome::{CancelledBy, InfraCause, InfraStage};
use longshore_protocol::{Outcome, RunId};

use crate::harness::{
    FAILED, ReadDecision, TestCore, abandon, after, cancel, child, child_after, claim, engine_failure, files_of,
    own_queue, pool_queue, rebuild, running, snapshot, step, with_cache_key, with_retries, worker_id,
};

/// The outcome of a step whose parent's files cannot be rebuilt.
fn lineage() -> Outcome {
    Outcome::infra(InfraStage::Prepare, InfraCause::Lineage)
}

/// Sets up a chain of steps on worker `a`. All but the last step have run in container `c`, and the last step has been
/// dispatched.
fn parked_chain(steps: Vec<PlannedStep>) -> (TestCore, RunId) {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let names: Vec<String> = steps.iter().map(|step| step.name.to_string()).collect();
    let (run, _) = core.submit(steps);
    for name in &names[..names.len() - 1] {
        core.park("a", &claim(run, name, 1), "c");
    }
    (core, run)
}

#[test]
fn p20_lost_files_are_rebuilt_and_nobody_is_charged() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s")]);
    let lost = core.files_not_found("a", &claim(run, "t", 1));
    let entry_types = ["heard", "ended", "left_lost", "log_closed", "retried", "remake_begun", "dispatched"];
    assert_eq!(lost.entry_types(), entry_types);
    assert_eq!(core.retry_causes(), [RetryCause::Lineage]);
    let rebuild = rebuild(run, "s", 1, 1);
    assert_eq!((lost.queues(), lost.dispatched()), (vec![pool_queue()], vec![rebuild.clone()]));
    let job = lost.first_job();
    assert_eq!((job.step.as_str(), job.handover), ("s", Handover::Live));
    assert_eq!(job.base, Base::Image { reference: "base".to_owned(), pinned: None });
    // The child waits for the rebuild, and then starts from its files.
    assert_eq!(core.view(run, "t").phase, StepPhase::Waiting);
    let rebuilt = core.park("a", &rebuild, "c2");
    assert_eq!((rebuilt.queues(), rebuilt.dispatched()), (vec![own_queue("a")], vec![claim(run, "t", 2)]));
    assert_eq!(rebuilt.first_job().base, files_of(&rebuild, None));
    let last = core.run_in("a", &claim(run, "t", 2), "c2", Outcome::Passed);
    assert_eq!((last.released(), core.run_outcome(run)), (vec![], Some(RunOutcome::Passed)));
}

#[test]
fn p20_a_rebuild_is_shown_beside_its_step_and_does_not_change_it() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s")]);
    let before = core.view(run, "s");
    core.files_not_found("a", &claim(run, "t", 1));
    let rebuild = rebuild(run, "s", 1, 1);
    core.park("a", &rebuild, "c2");
    core.run_in("a", &claim(run, "t", 2), "c2", Outcome::Passed);
    let after = core.view(run, "s");
    assert_eq!((&after.outcome, &after.attempts), (&before.outcome, &before.attempts));
    assert_eq!(after.rebuilds.len(), 1);
    let shown = &after.rebuilds[0];
    assert_eq!((shown.name.as_str(), shown.execution), ("s~1", rebuild.execution));
    assert_eq!((shown.attempts.len(), shown.because.as_deref()), (1, Some("t did not find them")));
    assert_eq!(core.log_name(&rebuild).unwrap().as_str(), "s~1");
    assert_eq!(core.log_name(&claim(run, "s", 1)).unwrap().as_str(), "s");
    assert_eq!(core.run_summary(run).unwrap().steps, 2);
}

#[test]
fn p20_a_child_that_fails_in_its_parents_container_is_retried_with_rebuilt_files() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s")]);
    core.run_in("a", &claim(run, "t", 1), "c", engine_failure());
    // P19: the core knows that the child took the container, so it does not send the next attempt there.
    let retried = core.wake();
    assert!(retried.has("left_lost"));
    assert_eq!(retried.dispatched(), [rebuild(run, "s", 1, 1)]);
    assert_eq!(core.park("a", &rebuild(run, "s", 1, 1), "c2").dispatched(), [claim(run, "t", 2)]);
    assert_eq!(core.retry_causes(), [RetryCause::Infra], "the failure is charged, the rebuild is not");
}

#[test]
fn p20_all_ancestors_are_rebuilt_up_to_the_image_if_their_files_are_lost_too() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s"), child("u", "t")]);
    // All three ran in one container, so neither `s` nor `t` has files of its own.
    core.run_in("a", &claim(run, "u", 1), "c", engine_failure());
    let retried = core.wake();
    let rebuilds = retried.entry_types().into_iter().filter(|entry_type| *entry_type == "remake_begun").count();
    assert_eq!((rebuilds, retried.dispatched()), (2, vec![rebuild(run, "s", 1, 1)]));
    let rebuilt = core.park("a", &rebuild(run, "s", 1, 1), "c2");
    assert_eq!(rebuilt.dispatched(), [rebuild(run, "t", 1, 1)]);
    assert_eq!(rebuilt.first_job().base, files_of(&rebuild(run, "s", 1, 1), None));
    let rebuilt = core.park("a", &rebuild(run, "t", 1, 1), "c2");
    assert_eq!((rebuilt.dispatched(), rebuilt.released()), (vec![claim(run, "u", 2)], vec![]));
    core.run("a", &claim(run, "u", 2), Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
}

#[test]
fn p20_files_are_rebuilt_three_times_and_their_fourth_loss_fails_the_child() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s")]);
    core.files_not_found("a", &claim(run, "t", 1));
    for n in 1..=3 {
        core.park("a", &rebuild(run, "s", n, 1), "c");
        let lost = core.files_not_found("a", &claim(run, "t", n + 1));
        assert_eq!(lost.dispatched().is_empty(), n == 3);
    }
    assert_eq!((core.outcome(run, "t"), core.run_outcome(run)), (Some(lineage()), Some(RunOutcome::Infra)));
    assert_eq!(core.retry_causes(), [RetryCause::Lineage; 4]);
}

#[test]
fn p20_a_rebuild_that_fails_by_the_users_fault_is_not_retried_and_fails_the_child() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![with_retries(5, step("s")), child("t", "s"), after("w", &["t"])]);
    core.park("a", &claim(run, "s", 1), "c");
    core.files_not_found("a", &claim(run, "t", 1));
    let failed = core.run("a", &rebuild(run, "s", 1, 1), FAILED);
    assert!(!failed.has("retried"), "the user's rule does not cover rebuilds");
    assert_eq!(core.outcome(run, "s"), Some(Outcome::Passed), "a settled outcome is final");
    assert_eq!(core.outcome(run, "t"), Some(lineage()));
    assert_eq!(core.outcome(run, "w"), Some(Outcome::Skipped { because: "t".to_owned() }));
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Infra));
}

#[test]
fn p20_a_rebuild_has_its_own_retries_after_the_fleets_faults() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s")]);
    core.files_not_found("a", &claim(run, "t", 1));
    for attempt in 1..=3 {
        core.run("a", &rebuild(run, "s", 1, attempt), engine_failure());
        assert_eq!(core.wake().dispatched(), [rebuild(run, "s", 1, attempt + 1)]);
    }
    core.run("a", &rebuild(run, "s", 1, 4), engine_failure());
    assert_eq!(core.outcome(run, "t"), Some(lineage()));
    assert_eq!(core.view(run, "s").rebuilds[0].attempts.len(), 4);
}

#[test]
fn p20_files_in_a_parked_container_are_rebuilt_elsewhere_once_its_worker_is_lost() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), step("slow"), child_after("t", "s", "slow")]);
    let s = claim(run, "s", 1);
    let slow = claim(run, "slow", 1);
    core.park("a", &s, "c");
    core.join("b", "f", 2);
    core.accept("b", &slow);
    for _ in 0..3 {
        core.ticks(10);
        core.heartbeat("b", vec![running(&slow)]);
    }
    let ready = core.finish("b", &slow, Outcome::Passed);
    assert_eq!(ready.dispatched(), [rebuild(run, "s", 1, 1)]);
    assert_eq!(core.retry_causes(), [], "nobody is charged");
    // If the owner returns, it must remove the container. The core repeats that command for as long as the owner
    // reports the container.
    assert_eq!(ready.released(), [("a".to_owned(), s.clone())]);
    core.has_parked("a", vec![s.clone()]);
    assert_eq!(core.heartbeat("a", vec![]).released(), [("a".to_owned(), s)]);
    core.park("b", &rebuild(run, "s", 1, 1), "c");
    core.run("b", &claim(run, "t", 1), Outcome::Passed);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Passed));
}

#[test]
fn p20_files_out_of_reach_are_not_given_up_while_no_worker_could_rebuild_them() {
    for committed in [true, false] {
        let mut core = TestCore::new();
        core.join("a", "e", 1);
        let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
        let park = if committed { TestCore::park_and_commit } else { TestCore::park };
        park(&mut core, "a", &claim(run, "s", 1), "c");
        assert!(core.ticks(30).has("lease_ended"));
        assert!(core.wake().entries.is_empty(), "the job of `t` was lost with the worker");
        assert_eq!(core.next_wakeup(), None, "`t` waits for a worker, not for a timer");
        core.restart(); // a new leader knows what waits
        assert_eq!(core.heartbeat("a", vec![]).dispatched(), [claim(run, "t", 2)], "the files are back");
    }
}

#[test]
fn p20_files_out_of_reach_are_rebuilt_as_soon_as_another_worker_joins() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
    core.commit("a", &claim(run, "s", 1));
    core.ticks(30);
    core.wake();
    assert_eq!(core.join("b", "f", 1).dispatched(), [rebuild(run, "s", 1, 1)]);
    assert_eq!(core.retry_causes(), [RetryCause::Gone], "no attempt was dispatched without the files");
    assert_eq!(core.commit("b", &rebuild(run, "s", 1, 1)).dispatched(), [claim(run, "t", 2)]);
}

#[test]
fn p20_a_child_whose_pool_can_never_reach_the_files_fails_after_the_fleets_retries() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let t = child("t", "s");
    let t = PlannedStep { spec: StepSpec { pool: "other".parse().unwrap(), ..t.spec.clone() }, ..t };
    let (run, _) = core.submit(vec![step("s"), t]);
    assert!(core.commit("a", &claim(run, "s", 1)).jobs().is_empty(), "its pool has no worker");
    core.join_pool("b", "f", "other");
    for _ in 0..3 {
        core.wake();
    }
    let why = "no worker of pool other uses Engine e, which has the files of s";
    let unreachable = Outcome::infra(InfraStage::Prepare, InfraCause::SnapshotLost.with(why));
    assert_eq!(core.outcome(run, "t"), Some(unreachable));
}

#[test]
fn p20_a_cancelled_run_settles_when_its_rebuild_has_ended() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s")]);
    core.files_not_found("a", &claim(run, "t", 1));
    let rebuild = rebuild(run, "s", 1, 1);
    core.accept("a", &rebuild);
    assert_eq!(core.cancel(run).commands(), [cancel("a", &rebuild, CancelledBy::User)]);
    assert!(core.outcome(run, "t").is_some());
    assert_eq!(core.run_outcome(run), None, "the rebuild still runs");
    core.finish("a", &rebuild, Outcome::Cancelled { by: CancelledBy::User });
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Cancelled));
    assert!(core.is_done(run) && core.open_logs().is_empty());
}

#[test]
fn p20_a_rebuild_is_cancelled_when_no_step_waits_for_it_any_more() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    let (run, _) = core.submit(vec![step("s"), step("bad"), child("t", "s")]);
    core.accept("a", &claim(run, "bad", 1));
    core.park("a", &claim(run, "s", 1), "c");
    core.files_not_found("a", &claim(run, "t", 1));
    let rebuild = rebuild(run, "s", 1, 1);
    core.accept("a", &rebuild);
    let failed = core.finish("a", &claim(run, "bad", 1), FAILED);
    let command = cancel("a", &rebuild, CancelledBy::Sibling("bad".to_owned()));
    assert!(failed.commands().contains(&command), "{:?}", failed.commands());
    // If the rebuild passes anyway, its container is removed at once.
    assert_eq!(core.finish_parked("a", &rebuild).released(), [("a".to_owned(), rebuild)]);
    assert_eq!(core.run_outcome(run), Some(RunOutcome::Failed));
}

#[test]
fn p20_a_child_that_misses_the_old_files_does_not_cause_a_second_rebuild() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    let (run, _) = core.submit(vec![step("s"), child("t", "s"), child("u", "s")]);
    core.commit("a", &claim(run, "s", 1));
    let lost = core.files_not_found("a", &claim(run, "t", 1));
    assert_eq!(lost.first_job().handover, Handover::Snapshot, "two children wait for the files");
    let rebuild = rebuild(run, "s", 1, 1);
    assert_eq!(core.commit("a", &rebuild).dispatched(), [claim(run, "t", 2)]);
    let missed = core.files_not_found("a", &claim(run, "u", 1));
    assert!(!missed.has("left_lost") && !missed.has("remake_begun"));
    assert_eq!(missed.dispatched(), [claim(run, "u", 2)]);
    assert_eq!(missed.first_job().base, files_of(&rebuild, Some(snapshot(&rebuild))));
}

#[test]
fn p20_a_rebuild_keeps_its_files_as_its_step_would() {
    let kept = |s: PlannedStep, t: PlannedStep| {
        let mut core = TestCore::new();
        core.join("a", "e", 3);
        let (run, _) = core.submit(vec![s, t]);
        core.commit("a", &claim(run, "s", 1));
        core.files_not_found("a", &claim(run, "t", 1)).first_job().handover
    };
    assert_eq!(kept(step("s"), child("t", "s")), Handover::Live);
    assert_eq!(kept(step("s"), with_retries(1, child("t", "s"))), Handover::Snapshot);
    let cached = kept(with_cache_key(step("s")), child("t", "s"));
    assert!(matches!(cached, Handover::Cached { .. }), "the cached files may still exist");
    let always = PlannedStep { snapshot: SnapshotRule::Always, ..step("s") };
    assert_eq!(kept(always, child("t", "s")), Handover::Always, "people may look at the files");
}

#[test]
fn p11_a_rebuild_whose_worker_is_lost_is_retried_like_any_attempt() {
    let (mut core, run) = parked_chain(vec![step("s"), child("t", "s")]);
    core.files_not_found("a", &claim(run, "t", 1));
    let first = rebuild(run, "s", 1, 1);
    core.accept("a", &first);
    core.ticks(30);
    core.join("b", "f", 1);
    assert_eq!(core.wake().dispatched(), [rebuild(run, "s", 1, 2)]);
    assert_eq!(core.finish("a", &first, Outcome::Passed).commands(), [abandon("a", &first)], "P12: it is stale");
    assert_eq!(core.park("b", &rebuild(run, "s", 1, 2), "c").dispatched(), [claim(run, "t", 2)]);
    assert_eq!(core.view(run, "s").rebuilds[0].attempts[1].worker, Some(worker_id("b")));
}

#[test]
fn a_worker_that_misses_the_files_of_a_parent_that_does_not_exist_is_at_fault() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    core.files_not_found("a", &claim(run, "s", 1));
    assert_eq!(core.retry_causes(), [RetryCause::Infra]);
}
