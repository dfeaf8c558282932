//! Steps are sent to hosts that have enough free memory, CPUs and devices for them.

use std::collections::{BTreeMap, VecDeque};

use longshore_core::Decision;
use longshore_core::journal::{Input, JobQueue};
use longshore_pipeline::PlannedStep;
use longshore_protocol::Outcome;
use longshore_protocol::capabilities::Capability;
use longshore_protocol::capacity::{Capacity, Size};
use longshore_protocol::control::Control;
use longshore_protocol::heartbeat::Heartbeat;
use longshore_protocol::job::{Handover, Job};

use crate::harness::{ReadDecision, TestCore, child, claim, names, orders, own_queue, pool_queue, preparing, step};

fn host(gibibytes: u64) -> Capacity {
    Capacity { memory_bytes: Some(gibibytes << 30), millicpus: Some(8000), gpus: 0 }
}

fn sized(gibibytes: u64, mut step: PlannedStep) -> PlannedStep {
    step.spec.resources.memory_bytes = (gibibytes > 0).then_some(gibibytes << 30);
    step
}

fn on_gpus(gpus: u32, mut step: PlannedStep) -> PlannedStep {
    step.spec.features.shape.gpus = gpus;
    step
}

fn many(name: &str, count: usize, gibibytes: u64) -> Vec<PlannedStep> {
    (0..count).map(|n| sized(gibibytes, step(&format!("{name}{n}")))).collect()
}

#[test]
fn a_step_waits_in_the_core_and_goes_to_the_first_host_with_room() {
    let mut core = TestCore::new();
    core.join_sized("a", 4, host(16));
    core.join_sized("b", 4, host(16));
    let (run, submitted) = core.submit(many("s", 4, 16));
    assert_eq!(submitted.queues(), [own_queue("a"), own_queue("b")]);
    assert!(
        core.explained(run, "s2")
            .ends_with("it waits for 16 GiB of memory: worker a is reserving capacity for it as other steps end")
    );
    assert!(core.explained(run, "s3").contains("it waits for 16 GiB of memory: the workers that can run it are full"));
    assert_eq!(core.restart().queues(), [], "a new leader knows the loads");
    assert_eq!(core.run("b", &claim(run, "s1", 1), Outcome::Passed).queues(), [own_queue("b")]);
    assert_eq!(core.submit(vec![step("plain")]).1.queues(), [pool_queue()]);
}

#[test]
fn processors_count_like_memory() {
    let mut core = TestCore::new();
    core.join_sized("a", 8, host(16));
    let mut steps = many("s", 4, 0);
    for step in &mut steps {
        step.spec.resources.cpus = Some(2.5);
    }
    assert_eq!(names(&core.submit(steps).1), ["s0", "s1", "s2"]);
}

#[test]
fn one_host_makes_room_for_a_large_step_while_the_others_stay_busy() {
    let mut core = TestCore::new();
    core.join_sized("a", 4, host(16));
    core.join_sized("b", 4, host(16));
    let (small, first) = core.submit(many("s", 20, 8));
    assert_eq!(first.queues(), ["a", "b", "a", "b"].map(own_queue));
    let (large, _) = core.submit(vec![sized(16, step("large"))]);
    assert!(core.explained(large, "large").contains("worker b is reserving capacity"));
    let mut pass = |worker, step| names(&core.run(worker, &claim(small, step, 1), Outcome::Passed));
    assert_eq!(pass("b", "s1"), [""; 0]);
    assert_eq!(pass("a", "s0"), ["s4"]);
    assert_eq!(pass("b", "s3"), ["large"]);
}

#[test]
fn a_large_step_is_not_starved_by_small_ones_that_take_every_slot() {
    for from_parent in [false, true] {
        let mut core = TestCore::new();
        core.join_sized("a", 2, host(16));
        let planned = |name: &str, gibibytes| sized(gibibytes, if from_parent { child(name, "p") } else { step(name) });
        let small = (0..20).map(|n| planned(&format!("s{n}"), 1));
        let (_, submitted) = core.submit([step("p")].into_iter().chain(small).chain([planned("large", 16)]).collect());
        let mut jobs: VecDeque<Job> = submitted.jobs().into_iter().map(|(_, job)| job).collect();
        for _ in 0..5 {
            let Some(job) = jobs.pop_front_if(|job| job.step.as_str() != "large") else { break };
            jobs.extend(core.run_job("a", &job, Outcome::Passed, 0).jobs().into_iter().map(|(_, job)| job));
        }
        assert_eq!(jobs.iter().map(|job| job.step.as_str()).collect::<Vec<_>>(), ["large"], "{from_parent}");
    }
}

