//! Snapshots and images move to other hosts (P23, P24), and are deleted when a host needs disk space (P27).

use longshore_core::journal::{Input, RunOutcome};
use longshore_core::{Decision, WorkerAccess};
use longshore_protocol::control::Control;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::transfer::TransferFault;
use longshore_protocol::{InfraCause, InfraStage, Outcome, RunId, SnapshotId};

use crate::harness::{
    NOTHING, ReadDecision, TestCore, cached, child, claim, image, orders, own_queue, pool_queue, step, to,
};

/// Runs a step on host `a` that has the given number of children and a snapshot of `bytes` bytes.
fn fork(core: &mut TestCore, children: usize, bytes: u64) -> (RunId, SnapshotId, Decision) {
    let children = (0..children).map(|n| child(&format!("c{n}"), "s"));
    let (run, submitted) = core.submit([step("s")].into_iter().chain(children).collect());
    let passed = core.run_job("a", &submitted.first_job(), Outcome::Passed, bytes);
    (run, core.snapshot_of(run, "s"), passed)
}

/// `a` has run a step whose child only `b` may run.
fn across_pools() -> (TestCore, RunId, SnapshotId) {
    let mut core = TestCore::new();
    core.join_host("a", 1, "default");
    core.join_host("b", 1, "other");
    let mut elsewhere = child("c", "s");
    elsewhere.spec.pool = "other".parse().unwrap();
    let (run, submitted) = core.submit(vec![step("s"), elsewhere]);
    assert_eq!(orders(&core.pass_first("a", &submitted)), ["a: push"]);
    let snapshot = core.snapshot_of(run, "s");
    (core, run, snapshot)
}

#[test]
fn p38_a_worker_needs_to_upload_only_for_its_attempts_and_pushes() {
    let needs = |core: &TestCore, worker: &str, made_by: Option<&str>| {
        core.needs_access(&worker.parse().unwrap(), &WorkerAccess::Upload(made_by.map(str::to_owned)))
    };
    let (mut core, _, snapshot) = across_pools();
    assert!(needs(&core, "a", None) && !needs(&core, "b", None));
    core.pushed("a", &snapshot);
    assert!(!needs(&core, "a", None));

    let (run, _) = core.submit_for("blue", vec![step("s")]);
    core.accept("a", &claim(run, "s", 1));
    assert!(needs(&core, "a", Some("blue")));
    assert!(!needs(&core, "a", Some("red")) && !needs(&core, "b", Some("blue")));
    core.finish("a", &claim(run, "s", 1), Outcome::Passed);
    assert!(!needs(&core, "a", Some("blue")));
}

#[test]
fn p23_an_idle_host_fetches_while_the_holder_works_and_every_copy_goes_at_the_end() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, snapshot, passed) = fork(&mut core, 2, 0);
    assert_eq!(passed.queues(), [own_queue("a")]);
    assert_eq!(orders(&passed), ["a: push"]);
    assert_eq!(core.accept("a", &claim(run, "c0", 1)).queues(), [], "the other child is not queued behind it");
    assert_eq!(orders(&core.pushed("a", &snapshot)), ["b: fetch"]);
    assert_eq!(core.blobs_in_use().len(), 2);
    let fetched = core.fetched("b", &snapshot);
    assert_eq!(fetched.queues(), [own_queue("b")]);

    core.pass_first("a", &passed);
    assert_eq!(orders(&core.pass_first("b", &fetched)), ["b: remove", "a: remove"]);
    assert_eq!((core.run_outcome(run), core.blobs_in_use().len()), (Some(RunOutcome::Passed), 0));
}

#[test]
fn p23_nothing_moves_while_the_holder_has_a_slot_for_every_child() {
    assert_eq!(orders(&fork(&mut TestCore::with_two_hosts(2), 2, 0).2), NOTHING);
}

#[test]
fn p23_a_large_snapshot_moves_once_steps_have_waited_as_long_as_that_takes() {
    let mut core = TestCore::with_two_hosts(1);
    assert_eq!(orders(&fork(&mut core, 2, 500_000_000).2), NOTHING);
    assert_eq!(orders(&core.ticks(10)), NOTHING);
    assert_eq!(orders(&core.ticks(1)), ["a: push"]);
}

#[test]
fn p23_layers_that_a_host_has_cost_nothing() {
    for (has_base, expected) in [(false, &[][..]), (true, &["a: push"])] {
        let mut core = TestCore::with_two_hosts(1);
        let base = cached(step("base"));
        let (run, _) = core.submit(vec![base, child("s", "base"), child("c0", "s"), child("c1", "s")]);
        let resolved = core.resolve("a", run, Some(image()));
        let based = core.run_job("a", &resolved.first_job(), Outcome::Passed, 3_000_000_000);
        let snapshots = has_base.then(|| core.snapshot_of(run, "base")).into_iter().collect();
        let heartbeat = Heartbeat { snapshots, ..core.new_heartbeat("b", Vec::new()) };
        core.input(&Input::Heartbeat(heartbeat));
        assert_eq!(orders(&core.run_job("a", &based.first_job(), Outcome::Passed, 1_000_000)), expected);
    }
}

