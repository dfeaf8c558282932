//! Transfers, cache records and followers under faults, and where runs share only a part of their steps.

use longshore_core::Decision;
use longshore_core::journal::{Entry, Input};
use longshore_pipeline::{Pipeline, PlannedStep, SnapshotRule};
use longshore_protocol::event::AttemptId;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{Attempt, Fence, InfraStage, Outcome, RunId, SnapshotId};

use crate::harness::{
    FAILED, ReadDecision, TestCore, after, cached, child, claim, finished, finished_record, image, location, orders,
    own_queue, pipeline, rebuild, step, with_cache_key, worker_id,
};

fn fork() -> Vec<PlannedStep> {
    vec![step("p"), child("x", "p"), child("y", "p"), child("z", "p")]
}

fn image_missing() -> Outcome {
    Outcome::infra(InfraStage::Prepare, InfraCause::ImageMissing)
}

/// A run whose step `s` could not get its image on the host `lacks`. The host `home` has since resolved the image.
fn run_with_scarce_image(core: &mut TestCore, lacks: &'static str, home: &'static str) -> (RunId, Decision) {
    let (run, _) = core.submit(vec![step("s")]);
    core.run(lacks, &claim(run, "s", 1), image_missing());
    core.wake();
    (run, core.resolve(home, run, Some(image())))
}

fn reports_full_disk(core: &mut TestCore, worker: &'static str) -> Decision {
    core.input(&Input::Heartbeat(Heartbeat { disk_full: true, ..core.new_heartbeat(worker, Vec::new()) }))
}

#[test]
fn a_step_that_needs_files_does_not_follow_one_that_keeps_none() {
    let always = PlannedStep { snapshot: SnapshotRule::Always, ..cached(step("p")) };
    for steps in [vec![always], vec![cached(step("p")), child("c", "p")]] {
        let mut core = TestCore::with_two_hosts(1);
        core.submit_resolved(vec![cached(step("p"))]);
        let (run, resolved) = core.submit_resolved(steps);
        assert_eq!(resolved.dispatched(), [claim(run, "p", 1)]);
    }
}

#[test]
fn a_late_result_on_the_old_files_of_a_cached_parent_is_not_reused_on_its_new_files() {
    let steps = || vec![cached(step("p")), cached(child("c", "p"))];
    let mut core = TestCore::with_two_hosts(2);
    let (_, old) = core.submit_resolved(steps());
    core.now += 1;
    let fresh = RunId::new();
    core.submit_pipeline(fresh, "t", Pipeline { no_cache: true, ..pipeline(vec![cached(step("p")), child("d", "p")]) });
    let new = core.resolve("a", fresh, Some(image()));
    core.now += 1;
    let on_old = core.pass_first("a", &old);
    core.pass_first("a", &on_old);
    core.pass_first("b", &new);

    let (run, resolved) = core.submit_resolved(steps());
    assert_eq!(core.snapshot_of(run, "p"), core.snapshot_of(fresh, "p"));
    assert_eq!(resolved.dispatched(), [claim(run, "c", 1)]);
}

#[test]
fn runs_that_found_one_image_on_different_hosts_do_not_pass_their_steps_back_and_forth() {
    let mut core = TestCore::with_two_hosts(1);
    core.join_host("c", 1, "default");
    core.join_host("d", 1, "default");
    let runs = [("b", 8), ("c", 20)].map(|(home, count)| {
        let rest = (0..count).map(|n| after(&format!("s{n}"), &["first"]));
        let (run, _) = core.submit([step("first")].into_iter().chain(rest).collect());
        core.run("d", &claim(run, "first", 1), image_missing());
        core.wake();
        core.resolve(home, run, Some(image()));
        run
    });
    core.has_snapshot("a", SnapshotId::of_image(image()));
    core.heartbeat("a", Vec::new());
    core.run("b", &claim(runs[0], "first", 2), Outcome::Passed);
    core.run("c", &claim(runs[1], "first", 2), Outcome::Passed);
    // Only `b` works, until it has nothing left.
    for at in 0.. {
        let Some((entry, _)) = core.journal.get(at).cloned() else { break };
        if let Entry::Dispatched { run, execution, attempt, queue, .. } = entry
            && queue == own_queue("b")
        {
            assert_eq!(run, runs[0]);
            core.run("b", &AttemptId { run, execution, attempt }, Outcome::Passed);
        }
    }
}