#[test]
fn a_child_that_waits_for_a_device_holds_up_no_other() {
    let mut core = TestCore::new();
    core.join_sized("a", 8, Capacity { gpus: 1, ..host(16) });
    let gpu = |name| on_gpus(1, child(name, "p"));
    let (_, submitted) = core.submit(vec![step("p"), gpu("g0"), gpu("g1"), sized(4, child("m", "p")), child("c", "p")]);
    assert_eq!(names(&core.pass_first("a", &submitted)), ["g0", "m", "c"]);
}

#[test]
fn a_cancelled_step_gives_up_its_room() {
    let mut core = TestCore::new();
    core.join_sized("a", 4, host(16));
    core.submit(many("s", 1, 8));
    let (large, _) = core.submit(many("large", 1, 16));
    assert_eq!(core.submit(many("next", 1, 8)).1.queues(), []);
    assert_eq!(names(&core.cancel(large)), ["next0"]);
}

#[test]
fn a_step_waits_for_a_host_that_holds_it_and_runs_alone_if_there_is_none() {
    let mut core = TestCore::new();
    core.join_sized("a", 4, host(8));
    core.join_sized("b", 4, host(32));
    core.join_sized("c", 4, host(31));
    let (run, submitted) = core.submit(many("s", 3, 20));
    assert_eq!(submitted.queues(), [own_queue("b"), own_queue("c")]);
    core.cancel(run);
    let (_, submitted) = core.submit(many("huge", 3, 64));
    assert_eq!(submitted.queues(), [own_queue("b"), own_queue("c")]);
    assert_eq!(core.submit(many("small", 9, 1)).1.queues(), vec![own_queue("a"); 4]);
}

#[test]
fn a_child_that_outgrows_its_parents_host_moves() {
    let mut core = TestCore::new();
    core.join_sized("a", 8, host(8));
    core.join_sized("b", 4, host(32));
    assert_eq!(core.submit(vec![step("p"), sized(8, child("c", "p"))]).1.first_job().handover, Handover::Live);
    let (run, submitted) = core.submit(vec![step("p"), sized(20, child("c", "p"))]);
    assert_eq!(submitted.first_job().handover, Handover::Snapshot);
    let passed = core.pass_first("a", &submitted);
    assert_eq!((passed.queues(), orders(&passed)), (vec![], vec!["a: push".to_owned()]));
    let snapshot = core.snapshot_of(run, "p");
    assert_eq!(orders(&core.pushed("a", &snapshot)), ["b: fetch"]);
    assert_eq!(core.fetched("b", &snapshot).queues(), [own_queue("b")]);
}

#[test]
fn siblings_that_fill_their_host_spread_and_small_ones_are_queued_ahead() {
    let fork = |count: usize, gibibytes| {
        let children = (0..count).map(|n| sized(gibibytes, child(&format!("c{n}"), "p")));
        std::iter::once(step("p")).chain(children).collect()
    };
    let mut core = TestCore::new();
    core.join_sized("a", 4, host(16));
    let (run, submitted) = core.submit(fork(20, 4));
    assert_eq!(core.pass_first("a", &submitted).jobs().len(), 4);
    let ahead: usize = (0..4).map(|n| core.accept("a", &claim(run, &format!("c{n}"), 1)).jobs().len()).sum();
    assert_eq!(ahead, 3);

    let mut core = TestCore::new();
    core.join_sized("a", 4, host(16));
    core.join_sized("b", 4, host(16));
    let (run, submitted) = core.submit(fork(2, 16));
    let passed = core.pass_first("a", &submitted);
    assert_eq!((passed.queues(), orders(&passed)), (vec![own_queue("a")], vec!["a: push".to_owned()]));
    let snapshot = core.snapshot_of(run, "p");
    core.pushed("a", &snapshot);
    assert_eq!(core.fetched("b", &snapshot).queues(), [own_queue("b")]);
}

#[test]
fn only_the_steps_with_gpus_need_a_worker_with_devices() {
    let mut core = TestCore::new();
    core.join_sized("a", 4, host(16));
    let (run, submitted) = core.submit(vec![step("cpu"), on_gpus(2, step("g0")), on_gpus(2, step("g1"))]);
    assert_eq!(names(&submitted), ["cpu"]);
    assert!(
        core.explained(run, "g0")
            .ends_with("it needs 2 GPUs, and no worker of pool default has any: start one with `--gpus`")
    );
    assert_eq!(core.join_sized("b", 4, Capacity { gpus: 1, ..host(16) }).queues(), []);
    let joined = core.join_sized("c", 4, Capacity { gpus: 3, ..host(64) });
    assert_eq!(joined.queues(), [own_queue("c")]);
    assert!(joined.first_job().needs.has(Capability::Gpus));
    assert_eq!(core.submit(many("s", 1, 32)).1.queues(), [own_queue("c")], "it does not delay the step that waits");
    assert_eq!(names(&core.run("c", &claim(run, "g0", 1), Outcome::Passed)), ["g1"]);
}

