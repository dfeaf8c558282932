//! P32: rows that name their own images. A host pulls each image once, before the row is due to run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use longshore_core::Decision;
use longshore_core::journal::{Entry, JobQueue};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::control::Control;
use longshore_protocol::event::Hello;
use longshore_protocol::job::{Base, Job};
use longshore_protocol::pull::PullPolicy;
use longshore_protocol::{Outcome, RunId};

use crate::harness::{ReadDecision, TestCore, claim_of, hello, image, own_queue};

const HOSTS: [&str; 2] = ["a", "b"];

#[derive(Default)]
struct Host {
    jobs: VecDeque<Job>,
    /// The requests to pull that the host has not answered.
    told: BTreeSet<String>,
    pulled: BTreeSet<String>,
    /// The image of each job that the host ran, in order.
    ran: Vec<String>,
}

struct Fleet {
    core: TestCore,
    run: RunId,
    hosts: BTreeMap<&'static str, Host>,
}

impl Fleet {
    /// Two hosts with one slot each, and a step whose rows name their images.
    fn new(keys: &str) -> Self {
        let mut core = TestCore::new();
        for host in HOSTS {
            let capabilities = Capabilities::of_worker(Capacity::default());
            core.join_saying(
                host,
                Hello { capabilities, pull: Some(PullPolicy::Missing), ..hello(host, 1, Vec::new()) },
            );
        }
        let (run, submitted) = core.submit_file(&format!("steps:\n- {{name: s, image: 'i${{{{ row.n }}}}', {keys}}}"));
        let mut fleet = Self { core, run, hosts: HOSTS.map(|host| (host, Host::default())).into() };
        fleet.follow(&submitted);
        fleet
    }

    fn follow(&mut self, decision: &Decision) {
        let name = |queue: &JobQueue| HOSTS.into_iter().find(|host| own_queue(host) == *queue).unwrap();
        for (queue, job) in decision.jobs() {
            let Base::Image { reference, .. } = &job.base else { panic!("{job:?}") };
            let host = self.hosts.get_mut(name(&queue)).unwrap();
            assert!(host.pulled.contains(reference), "a pull must not hold a slot");
            host.ran.push(reference.clone());
            host.jobs.push_back(job.clone());
            if host.jobs.len() == 1 {
                self.start_next(name(&queue));
            }
        }
        for (worker, command) in decision.commands() {
            if let Control::Resolve { reference, pull: true, .. } = command {
                self.hosts.get_mut(worker.as_str()).unwrap().told.insert(reference);
            }
        }
    }

    fn start_next(&mut self, host: &'static str) {
        if let Some(job) = self.hosts[host].jobs.front() {
            let started = self.core.start_in(host, &claim_of(job), "c");
            self.follow(&started);
        }
    }

    fn finish_pulls(&mut self) {
        for host in HOSTS {
            while let Some(reference) = self.hosts.get_mut(host).unwrap().told.pop_first() {
                let decision = self.core.resolve_name(host, self.run, &reference, Some(image()));
                self.hosts.get_mut(host).unwrap().pulled.insert(reference);
                self.follow(&decision);
            }
        }
    }

    /// Ends one job of each of these hosts in turn, until they have none.
    fn work(&mut self, turns: &[&'static str]) {
        self.finish_pulls();
        while turns.iter().any(|host| !self.hosts[host].jobs.is_empty()) {
            for host in turns {
                let Some(job) = self.hosts.get_mut(host).unwrap().jobs.pop_front() else { continue };
                let finished = self.core.finish(host, &claim_of(&job), Outcome::Passed);
                self.start_next(host);
                self.follow(&finished);
                self.finish_pulls();
            }
        }
    }
}

#[test]
fn the_hosts_share_the_pulls_and_take_few_at_a_time() {
    let fleet = Fleet::new("for_each: {range: 100}");
    assert!(fleet.hosts.values().all(|host| host.told.len() == 4 && host.jobs.is_empty()));
}

#[test]
fn the_repeats_of_a_row_stay_on_one_host() {
    let mut fleet = Fleet::new("for_each: {range: 12, repeat: 3}");
    fleet.work(&HOSTS);
    assert_eq!(HOSTS.map(|host| (fleet.hosts[host].pulled.len(), fleet.hosts[host].ran.len())), [(6, 18); 2]);
}

#[test]
fn an_idle_host_takes_over_the_rows_that_wait_for_a_slow_host() {
    let mut fleet = Fleet::new("for_each: {range: 40}");
    for _ in 0..10 {
        fleet.work(&["a"]);
        let ticked = fleet.core.ticks(1);
        fleet.follow(&ticked);
    }
    assert_eq!(fleet.hosts["a"].ran.len(), 39);
}

#[test]
fn the_image_of_a_row_leaves_journal_and_state_with_the_row() {
    for cache in [true, false] {
        let mut fleet = Fleet::new(&format!("cache: {cache}, for_each: {{range: 30}}"));
        fleet.work(&HOSTS);
        assert!(fleet.core.run_outcome(fleet.run).is_some());
        assert_eq!(fleet.hosts.values().map(|host| host.ran.len()).sum::<usize>(), 30);
        // After each input the harness has compared the state with a replay of this journal.
        assert!(!fleet.core.journal.iter().any(|(entry, _)| matches!(entry, Entry::ImageResolved { .. })));
    }
}

#[test]
fn rows_of_one_image_get_their_share_of_a_fleet_that_is_never_idle() {
    let mut fleet = Fleet::new("for_each: {range: 1, repeat: 40}, priority: 1");
    for host in fleet.hosts.values_mut() {
        host.pulled.extend(["other", "i0", "i1"].map(str::to_owned));
    }
    let (other, submitted) = fleet.core.submit_file("steps:\n- {name: o, image: other, for_each: {range: 200}}");
    fleet.follow(&submitted);
    let resolved = fleet.core.resolve_name("a", other, "other", Some(image()));
    fleet.follow(&resolved);
    fleet.finish_pulls();
    let ticked = fleet.core.ticks(2);
    fleet.follow(&ticked);
    fleet.work(&["b"]);
    assert!(
        fleet.hosts["b"].ran.iter().take(5).any(|image| image != "other"),
        "{:?}",
        HOSTS.map(|host| &fleet.hosts[host].ran)
    );
}
