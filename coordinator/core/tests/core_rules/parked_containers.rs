//! A parked container is one that is kept after its step ends. Tests which step continues in it, and when it is removed
//! (P19).

use longshore_core::journal::{Input, JobQueue};
use longshore_protocol::control::Control;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::job::Handover;
use longshore_protocol::{Fence, Outcome, RunId, SnapshotId};

use crate::harness::{
    FAILED, ReadDecision, TestCore, after, child, child_after, claim, files_of, own_queue, running, step, to,
    with_cache_key, worker_id,
};

#[test]
fn p19_files_that_exist_only_in_a_parked_container_are_used_by_its_worker() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.join("b", "e", 9);
    let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
    let s = claim(run, "s", 1);
    let parked = core.park("a", &s, "c-s");
    assert_eq!(parked.queues(), [own_queue("a")]);
    assert_eq!(parked.first_job().base, files_of(&s, None));
    let attempt = &core.view(run, "s").attempts[0];
    assert!(attempt.parked && attempt.snapshot.is_none());
}

/// Runs a step on worker `a`, with its container parked and committed. Returns the queues of its children's jobs.
fn fork(core: &mut TestCore, children: usize) -> (RunId, Vec<JobQueue>) {
    let children = (0..children).map(|n| child(&format!("t{n}"), "s"));
    let (run, _) = core.submit(std::iter::once(step("s")).chain(children).collect());
    (run, core.park_and_commit("a", &claim(run, "s", 1), "c-s").queues())
}

#[test]
fn p19_the_owner_of_the_parked_container_goes_first_unless_only_others_have_a_free_slot() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    core.join("b", "e", 9);
    core.join("c", "elsewhere", 9);
    let [a, b] = ["a", "b"].map(own_queue);
    assert_eq!(fork(&mut core, 4).1, [a.clone(), a.clone(), b.clone(), b.clone()], "a has two slots");

    let mut core = TestCore::new();
    core.join("b", "e", 1);
    core.join("a", "e", 2);
    let (run, queues) = fork(&mut core, 4);
    assert_eq!(queues, [a.clone(), a, b], "one job for each slot");
    core.accept("b", &claim(run, "t2", 1));
    let queues = core.accept("a", &claim(run, "t0", 1)).queues();
    assert_eq!(queues, [own_queue("a")], "if every worker is busy, the container is worth the wait");
}

#[test]
fn p19_a_container_that_a_child_took_is_not_released() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s"), child("u", "t")]);
    core.park("a", &claim(run, "s", 1), "c");
    let taken = core.park("a", &claim(run, "t", 1), "c");
    assert_eq!(taken.released(), [], "it belongs to `t` now");
    assert_eq!(taken.entry_types(), ["heard", "ended", "log_closed", "settled", "dispatched"]);
}

#[test]
fn p19_a_container_that_no_child_took_is_released_after_its_last_child() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
    let s = claim(run, "s", 1);
    core.park("a", &s, "c-s");
    // The container did not fit the child, so the worker committed it and restored the snapshot into another one.
    let last = core.run_in("a", &claim(run, "t", 1), "c-t", Outcome::Passed);
    assert_eq!(last.released(), [("a".to_owned(), s.clone())]);
    // The snapshot's name is derived from the attempt's `Fence`.
    let fence = Fence { execution: s.execution, attempt: s.attempt, owner: worker_id("a") };
    let snapshot = SnapshotId::ephemeral(&fence);
    assert!(last.commands().contains(&to("a", Control::RemoveSnapshot { snapshot })));
}

#[test]
fn p19_after_the_last_child_the_container_is_released_and_the_snapshot_removed_unless_cached() {
    for cached in [false, true] {
        let mut core = TestCore::new();
        core.join("a", "e", 1);
        let s = if cached { with_cache_key(step("s")) } else { step("s") };
        let (run, _) = core.submit(vec![s, child("t", "s")]);
        core.park_and_commit("a", &claim(run, "s", 1), "c-s");
        let last = core.run("a", &claim(run, "t", 1), Outcome::Passed);
        let is_removal = |(_, control): &&(String, Control)| matches!(control, Control::RemoveSnapshot { .. });
        let removed = last.commands().iter().filter(is_removal).count();
        assert_eq!((last.released().len(), removed), (1, usize::from(!cached)));
    }
}

#[test]
fn p19_cancelling_a_run_releases_its_parked_containers() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), step("slow"), child_after("t", "s", "slow")]);
    let s = claim(run, "s", 1);
    core.park("a", &s, "c-s");
    assert_eq!(core.cancel(run).released(), [("a".to_owned(), s)]);
}

#[test]
fn p19_a_container_is_released_at_once_if_the_children_were_cancelled_before() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    let (run, _) = core.submit(vec![step("s"), step("bad"), child("t", "s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    core.run("a", &claim(run, "bad", 1), FAILED);
    assert_eq!(core.finish_parked("a", &s).released(), [("a".to_owned(), s)]);
}

#[test]
fn p7_every_heartbeat_releases_the_parked_containers_that_no_step_needs() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    core.join("b", "e", 4);
    let (run, _) = core.submit(vec![step("s"), step("slow"), child_after("t", "s", "slow")]);
    let s = claim(run, "s", 1);
    let slow = claim(run, "slow", 1);
    core.park("a", &s, "c-s");
    core.accept("a", &slow);
    // Step `t` needs the first container. The second container's attempt has not ended. The third container belongs to
    // an unknown run.
    let unknown = claim(RunId::new(), "s", 1);
    core.has_parked("a", vec![s.clone(), slow.clone(), unknown.clone()]);
    assert_eq!(core.heartbeat("a", vec![running(&slow)]).released(), [("a".to_owned(), unknown)]);
    // Worker `b` owns neither attempt.
    core.has_parked("b", vec![s.clone(), slow.clone()]);
    assert_eq!(core.heartbeat("b", vec![]).released().len(), 2);
    // A command may be lost, so it is repeated as long as the worker reports the container.
    assert_eq!(core.cancel(run).released().len(), 1);
    for _ in 0..2 {
        let released = core.heartbeat("a", vec![running(&slow)]).released();
        assert!(released.contains(&("a".to_owned(), s.clone())));
    }
}

#[test]
fn p7_a_heartbeat_from_before_a_child_took_the_container_does_not_remove_its_siblings_files() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s"), child("u", "s")]);
    let s = claim(run, "s", 1);
    let t = claim(run, "t", 1);
    core.park_and_commit("a", &s, "c");
    core.has_parked("a", vec![s]);
    let before = core.new_heartbeat("a", vec![]);
    core.accept("a", &t);
    core.start_in("a", &t, "c");
    assert_eq!(core.input(&Input::Heartbeat(before)).released(), []);
}

#[test]
fn p7_a_heartbeat_that_overtook_an_event_releases_nothing() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), after("t", &["s"])]);
    core.has_parked("a", vec![claim(run, "s", 1)]);
    let heartbeat = core.new_heartbeat("a", vec![]);
    let early = Heartbeat { last_event: heartbeat.last_event + 1, ..heartbeat };
    assert_eq!(core.input(&Input::Heartbeat(early)).commands(), []);
}

#[test]
fn a_worker_is_shown_with_the_number_of_its_parked_containers() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, submitted) = core.submit(vec![step("s"), child("t", "s")]);
    assert_eq!(submitted.first_job().handover, Handover::Live);
    let s = claim(run, "s", 1);
    core.park("a", &s, "c-s");
    core.has_parked("a", vec![s]);
    core.heartbeat("a", vec![]);
    assert_eq!(core.workers()[0].parked, 1);
}
