//! Fleets with workers of different versions (P28). For example, a 0.1.0 worker would ignore a step's inputs and still
//! report a pass.

use longshore_core::journal::JobQueue;
use longshore_protocol::capabilities::{Capabilities, Capability};
use longshore_protocol::{InfraStage, Outcome, PoolName};

use crate::harness::{
    NOTHING, ReadDecision, SimulatedFleet, TestCore, child, claim, names, on_chained_build, orders, own_queue,
    pool_queue, step,
};

#[test]
fn p28_a_pipeline_with_newer_keys_waits_for_a_newer_worker_and_holds_up_no_other() {
    let mut core = TestCore::new();
    core.join("old", "e", 1);
    let (run, submitted) = core.submit_file("steps:\n- {name: build, outputs: [dist]}");
    assert_eq!(names(&submitted), NOTHING);
    assert!(core.explained(run, "build").ends_with("do not know: upgrade one of them"));
    assert_eq!(core.submit(vec![step("plain")]).1.queues(), [pool_queue()]);
    assert_eq!(core.join_current("a", "f", 1).queues(), [JobQueue::Pool2(PoolName::default())]);
}

#[test]
fn p28_children_do_not_go_to_an_older_worker_beside_their_files() {
    let mut core = TestCore::new();
    core.join("old", "e", 9);
    core.join_current("a", "e", 1);
    let (_, submitted) = core
        .submit_file("steps:\n- {name: build}\n- {name: test, from: build, matrix: {v: [1, 2, 3]}, outputs: [out]}");
    assert_eq!(core.end(&submitted.first_job(), Outcome::Passed).queues(), [own_queue("a")]);
}

#[test]
fn p28_many_steps_for_one_newer_worker_do_not_keep_the_older_ones_idle() {
    let mut core = TestCore::new();
    core.join("old", "e", 4);
    core.join_current("a", "f", 1);
    core.submit_file("steps:\n- {name: test, matrix: {v: [1, 2, 3, 4, 5, 6, 7, 8]}, outputs: [out]}");
    assert_eq!(core.submit(["w", "x", "y", "z"].map(step).into()).1.queues(), vec![pool_queue(); 4]);
}

#[test]
fn p28_a_job_with_further_needs_goes_to_the_queue_of_a_worker_that_has_them() {
    let mut core = TestCore::new();
    core.join_current("second", "e", 4);
    let (run, submitted) = core.submit(vec![on_chained_build(step("s"))]);
    assert_eq!(names(&submitted), NOTHING);
    let why = core.explained(run, "s");
    assert!(why.contains("has an image that begins with another built image, which the workers of pool"), "{why}");
    let joined = core.join_newest("a", 1);
    assert_eq!(joined.queues(), [own_queue("a")]);
    assert!(joined.first_job().needs.each().eq([Capability::ChainedBuilds]));
}

#[test]
fn p28_such_jobs_spread_over_the_able_workers_and_a_retry_goes_to_another() {
    let mut core = TestCore::new();
    core.join_newest("a", 2);
    core.join_newest("b", 2);
    let (run, submitted) = core.submit(["s", "t"].map(step).map(on_chained_build).into());
    assert_eq!(submitted.queues(), [own_queue("a"), own_queue("b")]);
    core.accept("b", &claim(run, "t", 1));
    core.run("a", &claim(run, "s", 1), Outcome::infra(InfraStage::Prepare, "broken"));
    assert_eq!(core.wake().queues(), [own_queue("b")], "although `a` is freer");
}

#[test]
fn p28_a_worker_that_is_replaced_by_an_older_one_loses_such_jobs() {
    let mut core = TestCore::new();
    core.join_newest("a", 1);
    let (run, _) = core.submit(vec![on_chained_build(step("s"))]);
    core.join_newest("b", 1);
    core.restart_worker("a", Vec::new());
    assert_eq!(core.wake().queues(), [own_queue("b")]);
    assert!(!core.accept("a", &claim(run, "s", 1)).has("accepted"));
}

#[test]
fn p28_only_able_hosts_fetch_the_files_of_such_a_run() {
    let mut core = TestCore::new();
    core.join_newest("a", 1);
    core.join_current("second", "e", 4);
    let (run, submitted) = core.submit(vec![on_chained_build(step("s")), child("c0", "s"), child("c1", "s")]);
    assert_eq!(orders(&core.pass_first("a", &submitted)), NOTHING);
    let joined = core.join_newest("z", 1);
    assert_eq!([orders(&joined), orders(&core.ticks(1))].concat(), ["a: push"]);
    assert_eq!(orders(&core.pushed("a", &core.snapshot_of(run, "s"))), ["z: fetch"]);
}

#[test]
#[ignore = "long: simulates a busy fleet"]
fn p28_tenants_share_alike_whatever_their_steps_need_and_no_slot_is_idle() {
    let roots = || (0..5_000).map(|n| step(&format!("s{n}")));
    let chains = || {
        (0..5_000)
            .map(|n| if n < 50 { step(&format!("s{n}")) } else { child(&format!("s{n}"), &format!("s{}", n - 50)) })
    };
    for (older_workers, plain) in [(0, roots().collect()), (0, chains().collect()), (2, roots().collect::<Vec<_>>())] {
        let mut fleet = SimulatedFleet::new(&[], |job| if job.tenant == "plain" { 1_000 } else { 1_700 });
        (0..older_workers).for_each(|_| fleet.join(4));
        (older_workers..4).for_each(|_| fleet.join_with(4, Capabilities::of_this_version()));
        fleet.submit("plain", plain);
        fleet.submit("further", roots().map(on_chained_build).collect());
        let start = fleet.now;
        let end = fleet.now + 200_000;
        fleet.run_until(end);
        let [plain, further] = ["plain", "further"].map(|tenant| fleet.received(tenant, start, end) as f64);
        assert!((0.85..1.18).contains(&(plain / further)), "{older_workers} older: {plain} and {further}");
        assert!(plain + further > 0.97 * 16.0 * 200_000.0, "{older_workers} older: {plain} and {further}");
    }
}

#[test]
fn p28_such_a_job_does_not_wait_behind_a_long_step_while_another_worker_is_free() {
    let mut fleet = SimulatedFleet::new(&[], |job| if job.step.as_str() == "long" { 3_600_000 } else { 10_000 });
    (0..2).for_each(|_| fleet.join_with(1, Capabilities::of_this_version()));
    fleet.submit("t", ["long", "a", "b", "c"].map(step).map(on_chained_build).into());
    fleet.run_until(fleet.now + 30_000);
    assert_eq!(fleet.started.len(), 4);
}
