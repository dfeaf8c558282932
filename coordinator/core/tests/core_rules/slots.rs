//! How many jobs the queues hold: enough to keep every slot busy, and fewer than there are slots.

use longshore_core::journal::Input;
use longshore_pipeline::PlannedStep;
use longshore_protocol::Outcome;
use longshore_protocol::heartbeat::Heartbeat;

use crate::harness::{ReadDecision, TestCore, child, claim, own_queue, pool_queue, step};

fn steps(count: usize) -> Vec<PlannedStep> {
    (0..count).map(|n| step(&format!("s{n}"))).collect()
}

#[test]
fn each_free_slot_gets_a_job_and_busy_slots_share_a_short_queue() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    core.join("b", "f", 2);
    let (run, submitted) = core.submit(steps(20));
    assert_eq!(submitted.queues(), vec![pool_queue(); 5], "one job for each free slot");
    let mut dispatched = 5;
    for n in 0..5 {
        dispatched += core.accept(if n < 3 { "a" } else { "b" }, &claim(run, &format!("s{n}"), 1)).jobs().len();
        let queued = dispatched - n - 1;
        let free = 4 - n;
        assert!(queued <= 4.max(free), "{queued} jobs are queued");
    }
    assert_eq!(dispatched - 5, 4, "all slots are busy: the queue holds one job fewer than there are slots");
    let end = core.finish("a", &claim(run, "s0", 1), Outcome::Passed);
    assert!(end.jobs().is_empty(), "the free slot finds a job in the queue");
    assert_eq!(core.accept("a", &claim(run, "s5", 1)).jobs().len(), 1, "the queue has room again");
}

#[test]
fn nothing_is_dispatched_while_no_worker_is_alive() {
    let mut core = TestCore::new();
    let (run, submitted) = core.submit(steps(3));
    assert_eq!(submitted.entry_types(), ["submitted"]);
    assert_eq!(core.join("a", "e", 2).jobs().len(), 2);
    core.accept("a", &claim(run, "s0", 1));
    core.accept("a", &claim(run, "s1", 1));
    let lost = core.ticks(30);
    assert!(lost.has("lease_ended") && lost.jobs().is_empty());
    assert!(core.wake().jobs().is_empty(), "the backoff is over, but no worker is alive");
    core.now += 10_000;
    assert_eq!(core.heartbeat("a", Vec::new()).jobs().len(), 1, "the job of s2 is still on the queue");
}

#[test]
fn a_worker_that_takes_no_steps_gets_no_jobs() {
    let mut core = TestCore::new();
    core.join("a", "e", 2);
    // The worker reports no free slot, as it does when it is draining or its disk is full.
    let closed = Heartbeat { slots_free: 0, ..core.new_heartbeat("a", Vec::new()) };
    core.input(&Input::Heartbeat(closed));
    assert!(core.submit(steps(1)).1.jobs().is_empty());
    assert_eq!(core.heartbeat("a", Vec::new()).jobs().len(), 1);
}

#[test]
fn a_workers_own_queue_holds_no_more_jobs_than_it_has_slots() {
    let mut core = TestCore::new();
    core.join("a", "e", 3);
    let children = (0..20).map(|n| child(&format!("t{n}"), "s"));
    let (run, _) = core.submit(std::iter::once(step("s")).chain(children).collect());
    assert_eq!(core.commit("a", &claim(run, "s", 1)).queues(), vec![own_queue("a"); 3]);
    let mut queued = 3;
    for n in 0..10 {
        queued = queued + core.accept("a", &claim(run, &format!("t{n}"), 1)).jobs().len() - 1;
        assert!(queued <= 2 || n == 0, "{queued}");
        if n >= 2 {
            queued += core.finish("a", &claim(run, &format!("t{}", n - 2), 1), Outcome::Passed).jobs().len();
        }
        assert!(queued <= 3);
    }
}
