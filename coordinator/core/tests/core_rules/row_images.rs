//! P32: rows that name their own images. A host pulls each image once, before the row is due to run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use longshore_core::Decision;
use longshore_core::journal::{Entry, JobQueue};
use longshore_protocol::control::Control;
use longshore_protocol::job::{Base, Job};
use longshore_protocol::{Outcome, RunId};

use crate::harness::{ReadDecision, TestCore, claim_of, image, own_queue};

const HOSTS: [&str; 2] = ["a", "b"];

#[derive(Default)]
struct Host {
    jobs: VecDeque<Job>,
    /// The images that the host was told to pull.
    told: BTreeSet<String>,
    /// The image of each job that the host ran, in order, and whether the host was told to pull it in advance.
    ran: Vec<(String, bool)>,
}

struct Fleet {
    core: TestCore,
    run: RunId,
    hosts: BTreeMap<&'static str, Host>,
}

impl Fleet {
    /// Two hosts with one slot each, and a step whose rows name their images.
    fn new(keys: &str) -> Self {
        Self::of(&format!("- {{name: s, image: 'i${{{{ row.n }}}}', {keys}}}"))
    }

    fn of(steps: &str) -> Self {
        let mut core = TestCore::new();
        for host in HOSTS {
            core.join_newest(host, 1);
        }
        let (run, submitted) = core.submit_file(&format!("steps:\n{steps}"));
        let mut fleet = Self { core, run, hosts: HOSTS.map(|host| (host, Host::default())).into() };
        fleet.follow(&submitted);
        fleet
    }

    fn follow(&mut self, decision: &Decision) {
        let name = |queue: &JobQueue| HOSTS.into_iter().find(|host| own_queue(host) == *queue).unwrap();
        for (queue, job) in decision.jobs() {
            let Base::Image { reference, .. } = &job.base else { panic!("{job:?}") };
            let host = self.hosts.get_mut(name(&queue)).unwrap();
            host.ran.push((reference.clone(), host.told.contains(reference)));
            host.jobs.push_back(job.clone());
            let started = self.core.start_in(name(&queue), &claim_of(&job), "c");
            self.follow(&started);
        }
        for (worker, command) in decision.commands() {
            if let Control::Resolve { reference, pull: true, .. } = command {
                assert!(self.hosts.get_mut(worker.as_str()).unwrap().told.insert(reference));
            }
        }
    }

    /// A host has found the image that it was asked for.
    fn resolve(&mut self, host: &'static str, reference: &str) {
        let decision = self.core.resolve_name(host, self.run, reference, Some(image()));
        self.follow(&decision);
    }

    /// Ends one job of each of these hosts in turn, until they have none.
    fn work(&mut self, turns: &[&'static str]) {
        while turns.iter().any(|host| !self.hosts[host].jobs.is_empty()) {
            for host in turns {
                let Some(job) = self.hosts.get_mut(host).unwrap().jobs.pop_front() else { continue };
                let finished = self.core.finish(host, &claim_of(&job), Outcome::Passed);
                self.follow(&finished);
            }
        }
    }
}

#[test]
fn a_busy_host_pulls_the_image_of_its_next_row() {
    let mut fleet = Fleet::new("for_each: {range: 12}");
    assert!(fleet.hosts.values().all(|host| host.told.len() == 1), "one ahead for each slot");
    fleet.work(&["b", "a"]);
    assert!(fleet.core.run_outcome(fleet.run).is_some());
    for host in fleet.hosts.values() {
        let told: Vec<bool> = host.ran.iter().map(|(_, told)| *told).collect();
        assert_eq!((told, host.told.len()), (vec![false, true, true, true, true, true], 5));
    }
}

#[test]
fn the_repeats_of_a_row_stay_on_one_host() {
    let mut fleet = Fleet::new("for_each: {range: 12, repeat: 3}");
    fleet.work(&["a", "b"]);
    let [a, b] = HOSTS.map(|host| fleet.hosts[host].ran.iter().map(|(image, _)| image).collect::<BTreeSet<_>>());
    assert_eq!((a.len(), b.len(), a.intersection(&b).count()), (6, 6, 0));
}

#[test]
fn the_row_of_a_slow_host_is_overtaken_only_so_often() {
    let mut fleet = Fleet::new("for_each: {range: 40}");
    fleet.work(&["a"]);
    let ran = &fleet.hosts["a"].ran;
    let of_b = fleet.hosts["b"].told.first().unwrap();
    assert_eq!(ran.len(), 39);
    assert!(ran.iter().position(|(image, _)| image == of_b).is_some_and(|place| (10..24).contains(&place)), "{ran:?}");
}

#[test]
fn urgent_rows_are_pulled_ahead_beside_others() {
    let mut fleet = Fleet::of(
        "- {name: s, image: 'i${{ row.n }}', for_each: {range: 8}}
         - {name: u, image: 'u${{ row.n }}', for_each: {range: 8}, priority: 10}",
    );
    fleet.work(&["a", "b"]);
    let ran = fleet.hosts.values().flat_map(|host| &host.ran);
    let urgent: Vec<bool> = ran.filter(|(image, _)| image.starts_with('u')).map(|(_, told)| *told).collect();
    assert!(urgent.len() == 8 && urgent.iter().filter(|told| **told).count() >= 6, "{urgent:?}");
}

#[test]
fn cached_rows_are_resolved_by_all_hosts_and_few_at_a_time() {
    let mut fleet = Fleet::new("cache: true, for_each: {range: 100}");
    let told = HOSTS.map(|host| fleet.hosts[host].told.clone());
    assert!(told[0].len() + told[1].len() == 8 && told.iter().all(|told| !told.is_empty()), "{told:?}");
    for (host, told) in HOSTS.into_iter().zip(told) {
        for reference in told {
            fleet.resolve(host, &reference);
        }
    }
    assert!(fleet.hosts.values().all(|host| host.jobs.len() == 1));
}

#[test]
fn the_image_of_a_row_leaves_journal_and_state_with_the_row() {
    let mut fleet = Fleet::new("cache: true, for_each: {range: 30}");
    let mut answered = BTreeSet::new();
    while fleet.core.run_outcome(fleet.run).is_none() {
        let told = HOSTS.iter().flat_map(|host| fleet.hosts[host].told.iter().map(|name| (*host, name.clone())));
        let open: Vec<_> = told.filter(|question| answered.insert(question.clone())).collect();
        assert!(!open.is_empty(), "rows wait for nothing");
        for (host, reference) in open {
            fleet.resolve(host, &reference);
        }
        fleet.work(&HOSTS);
    }
    assert_eq!(fleet.hosts.values().map(|host| host.ran.len()).sum::<usize>(), 30);
    // After each input the harness has compared the state with a replay of this journal.
    assert!(!fleet.core.journal.iter().any(|(entry, _)| matches!(entry, Entry::ImageResolved { .. })));
}
