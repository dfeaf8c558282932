//! Jobs that no worker claims: when one counts as gone and is dispatched again (P6).

use longshore_core::journal::{End, Entry, Input, RetryCause};
use longshore_protocol::event::AttemptId;
use longshore_protocol::heartbeat::Heartbeat;

use crate::harness::{NOTHING, ReadDecision, TestCore, child, claim, own_queue, pool_queue, running, step, worker_id};

/// Worker `a` with one free slot, and an unclaimed job in its own queue: a step whose parent ran there.
fn with_job_in_own_queue() -> (TestCore, AttemptId) {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s"), child("t", "s")]);
    assert_eq!(core.commit("a", &claim(run, "s", 1)).queues(), [own_queue("a")]);
    (core, claim(run, "t", 1))
}

/// Worker `a` with three free slots, and an unclaimed job in its pool's queue.
fn with_job_in_pool_queue() -> TestCore {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    core.submit(vec![step("s")]);
    core
}

/// Lets `count` seconds pass in which worker `a` reports that all its slots are free. Returns the types of the entries.
fn free_ticks(core: &mut TestCore, count: u32) -> Vec<&'static str> {
    let heartbeat = core.new_heartbeat("a", Vec::new());
    ticks_with(core, count, &heartbeat)
}

/// Like `free_ticks`, but the worker reports that no slot is free.
fn busy_ticks(core: &mut TestCore, count: u32) -> Vec<&'static str> {
    let heartbeat = Heartbeat { slots_free: 0, ..core.new_heartbeat("a", Vec::new()) };
    ticks_with(core, count, &heartbeat)
}

fn ticks_with(core: &mut TestCore, count: u32, heartbeat: &Heartbeat) -> Vec<&'static str> {
    let mut entry_types = Vec::new();
    for _ in 0..count {
        core.input(&Input::Heartbeat(heartbeat.clone()));
        entry_types.extend(core.ticks(1).entry_types());
    }
    entry_types
}

#[test]
fn p6_a_job_in_a_workers_queue_is_gone_after_thirty_ticks_with_a_free_slot() {
    let (mut core, t) = with_job_in_own_queue();
    assert_eq!(busy_ticks(&mut core, 100), NOTHING, "without a free slot the worker cannot claim it");
    assert_eq!(free_ticks(&mut core, 29), NOTHING);
    assert_eq!(free_ticks(&mut core, 1), ["ended", "retried"]);
    assert_eq!(core.retry_causes(), [RetryCause::Gone]);
    assert_eq!(core.wake().first_job().attempt, t.attempt.next());
}

/// After a crash, the broker may need half a minute to take the job. With a deadline, a second attempt would run beside
/// the first one, in the same parked container.
#[test]
fn p6_an_unpublished_job_has_no_deadline() {
    let (mut core, _) = with_job_in_own_queue();
    assert_eq!(free_ticks(&mut core, 10), NOTHING);
    core.input(&Input::Unpublished { workers: [worker_id("a")].into() });
    assert_eq!(free_ticks(&mut core, 100), NOTHING);
    core.input(&Input::Unpublished { workers: [].into() });
    assert_eq!(free_ticks(&mut core, 19), NOTHING);
    assert_eq!(free_ticks(&mut core, 1), ["ended", "retried"]);
}

#[test]
fn p6_a_job_in_a_workers_queue_is_gone_when_the_lease_ends() {
    let (mut core, _) = with_job_in_own_queue();
    let lost = core.ticks(30);
    assert_eq!(lost.entry_types(), ["lease_ended", "ended", "retried"]);
    assert!(matches!(&lost.entries[1], Entry::Ended { end: End::Gone { .. }, .. }));
}

#[test]
fn p6_a_pools_job_is_gone_thirty_ticks_after_the_broker_reported_an_empty_queue() {
    let mut core = with_job_in_pool_queue();
    assert_eq!(core.queues_to_watch(), [pool_queue()]);
    assert_eq!(free_ticks(&mut core, 500), NOTHING, "a job may wait in a pool's queue for as long as it takes");
    core.input(&Input::QueueLength { queue: pool_queue(), messages: 0 });
    assert_eq!(free_ticks(&mut core, 29), NOTHING);
    assert_eq!(free_ticks(&mut core, 1), ["ended", "retried"]);
}

#[test]
fn p6_an_empty_queue_proves_nothing_in_the_tick_of_the_dispatch() {
    let mut core = with_job_in_pool_queue();
    core.input(&Input::QueueLength { queue: pool_queue(), messages: 0 });
    assert_eq!(free_ticks(&mut core, 100), NOTHING);
}

#[test]
fn p6_a_job_that_is_back_in_its_queue_is_not_gone() {
    let mut core = with_job_in_pool_queue();
    free_ticks(&mut core, 1);
    core.input(&Input::QueueLength { queue: pool_queue(), messages: 0 });
    free_ticks(&mut core, 20);
    core.input(&Input::QueueLength { queue: pool_queue(), messages: 1 });
    assert_eq!(free_ticks(&mut core, 100), NOTHING);
}

#[test]
fn p6_a_pools_job_is_gone_thirty_ticks_after_a_later_one_was_claimed() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    let (run, _) = core.submit(vec![step("s"), step("t"), step("u")]);
    let t = claim(run, "t", 1);
    core.accept("a", &t);
    let mut entries = Vec::new();
    for _ in 0..30 {
        core.heartbeat("a", vec![running(&t)]);
        entries.extend(core.ticks(1).entries);
    }
    let [Entry::Ended { execution, end: End::Gone { .. }, .. }, Entry::Retried { .. }] = &entries[..] else {
        panic!("{entries:?}")
    };
    assert_eq!(*execution, claim(run, "s", 1).execution, "s was dispatched before t, and u after it");
}

#[test]
fn p6_a_returned_job_is_gone_at_once_and_dispatched_again_after_a_growing_backoff() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    let (run, _) = core.submit(vec![step("s")]);
    let mut waits = Vec::new();
    for attempt in 1..8 {
        let returned = core.input(&Input::Unroutable { claim: claim(run, "s", attempt) });
        assert_eq!(returned.entry_types(), ["ended", "retried"]);
        waits.push(core.next_wakeup().unwrap() - core.now);
        assert_eq!(core.wake().jobs().len(), 1);
    }
    assert!(waits[0] >= 750 && waits[6] >= 22_500, "{waits:?}");
}

#[test]
fn p6_a_restarted_coordinator_finds_a_job_that_is_gone() {
    let mut core = with_job_in_pool_queue();
    core.restart();
    assert_eq!(core.queues_to_watch(), [pool_queue()]);
    free_ticks(&mut core, 1);
    core.input(&Input::QueueLength { queue: pool_queue(), messages: 0 });
    assert_eq!(free_ticks(&mut core, 30), ["ended", "retried"]);
}
