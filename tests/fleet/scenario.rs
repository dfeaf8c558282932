//! The fleet of one test: up to three hosts, each an Engine and a worker of two slots.

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_core::view::{RunView, WorkerView};
use longshore_protocol::{RunId, WorkerId};
use longshore_tests::fan_out::FanOut;
use longshore_tests::proxy::Proxy;
use longshore_tests::rows::delete_queues;
use longshore_tests::wait::poll;
use longshore_tests::{Fleet, FleetBuilder};

use crate::engines;

pub(crate) const HOSTS: [&str; 3] = ["one", "two", "three"];

/// A pipeline whose child steps run in a different pool from their parent, so that the parent's files must be
/// transferred.
pub(crate) const MOVE: FanOut = FanOut { pool: "other", ..FanOut::of(2, 0) };

/// Makes workers keep no containers between steps, so that a snapshot is the only copy of a step's files.
pub(crate) const NOTHING_PARKED: &[&str] = &["--parked", "0"];

/// The polling interval for conditions that have no event. Most polls start a process.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Describes a fleet with a host in each of these pools. Every worker gets `args`.
pub(crate) fn hosts(pools: &[&str], args: &[&str]) -> FleetBuilder {
    hosts_beside(&engines::shared(), pools, args)
}

/// Like `hosts`, but with the given Docker Engines.
pub(crate) fn hosts_beside(engines: &[String], pools: &[&str], args: &[&str]) -> FleetBuilder {
    let hosts = HOSTS.iter().zip(engines).zip(pools);
    hosts.fold(Fleet::new(), |fleet, ((name, engine), pool)| {
        fleet.worker_at(name, engine, 2).args(&["--pool", pool]).args(args)
    })
}

/// Waits until a condition holds.
pub(crate) async fn until<F: Future<Output = bool>>(what: &str, holds: impl FnMut() -> F) {
    assert!(poll(LOOK_EVERY, holds).await, "not reached: {what}");
}

/// Puts a proxy between a host that has not started and the blob store.
pub(crate) async fn proxy_for(fleet: &mut Fleet, host: &str) -> Proxy {
    let proxy = Proxy::start(fleet.address()).await;
    fleet.route(host, &proxy);
    proxy
}

pub(crate) struct Scenario {
    pub(crate) fleet: Fleet,
    pub(crate) ids: BTreeMap<&'static str, WorkerId>,
}

impl Scenario {
    /// Starts the coordinator and these hosts. Others may [join](Self::join) later.
    pub(crate) async fn start(mut fleet: Fleet, hosts: &[&'static str]) -> Self {
        fleet.start_coordinator().await;
        let mut scenario = Self { fleet, ids: BTreeMap::new() };
        scenario.join(hosts).await;
        scenario
    }

    /// Starts a host in each of these pools.
    pub(crate) async fn with_pools(pools: &[&str], args: &[&str]) -> Self {
        Self::start(hosts(pools, args).prepare(), &HOSTS[..pools.len()]).await
    }

    /// Starts workers, and waits until the coordinator knows them.
    pub(crate) async fn join(&mut self, hosts: &[&'static str]) {
        for host in hosts {
            self.fleet.spawn_worker(host);
        }
        for host in hosts {
            self.ids.insert(host, self.fleet.worker_id(host).await);
            self.until_host(host, "alive", |view| view.alive).await;
        }
    }

    /// Ends a host's worker and containers without warning.
    pub(crate) async fn kill(&mut self, host: &str) {
        self.fleet.kill_worker(host).await;
        self.fleet.remove_containers_of(host, &self.ids[host]);
    }

    pub(crate) async fn until_host(&self, host: &str, what: &str, holds: impl Fn(&WorkerView) -> bool) {
        let found = |views: &[WorkerView]| views.iter().any(|view| view.worker == self.ids[host] && holds(view));
        self.fleet.until_workers(&format!("{host} {what}"), found).await;
    }

    pub(crate) async fn submit(&self, fan_out: FanOut<'_>) -> RunId {
        self.fleet.submit(&fan_out.pipeline()).await.id
    }

    /// Submits with `longshore submit`, which uploads sources.
    pub(crate) async fn submit_file(&self, pipeline: &str, flags: &[&str]) -> RunId {
        let (run, submit) = self.fleet.submit_by_command(&self.fleet.write_pipeline("pipeline", pipeline), flags);
        let (code, output) = submit.exits().await;
        assert_eq!(code, 0, "longshore submit: {output:?}");
        run
    }

    /// Waits until `prepare` has passed and its files are committed. Returns its host and its snapshot.
    pub(crate) async fn prepared(&self, run: RunId) -> (&'static str, String) {
        let found = |view: &RunView| {
            let attempt = view.steps.iter().find(|step| step.step.as_str() == "prepare")?.attempts.last()?;
            let (host, _) = self.ids.iter().find(|(_, id)| attempt.worker.as_ref() == Some(id))?;
            Some((*host, attempt.snapshot.as_ref().filter(|_| attempt.log_closed)?.to_string()))
        };
        let view = self.fleet.run(run).until("prepare has a snapshot", |view| found(view).is_some()).await;
        found(&view).expect("waited for")
    }

    pub(crate) async fn passes(&self, run: RunId) -> RunView {
        self.fleet.run(run).passes_with_the_right_files().await
    }

    /// The sentences that `longshore why` prints for a step, with worker ids replaced by host names.
    pub(crate) async fn why(&self, run: RunId, step: &str) -> Vec<String> {
        let why = self.fleet.run(run).why(step).await;
        let named = |text| self.ids.iter().fold(text, |text: String, (host, id)| text.replace(id.as_str(), host));
        why.timeline.into_iter().map(|entry| entry.text).chain(why.now).map(named).collect()
    }

    /// The first sentence of `why` with all these words. Waits for it while the run goes on.
    pub(crate) async fn why_says(&self, run: RunId, step: &str, words: &[&str]) -> String {
        let fits = |sentence: &String| words.iter().all(|word| sentence.contains(word));
        poll(LOOK_EVERY, || async {
            self.fleet.run(run).view().await.summary.outcome.is_some() || self.why(run, step).await.iter().any(fits)
        })
        .await;
        let why = self.why(run, step).await;
        let found = why.iter().find(|sentence| fits(sentence));
        format!("why: {}", found.unwrap_or_else(|| panic!("`why {step}` does not say {words:?}:\n{}", why.join("\n"))))
    }

    /// Checks that `prepare` was rebuilt once. Returns the reason, which `why` must give too.
    pub(crate) async fn rebuilt_once(&self, run: RunId) -> String {
        let rebuilds = self.fleet.run(run).step("prepare").await.rebuilds;
        assert_eq!(rebuilds.len(), 1, "rebuilds: {:#?}", self.why(run, "prepare").await);
        self.why_says(run, "prepare", &["were lost"]).await
    }

    /// Checks `replay` and the promises, and stops the fleet. Returns the test's evidence.
    pub(crate) async fn finish(self, evidence: String) -> String {
        let replayed =
            self.fleet.cli(&["replay", "--state", &self.fleet.coordinator_state().display().to_string()]).await;
        assert!(replayed.matches("same").count() >= self.fleet.runs().len(), "longshore replay: {replayed}");
        let amqp = self.fleet.amqp().to_owned();
        let prefix = self.fleet.prefix().to_owned();
        let workers = self.fleet.worker_views().await;
        self.fleet.check_and_stop().await;
        delete_queues(&amqp, &prefix, &workers).await;
        evidence
    }
}
