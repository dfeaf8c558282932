//! A placement compares only a sample of a large fleet's hosts, and still finds every free place. Output is gathered
//! for longer.

use std::collections::BTreeMap;

use longshore_core::Decision;
use longshore_core::journal::{Input, JobQueue};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{AttemptId, Hello};
use longshore_protocol::features::KeptFiles;
use longshore_protocol::pull::{ImageKey, PullPolicy};
use longshore_protocol::{Outcome, RunId};

use crate::harness::{ReadDecision, TestCore, claim, hello, image, orders, own_queue, snapshot, step};
use crate::locality::create;
use crate::sandboxes::sandbox;

const HOSTS: usize = 120;

/// How many sandboxes fit on a host.
const PLACES: usize = 3;

struct Fleet {
    core: TestCore,
    hosts: Vec<&'static str>,
    files: KeptFiles,
}

impl Fleet {
    /// The first `holders` hosts have the image `base`, and a snapshot.
    fn new(holders: usize) -> Self {
        let mut core = TestCore::without_replay();
        let hosts: Vec<&'static str> = (0..HOSTS).map(|number| &*format!("w{number:03}").leak()).collect();
        let made_by = claim(RunId::new(), "s", 1);
        let files = KeptFiles { snapshot: snapshot(&made_by), made_by, engine: hosts[0].into(), image: None, bytes: 1 };
        let capacity = Capacity { memory_bytes: Some((PLACES as u64) << 30), millicpus: Some(8000), gpus: 0 };
        let capabilities = Capabilities::of_worker(capacity);
        let pull = Some(PullPolicy::Missing);
        for (number, host) in hosts.iter().copied().enumerate() {
            core.join_saying(host, Hello { capabilities, capacity, pull, ..hello(host, 4, Vec::new()) });
            let mut heartbeat = core.new_heartbeat(host, Vec::new());
            heartbeat.pull = pull;
            if number < holders {
                heartbeat.images = vec![ImageKey::of("base")];
                heartbeat.snapshots = vec![files.snapshot.clone()];
            }
            core.input(&Input::Heartbeat(heartbeat));
        }
        Self { core, hosts, files }
    }

    fn create(&mut self, from_files: bool) -> Decision {
        let files = Some(self.files.clone());
        if from_files { self.core.submit(sandbox(files)).1 } else { create(&mut self.core, "base").1 }
    }

    /// Starts the one sandbox that was dispatched.
    fn start(&mut self, decision: &Decision) -> (&'static str, AttemptId) {
        let [JobQueue::Worker(worker)] = &decision.queues()[..] else { panic!("{decision:?}") };
        let host = *self.hosts.iter().find(|host| **host == worker.as_str()).unwrap();
        let attempt = decision.dispatched().remove(0);
        self.core.accept(host, &attempt);
        self.core.start_in(host, &attempt, "container");
        (host, attempt)
    }
}

#[test]
fn sandboxes_fill_every_place_of_a_large_fleet_and_then_each_that_becomes_free() {
    for from_files in [false, true] {
        let mut fleet = Fleet::new(HOSTS);
        let mut started = Vec::new();
        for _ in 0..HOSTS * PLACES {
            let created = fleet.create(from_files);
            started.push(fleet.start(&created));
        }
        for (host, attempt) in started.iter().step_by(37) {
            assert_eq!(fleet.create(from_files).dispatched(), []);
            let mut freed = fleet.core.finish(host, attempt, Outcome::Passed);
            freed.effects.extend(fleet.core.ticks(1).effects);
            assert_eq!(fleet.start(&freed).0, *host);
        }
    }
}

#[test]
fn the_last_free_holder_is_found_although_many_other_hosts_have_more_room() {
    let holders = HOSTS / 2;
    for from_files in [false, true] {
        let mut fleet = Fleet::new(holders);
        for _ in 0..holders * PLACES {
            let created = fleet.create(from_files);
            assert!(fleet.start(&created).0 < fleet.hosts[holders]);
        }
    }
}

#[test]
fn sandboxes_spread_evenly_over_the_many_hosts_with_their_image() {
    let holders = HOSTS / 2;
    let mut fleet = Fleet::new(holders);
    let mut counts = BTreeMap::<_, usize>::new();
    for _ in 0..holders {
        let created = fleet.create(false);
        *counts.entry(fleet.start(&created).0).or_default() += 1;
    }
    assert!(counts.iter().all(|(host, count)| *host < fleet.hosts[holders] && *count == 1), "{counts:?}");
}

#[test]
fn a_sandbox_finds_the_only_host_with_its_image_in_a_large_fleet() {
    assert_eq!(Fleet::new(1).create(false).queues(), [own_queue("w000")]);
}

#[test]
fn a_burst_of_new_images_is_pulled_all_over_a_large_fleet() {
    let mut fleet = Fleet::new(0);
    let mut pulls = BTreeMap::<_, usize>::new();
    for number in 0..HOSTS {
        let order = orders(&create(&mut fleet.core, &format!("image-{number}")).1).remove(0);
        *pulls.entry(order).or_default() += 1;
    }
    assert!(pulls.len() >= HOSTS / 2 && pulls.values().all(|count| *count <= 4), "{pulls:?}");
}

#[test]
fn p24_late_answers_do_not_make_every_run_ask_every_host() {
    const RUNS: usize = 10;
    let asked = |holders| {
        let mut fleet = Fleet::new(holders);
        let runs = [(); RUNS].map(|()| fleet.core.submit(vec![step("a"), step("b")]).0);
        (orders(&fleet.core.ticks(2)).len(), runs, fleet)
    };
    assert_eq!(asked(HOSTS).0, 3 * RUNS);

    // If no host lists the image, one run searches the pool for all of them.
    let (count, runs, mut fleet) = asked(0);
    assert_eq!(count, HOSTS + RUNS - 1);
    fleet.core.resolve("w077", runs[0], Some(image()));
    let repeated = orders(&fleet.core.ticks(8));
    assert_eq!(repeated.iter().filter(|order| *order == "w077: look").count(), RUNS - 1);
}

#[test]
fn p15_the_workers_of_a_large_fleet_gather_output_for_longer() {
    let mut core = TestCore::without_replay();
    for (joining, gather_ms) in [(0..600, 2_000), (600..601, 4_000)] {
        for number in joining {
            let host: &'static str = format!("w{number:03}").leak();
            core.join(host, host, 1);
        }
        core.ticks(1);
        let (_, decision) = core.submit(vec![step("s")]);
        assert_eq!(decision.first_job().gather_ms, gather_ms);
    }
    core.restart();
    assert_eq!(core.submit(vec![step("s")]).1.first_job().gather_ms, 4_000, "before a new leader's first tick");
}
