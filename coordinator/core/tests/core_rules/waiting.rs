//! The reason that users are shown when no worker has claimed a step yet, for one step and in the queue view.

use longshore_core::view::{WaitReason, WaitsFor};
use longshore_pipeline::PlannedStep;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::{Outcome, PoolName};

use crate::harness::{Batch, TestCore, child, claim, engine_failure, grouped, pool_queue, step};

#[test]
fn a_step_shows_the_next_thing_that_it_waits_for() {
    let urgent = |name| PlannedStep { priority: 7, ..grouped(1, step(name)) };
    let mut core = TestCore::new();
    let pool = PoolName::default();
    let (run, _) = core.submit(vec![urgent("s"), urgent("t"), step("u"), child("v", "u")]);
    let [s, t, u, v] = [0, 1, 2, 3];
    assert_eq!(core.waits_for(run, s), Some(WaitsFor::Worker { pool: pool.clone() }));
    core.join("a", "e", 1);
    assert_eq!(core.waits_for(run, s), Some(WaitsFor::Claim(pool_queue())), "it has the highest priority");
    let held_by = vec![(run, "s".into())];
    let group = WaitsFor::Group { group: "g".to_owned(), max: 1, held_by, before: 0 };
    assert_eq!(core.waits_for(run, t), Some(group));
    let turn = WaitsFor::Turn { pool, slots: 1, queued: 1, waiting: 1, priority: 0 };
    assert_eq!(core.waits_for(run, u), Some(turn));
    assert_eq!(core.waits_for(run, v), Some(WaitsFor::Steps(vec!["u".into()])));
    core.run("a", &claim(run, "s", 1), engine_failure());
    let until_ms = core.next_wakeup().unwrap();
    assert_eq!(core.waits_for(run, s), Some(WaitsFor::Backoff { until_ms }));
    core.accept("a", &claim(run, "t", 1));
    assert_eq!(core.waits_for(run, t), None, "a worker has claimed it");
}

#[test]
fn the_oldest_wait_of_a_pool_lasts_until_a_worker_claims_that_step() {
    let oldest = |core: &TestCore| core.oldest_by_pool().get(&PoolName::default()).copied();
    let mut core = TestCore::new();
    let (first, _) = core.submit(vec![grouped(1, step("s")), grouped(1, step("t")), child("u", "s")]);
    core.ticks(5);
    let (second, _) = core.submit(vec![step("v")]);
    let submitted = |core: &TestCore, run| Some(core.run_summary(run).unwrap().submitted_at_ms);
    assert!(submitted(&core, first) < submitted(&core, second));
    assert_eq!(oldest(&core), submitted(&core, first), "the pool has no worker");
    core.join("a", "e", 4);
    assert_eq!(oldest(&core), submitted(&core, first), "its job is on the queue");
    core.accept("a", &claim(first, "s", 1));
    assert_eq!(oldest(&core), submitted(&core, second), "no worker would help `t` or `u`");
    core.accept("a", &claim(second, "v", 1));
    assert_eq!(oldest(&core), None);
}

/// The groups of the queue view: tenant, reason and count.
fn queue(core: &TestCore) -> Vec<(String, WaitReason, u64)> {
    let tenants = core.queue(core.now).pools.into_iter().flat_map(|pool| pool.tenants);
    tenants
        .flat_map(|it| it.waiting.into_iter().map(move |steps| (it.tenant.clone(), steps.reason, steps.count)))
        .collect()
}

fn reasons(core: &TestCore) -> Vec<(WaitReason, u64)> {
    queue(core).into_iter().map(|(_, reason, count)| (reason, count)).collect()
}

#[test]
fn the_queue_follows_a_step_from_reason_to_reason_and_through_a_new_leader() {
    let mut core = TestCore::new();
    let (run, _) = core.submit(vec![grouped(1, step("s")), grouped(1, step("t")), child("u", "s")]);
    assert_eq!(reasons(&core), [(WaitReason::NoWorker, 1), (WaitReason::ConcurrencyGroup, 1)]);
    core.join("a", "e", 1);
    assert_eq!(reasons(&core), [(WaitReason::Claim, 1), (WaitReason::ConcurrencyGroup, 1)]);
    core.run("a", &claim(run, "s", 1), engine_failure());
    assert_eq!(reasons(&core), [(WaitReason::Claim, 1), (WaitReason::Backoff, 1)]);
    core.accept("a", &claim(run, "t", 1));
    core.submit_for("other", vec![step("v"), step("w")]);
    let expected = [("other".to_owned(), WaitReason::Slot, 2), ("t".to_owned(), WaitReason::Backoff, 1)];
    assert_eq!(queue(&core), expected);
    let before = core.queue(core.now);
    assert_eq!(before.pools[0].tenants.iter().map(|it| it.slots_used).collect::<Vec<_>>(), [0, 1]);
    core.restart();
    assert_eq!(core.queue(core.now), before);
    core.cancel(run);
    assert_eq!(queue(&core), expected[..1]);
}

#[test]
fn the_queue_tells_a_full_pool_from_a_lack_of_memory_or_gpus() {
    let sized = |name, gpus| {
        let mut step = step(name);
        step.spec.resources.memory_bytes = Some(8 << 30);
        step.spec.features.shape.gpus = gpus;
        step
    };
    let mut core = TestCore::new();
    core.join_sized("a", 2, Capacity { memory_bytes: Some(8 << 30), millicpus: Some(8000), gpus: 0 });
    let (run, _) = core.submit(vec![sized("s", 0), sized("t", 0)]);
    core.accept("a", &claim(run, "s", 1));
    core.submit(vec![sized("on-gpu", 1)]);
    assert_eq!(reasons(&core), [(WaitReason::AbleWorker, 1), (WaitReason::Resources, 1)]);
    let (small, _) = core.submit(vec![step("u")]);
    core.accept("a", &claim(small, "u", 1));
    assert_eq!(reasons(&core), [(WaitReason::AbleWorker, 1), (WaitReason::Slot, 1)]);
}

#[test]
fn the_queue_names_the_ten_oldest_runs_once_each() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    let mut runs = Vec::new();
    for _ in 0..12 {
        runs.push(core.submit(vec![step("s"), step("t"), step("u"), step("v")]).0);
        core.now += 1;
    }
    for name in ["s", "t"] {
        core.accept("a", &claim(runs[0], name, 1));
    }
    let view = core.queue(core.now);
    let [steps] = &view.pools[0].tenants[0].waiting[..] else { panic!("{view:?}") };
    assert_eq!((steps.reason, steps.count, steps.since_ms), (WaitReason::Slot, 46, 1_000));
    let listed: Vec<_> = steps.runs.iter().map(|it| (it.run, it.count)).collect();
    let expected: Vec<_> = runs[..10].iter().map(|run| (*run, if *run == runs[0] { 2 } else { 4 })).collect();
    assert_eq!(listed, expected);
}

#[test]
fn the_queue_counts_the_rows_that_are_not_in_memory() {
    let mut batch = Batch::new();
    let run = batch.submit("- {name: s, for_each: {range: 1000000, parallel: 5}}");
    for _ in 0..3 {
        batch.step(|_| Outcome::Passed);
    }
    let all = reasons(&batch.core);
    assert_eq!(all.last(), Some(&(WaitReason::Rows, 1_000_000 - 8)));
    assert_eq!(all.iter().map(|(_, count)| count).sum::<u64>(), 1_000_000 - 3);
    batch.does(|core| core.cancel(run));
    assert_eq!(reasons(&batch.core), []);
}
