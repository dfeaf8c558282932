//! When a worker's lease ends, counted in ticks (P8).

use longshore_core::LOST_WORKERS_KEPT;
use longshore_core::journal::{Entry, Input};
use longshore_protocol::Epoch;

use crate::harness::{EPOCH, NOTHING, ReadDecision, TestCore, abandon, claim, running, step};

#[test]
fn p8_a_lease_ends_after_thirty_ticks_without_a_heartbeat_and_the_next_one_brings_the_worker_back() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    let (run, _) = core.submit(vec![step("s")]);
    let s = claim(run, "s", 1);
    core.accept("a", &s);
    core.ticks(20);
    core.heartbeat("a", vec![running(&s)]);
    assert_eq!(core.ticks(29).entry_types(), NOTHING);
    assert_eq!(core.ticks(1).entry_types(), ["lease_ended", "ended", "log_closed", "retried"]);
    assert!(!core.workers()[0].alive);
    let back = core.heartbeat("a", vec![running(&s)]);
    assert_eq!(back.entry_types(), ["back"]);
    assert_eq!(back.commands(), [abandon("a", &s)]);
}

#[test]
fn p8_a_worker_that_leaves_keeps_its_lease_and_is_never_lost() {
    let states = |core: &TestCore| core.workers().iter().map(|it| (it.alive, it.left)).collect::<Vec<_>>();
    let mut core = TestCore::new();
    core.join("leaves", "e", 1);
    core.join("silent", "f", 1);
    let mut last = core.new_heartbeat("leaves", vec![]);
    last.left = true;
    core.input(&Input::Heartbeat(last));
    core.restart(); // a new leader must not have to hear it again
    assert_eq!(states(&core), [(true, true), (true, false)]);
    core.ticks(30);
    core.restart();
    assert_eq!(states(&core), [(false, true), (false, false)]);
    core.restart_worker("leaves", vec![]);
    assert_eq!(states(&core)[0], (true, false));
}

#[test]
fn p8_ticks_of_an_earlier_leader_do_not_count_and_a_new_leader_grants_full_leases() {
    let mut core = TestCore::new();
    core.join("a", "e", 1);
    core.ticks(29);
    for _ in 0..100 {
        core.input(&Input::Tick { epoch: Epoch(EPOCH.0 - 1) });
    }
    assert!(core.workers()[0].alive);
    core.input(&Input::Lead { epoch: EPOCH });
    assert_eq!(core.ticks(29).entry_types(), NOTHING);
    assert_eq!(core.ticks(1).entry_types(), ["lease_ended"]);
}

#[test]
fn workers_that_were_lost_long_ago_are_forgotten_unless_an_open_run_names_them() {
    let mut first = TestCore::new();
    first.join("owner", "e", 1);
    let (run, _) = first.submit(vec![step("s")]);
    first.accept("owner", &claim(run, "s", 1));
    first.join("idle", "e", 0);
    first.ticks(30);
    let mut core = first.replayed();
    let Entry::Joined { incarnation, hello, .. } = &first.journal[0].0 else { panic!("a worker joins first") };
    let mut lose = |names: std::ops::Range<usize>| {
        core.apply(&Input::Tick { epoch: Epoch::default() }, first.now);
        for name in names {
            let worker: longshore_protocol::WorkerId = format!("w{name}").parse().unwrap();
            let joined = Entry::Joined { worker: worker.clone(), incarnation: *incarnation, hello: hello.clone() };
            core.replay(&joined, first.now).unwrap();
            core.replay(&Entry::LeaseEnded { worker, left: false }, first.now).unwrap();
        }
        core.forget_lost_workers();
        core.workers().len()
    };
    assert_eq!(lose(0..LOST_WORKERS_KEPT), LOST_WORKERS_KEPT + 2);
    assert_eq!(lose(LOST_WORKERS_KEPT..2 * LOST_WORKERS_KEPT), LOST_WORKERS_KEPT + 1);
    let knows = |core: &longshore_core::Core| {
        ["owner", "idle", "w0", "w1000"].map(|name| core.knows_worker(&name.parse().unwrap()))
    };
    assert_eq!(knows(&core), [true, false, false, true]);

    let of_workers = first.journal.iter().filter(|(entry, _)| entry.worker().is_some());
    core.recall_workers(of_workers.map(|(entry, at)| (*at, entry.clone()))).unwrap();
    assert_eq!(knows(&core), [true, true, false, true]);
    assert!(core.workers().iter().all(|worker| !worker.alive));
}