#[test]
fn an_older_worker_is_filled_by_slots_until_its_pool_has_a_newer_one() {
    let mut core = TestCore::new();
    core.join("a", "e", 4);
    let (run, submitted) = core.submit(many("s", 9, 16));
    assert_eq!(submitted.jobs().len(), 4);
    core.cancel(run);
    core.join_sized("b", 4, host(32));
    assert_eq!(core.submit(many("s", 9, 16)).1.queues(), ["a", "b", "b"].map(own_queue));
}

#[test]
fn why_says_that_a_claimed_step_waits_at_its_worker() {
    let mut core = TestCore::new();
    core.join_sized("a", 4, host(16));
    let (run, _) = core.submit(many("s", 1, 64));
    let claim = claim(run, "s0", 1);
    core.accept("a", &claim);
    let heartbeat = core.new_heartbeat("a", vec![preparing(&claim)]);
    core.input(&Input::Heartbeat(Heartbeat { needs_room: vec![claim], ..heartbeat }));
    assert!(core.explained(run, "s0").contains("it waits there until other steps leave enough memory"));
}

/// Hosts that claim and end jobs in an order that a seed chooses.
struct Hosts {
    core: TestCore,
    queued: Vec<(JobQueue, Job)>,
    running: Vec<(&'static str, Job)>,
    /// The order in which the steps started.
    started: BTreeMap<String, usize>,
}

const HOSTS: [(&str, u32, u64); 3] = [("a", 4, 8), ("b", 3, 16), ("c", 6, 32)];

impl Hosts {
    fn note(&mut self, decision: &Decision) {
        self.queued.extend(decision.jobs());
        for (worker, order) in decision.commands() {
            let worker = HOSTS.iter().find(|(name, ..)| *name == worker).unwrap().0;
            let done = match order {
                Control::Push(push) => self.core.pushed(worker, &push.snapshot),
                Control::Fetch(fetch) => self.core.fetched(worker, &fetch.snapshot),
                _ => continue,
            };
            self.note(&done);
        }
    }

    /// Like a worker, a host starts a job only if it fits.
    fn start_jobs(&mut self) {
        for (worker, slots, gibibytes) in HOSTS {
            while let Some(at) = self.queued.iter().position(|(to, _)| *to == own_queue(worker) || to.is_of_pool()) {
                let here = || self.running.iter().filter(|(on, _)| *on == worker).map(|(_, job)| Size::of(&job.spec));
                let size = Size::of(&self.queued[at].1.spec);
                assert!(host(gibibytes).holds(size), "{worker} is too small for {size}");
                if here().count() == slots as usize {
                    break;
                }
                if !host(gibibytes).admits(here().sum(), size) {
                    assert!(
                        host(gibibytes).holds(size.times(slots as usize)),
                        "{size} waits at the full host {worker}"
                    );
                    break;
                }
                let (_, job) = self.queued.remove(at);
                self.started.insert(job.step.to_string(), self.started.len());
                let accepted = self.core.accept(worker, &claim(job.run, job.step.as_str(), 1));
                self.running.push((worker, job));
                self.note(&accepted);
            }
        }
    }
}

#[test]
#[ignore = "long: simulates a busy fleet"]
fn mixed_steps_all_run_and_large_ones_are_not_left_to_the_end() {
    for seed in 1..=12_u64 {
        println!("seed {seed}");
        let mut state = seed;
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            usize::try_from(state >> 33).unwrap() % bound
        };
        let mut hosts =
            Hosts { core: TestCore::without_replay(), queued: vec![], running: vec![], started: BTreeMap::new() };
        for (worker, slots, gibibytes) in HOSTS {
            hosts.core.join_sized(worker, slots, host(gibibytes));
        }
        let mut steps = vec![step("p")];
        for n in 0..200 {
            let name = format!("s{n}");
            let planned = if below(2) == 0 { step(&name) } else { child(&name, "p") };
            steps.push(sized([0, 1, 2, 3, 5, 12][below(6)], planned));
        }
        let (mixed, submitted) = hosts.core.submit(steps);
        hosts.note(&submitted);
        for round in 0..202 {
            if round == 20 {
                let (_, submitted) = hosts.core.submit(vec![sized(32, step("large"))]);
                hosts.note(&submitted);
            }
            for _ in HOSTS {
                hosts.start_jobs();
            }
            assert!(!hosts.running.is_empty(), "nothing runs in round {round}");
            let (worker, job) = hosts.running.remove(below(hosts.running.len().min(4)));
            hosts.core.now += 1000;
            let ended = hosts.core.run_job(worker, &job, Outcome::Passed, 0);
            hosts.note(&ended);
        }
        assert!(hosts.core.run_outcome(mixed).is_some());
        assert!(hosts.started["large"] < 100, "it started as number {}", hosts.started["large"]);
    }
}
