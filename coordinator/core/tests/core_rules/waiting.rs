//! The reason that users are shown when no worker has claimed a step yet.

use longshore_core::view::WaitsFor;
use longshore_pipeline::PlannedStep;
use longshore_protocol::PoolName;

use crate::harness::{TestCore, child, claim, engine_failure, grouped, pool_queue, step};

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