#[test]
fn a_host_that_lacked_an_image_counts_again_once_it_has_resolved_it() {
    let mut core = TestCore::with_two_hosts(2);
    let (open, _) = core.submit_resolved(vec![cached(step("s"))]);
    core.run("b", &claim(open, "s", 1), image_missing());
    core.wake();
    let (_, resolved) = run_with_scarce_image(&mut core, "a", "b");
    assert_eq!(resolved.queues(), [own_queue("b")]);
}

#[test]
fn a_run_keeps_its_image_while_its_pool_has_no_worker() {
    let mut core = TestCore::with_two_hosts(1);
    run_with_scarce_image(&mut core, "b", "a");
    assert!(!core.ticks(40).has("image_resolved"));
    assert_eq!(core.heartbeat("a", Vec::new()).queues(), [own_queue("a")]);
}

#[test]
fn files_that_are_rebuilt_under_the_same_name_on_the_same_host_are_used() {
    let mut core = TestCore::new();
    core.join("a", "a", 1);
    let (run, submitted) = core.submit(vec![with_cache_key(step("p")), child("c", "p")]);
    core.pass_first("a", &submitted);
    let lost = core.files_not_found("a", &claim(run, "c", 1));
    assert_eq!(core.pass_first("a", &lost).dispatched(), [claim(run, "c", 2)]);
}

#[test]
fn a_new_leader_knows_what_was_pushed() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, submitted) = core.submit(fork());
    core.pass_first("a", &submitted);
    core.pushed("a", &core.snapshot_of(run, "p"));
    assert_eq!(orders(&core.restart()), ["b: fetch"]);
    assert_eq!(core.blobs_in_use(), location().blobs().into_iter().collect());
}

#[test]
fn a_snapshot_is_not_evicted_when_a_heartbeat_overtakes_all_events_of_its_attempt() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, _) = core.submit(fork());
    let parent = claim(run, "p", 1);
    let fence = Fence { execution: parent.execution, attempt: Attempt(1), owner: worker_id("a") };
    core.lose_event("a");
    let heartbeat = core.new_heartbeat("a", vec![finished_record(finished(&parent, Outcome::Passed))]);
    let heartbeat = Heartbeat { evictable: vec![SnapshotId::ephemeral(&fence)], ..heartbeat };
    assert_eq!(core.input(&Input::Heartbeat(heartbeat)).commands(), []);
}

#[test]
fn the_snapshot_that_a_rebuild_starts_from_is_not_evicted_after_a_retry() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, first) = core.submit_resolved(vec![cached(step("g")), cached(child("p", "g")), child("c", "p")]);
    let second = core.pass_first("a", &first);
    core.pass_first("a", &second);
    core.run("a", &claim(run, "c", 1), FAILED);
    core.retry(run, &[]);
    assert_eq!(core.files_not_found("a", &claim(run, "c", 2)).dispatched(), [rebuild(run, "p", 1, 1)]);
    let heartbeat = Heartbeat { evictable: vec![core.snapshot_of(run, "g")], ..core.new_heartbeat("a", Vec::new()) };
    assert_eq!(core.input(&Input::Heartbeat(heartbeat)).commands(), []);
}

#[test]
fn a_parked_container_on_a_full_host_is_given_up_when_another_host_joins() {
    let mut core = TestCore::new();
    core.join_host("a", 1, "default");
    let (run, _) = core.submit(vec![step("p"), child("c", "p")]);
    core.park("a", &claim(run, "p", 1), "container");
    reports_full_disk(&mut core, "a");
    core.wake();
    core.join_host("b", 1, "default");
    assert_eq!(reports_full_disk(&mut core, "a").dispatched(), [rebuild(run, "p", 1, 1)]);
}

#[test]
fn a_retried_step_is_not_sent_to_a_copy_that_was_just_removed() {
    let mut core = TestCore::with_two_hosts(1);
    let always = PlannedStep { snapshot: SnapshotRule::Always, ..step("p") };
    let (run, submitted) = core.submit(vec![always, child("c", "p")]);
    core.pass_first("b", &submitted);
    core.has_snapshot("a", core.snapshot_of(run, "p"));
    core.heartbeat("a", Vec::new());
    assert_eq!(orders(&core.run("b", &claim(run, "c", 1), FAILED)), ["a: remove"]);
    assert_eq!(core.retry(run, &[]).queues(), [own_queue("b")]);
}