#[test]
fn p23_a_worker_of_the_last_release_gets_no_orders() {
    let mut core = TestCore::new();
    core.join_host("a", 1, "default");
    core.join("old", "e", 4);
    assert_eq!(orders(&fork(&mut core, 9, 0).2), NOTHING);
}

#[test]
fn p23_an_order_is_repeated_until_it_is_answered_and_by_a_new_leader() {
    let (mut core, ..) = across_pools();
    assert_eq!(orders(&core.ticks(10)), ["a: push"]);
    assert_eq!(orders(&core.restart()), ["a: push"]);
}

#[test]
fn p23_a_missing_base_or_a_lost_blob_is_pushed() {
    let (mut core, _, snapshot) = across_pools();
    core.pushed("a", &snapshot);
    assert_eq!(orders(&core.transfer_failed("b", &snapshot, TransferFault::BaseMissing)), ["a: push whole"]);
    core.pushed("a", &snapshot);
    core.transfer_failed("b", &snapshot, TransferFault::BlobLost);
    assert_eq!(orders(&core.ticks(1)), ["a: push whole"]);
}

#[test]
fn p23_a_snapshot_that_its_holder_lost_is_rebuilt() {
    let (mut core, _, snapshot) = across_pools();
    assert!(core.transfer_failed("a", &snapshot, TransferFault::NotHere).has("remake_begun"));
}

#[test]
fn p23_a_copy_that_was_removed_is_fetched_again() {
    let (mut core, run, snapshot) = across_pools();
    core.pushed("a", &snapshot);
    core.fetched("b", &snapshot);
    assert!(!core.files_not_found("b", &claim(run, "c", 1)).has("left_lost"));
    assert_eq!(orders(&core.ticks(1)), ["b: fetch"]);
}

#[test]
fn p23_a_step_does_not_wait_for_ever_for_transfers_that_fail() {
    let (mut core, run, snapshot) = across_pools();
    for _ in 0..100 {
        core.transfer_failed("a", &snapshot, TransferFault::CannotPush);
        core.heartbeat("a", Vec::new());
        core.heartbeat("b", Vec::new());
        core.ticks(1);
    }
    let outcome = core.outcome_text(run, "c");
    assert!(outcome.contains("could not be moved to a host of pool other: it broke"), "{outcome}");
}

#[test]
fn p24_a_step_goes_to_the_host_that_has_its_image_and_the_image_travels() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, _) = core.submit(vec![step("s"), step("t")]);
    for step in ["s", "t"] {
        core.run("a", &claim(run, step, 1), Outcome::infra(InfraStage::Prepare, InfraCause::ImageMissing));
    }
    core.now += 2_000;
    assert_eq!(orders(&core.input(&Input::WakeUp)), ["a: pull"]);
    assert_eq!(orders(&core.resolve("a", run, None)), ["b: look"]);
    let resolved = core.resolve("b", run, Some(image()));
    assert_eq!(resolved.queues(), [own_queue("b")]);
    assert_eq!(orders(&resolved), ["b: push"]);
    core.pushed("b", &SnapshotId::of_image(image()));
    assert_eq!(core.fetched("a", &SnapshotId::of_image(image())).queues(), [own_queue("a")]);
}

#[test]
fn p27_a_host_may_evict_only_what_is_ours_and_no_run_needs() {
    let (mut core, _, needed) = across_pools();
    let [old, cached, foreign] =
        ["longshore/a:1-1", "longshore/cache:1-2", "longshore/stranger:1-1"].map(|name| SnapshotId(name.to_owned()));
    let evictable = vec![needed, old.clone(), foreign, cached.clone()];
    let heartbeat = Heartbeat { evictable, ..core.new_heartbeat("a", Vec::new()) };
    assert_eq!(
        core.input(&Input::Heartbeat(heartbeat)).commands(),
        [to("a", Control::Evict { snapshots: vec![old, cached] })]
    );
}

#[test]
fn p27_a_chain_leaves_a_host_whose_disk_is_full() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, _) = core.submit(vec![step("s"), child("c", "s")]);
    core.park("a", &claim(run, "s", 1), "container");
    let heartbeat = Heartbeat { disk_full: true, slots_free: 0, ..core.new_heartbeat("a", Vec::new()) };
    core.input(&Input::Heartbeat(heartbeat));
    assert_eq!(core.wake().queues(), [pool_queue()]);
    assert_eq!(core.view(run, "s").rebuilds[0].because.as_deref(), Some("the disk of worker a is nearly full"));
}

#[test]
fn p30_a_chain_leaves_a_worker_once_it_says_that_it_is_drained() {
    let mut core = TestCore::with_two_hosts(1);
    let (run, _) = core.submit(vec![step("s"), child("c", "s")]);
    core.park("a", &claim(run, "s", 1), "container");
    core.input(&Input::Drain { worker: "a".parse().unwrap(), draining: true });
    assert_eq!(core.view(run, "s").rebuilds, []);
    let heartbeat = Heartbeat { draining: true, slots_free: 0, ..core.new_heartbeat("a", Vec::new()) };
    core.input(&Input::Heartbeat(heartbeat));
    assert_eq!(core.wake().queues(), [pool_queue()]);
    assert_eq!(core.view(run, "s").rebuilds[0].because.as_deref(), Some("worker a is drained"));
}
