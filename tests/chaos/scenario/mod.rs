//! A fleet of two workers under load, which a chaos test breaks and watches. [`finish`] counts what the fault cost.

mod finish;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use longshore_core::view::{RunOutcome, RunView, WorkerView};
use longshore_protocol::{RunId, WorkerId};
use longshore_tests::pair::CoordinatorPair;
use longshore_tests::proxy::Proxy;
use longshore_tests::{Fleet, FleetBuilder};

use crate::agents::Agents;
use crate::load::Load;
use crate::recovery::Recovery;
use crate::testbed::Testbed;

/// The workers' names. The first one is beside Engine 1, the second one beside Engine 2.
pub(crate) const WORKERS: [&str; 2] = ["one", "two"];

/// Enough slots for one worker to take over the steps of the other one.
const SLOTS: u32 = 6;

/// The lease in production, for tests that measure how soon a dead worker is noticed.
pub(crate) const LEASE_SECS: u32 = 30;

/// The short lease that the other test suites use. It is for chaos tests that must wait for a lease to expire but do
/// not measure that wait.
pub(crate) const SHORT_LEASE_SECS: u32 = longshore_tests::builder::LEASE_SECS;

/// How much longer than planned a load may take: three attempts of every step on a machine that compiles meanwhile.
const LOAD_PATIENCE: Duration = Duration::from_mins(5);

/// The fleet of one chaos test.
pub(crate) struct Scenario {
    pub(crate) testbed: Testbed,
    pub(crate) fleet: Fleet,
    /// Its coordinators, if there are two.
    coordinators: Option<CoordinatorPair>,
    /// Each worker reaches the blob store through a proxy, because the coordinator's loopback interface may be in
    /// another network namespace.
    pub(crate) proxies: BTreeMap<&'static str, Proxy>,
    ids: BTreeMap<&'static str, WorkerId>,
    /// Whether the steps of later loads hand files to their children.
    pub(crate) files: bool,
    loads: Vec<(RunId, Load)>,
    agents: Option<Agents>,
    recovery: Option<Recovery>,
    evidence: Vec<String>,
}

impl Scenario {
    /// Starts a fleet with this lease, and waits until it has finished a first load.
    pub(crate) async fn start(testbed: Testbed, lease_secs: u32) -> Self {
        let fleet = Self::fleet(&testbed, lease_secs, &[]);
        Self::start_fleet(testbed, fleet.prepare()).await
    }

    /// Like `start`, but with a leading coordinator and a standby.
    pub(crate) async fn start_with_two_coordinators(testbed: Testbed) -> Self {
        let pair = CoordinatorPair::start().await;
        let fleet = Self::fleet(&testbed, SHORT_LEASE_SECS, &[]).coordinated_by(&pair);
        Self { coordinators: Some(pair), ..Self::start_fleet(testbed, fleet.prepare()).await }
    }

    /// Like `start`, but with a fleet that the test has prepared.
    pub(crate) async fn start_fleet(testbed: Testbed, fleet: Fleet) -> Self {
        let mut scenario = Self::start_idle(testbed, fleet).await;
        let first = scenario.submit_load(1).await;
        scenario.passes(first).await;
        if scenario.testbed.agents.is_some() {
            scenario.agents = Some(Agents::start(&scenario.fleet).await);
        }
        scenario
    }

    /// Like `start_fleet`, but does not run a first load.
    pub(crate) async fn start_idle(testbed: Testbed, mut fleet: Fleet) -> Self {
        let mut proxies = BTreeMap::new();
        for (name, engine) in WORKERS.into_iter().zip(1..) {
            let host = testbed.engine_network(engine).gateway;
            let proxy = Proxy::start_on(&host, fleet.address()).await;
            fleet.route(name, &proxy);
            proxies.insert(name, proxy);
        }
        fleet.start().await;
        let mut ids = BTreeMap::new();
        for name in WORKERS {
            ids.insert(name, fleet.worker_id(name).await);
        }
        let loads = Vec::new();
        let evidence = Vec::new();
        Self {
            testbed,
            fleet,
            coordinators: None,
            proxies,
            ids,
            files: true,
            loads,
            agents: None,
            recovery: None,
            evidence,
        }
    }

    /// Describes a fleet with a worker beside each Engine, in the Engine's network namespace.
    pub(crate) fn fleet(testbed: &Testbed, lease_secs: u32, args: &[&str]) -> FleetBuilder {
        let mut fleet = Fleet::new().amqp(&testbed.amqp).lease_secs(lease_secs);
        for (name, engine) in WORKERS.into_iter().zip(1..) {
            fleet = fleet.worker_at(name, &testbed.engine(engine), SLOTS).args(args);
            let network = testbed.engine_network(engine);
            fleet = fleet.in_namespace(network.namespace).worker_amqp(&network.amqp);
        }
        fleet
    }

    /// Like `fleet`, but the first worker uses the given Docker Engine.
    pub(crate) fn fleet_beside(testbed: &Testbed, engine: &str, lease_secs: u32) -> FleetBuilder {
        let fleet = Fleet::new().amqp(&testbed.amqp).lease_secs(lease_secs);
        fleet.worker_at(WORKERS[0], engine, SLOTS).worker_at(WORKERS[1], &testbed.engine(2), SLOTS)
    }

    /// Its two coordinators, if it was started with them.
    pub(crate) fn coordinators(&mut self) -> &mut CoordinatorPair {
        self.coordinators.as_mut().expect("this row has two coordinators")
    }

    // ---- the load -------------------------------------------------------------------------

    /// Submits a load that takes about this long.
    pub(crate) async fn submit_load(&mut self, secs: u32) -> RunId {
        let load = Load { secs, files: self.files };
        let run = self.fleet.submit(&load.pipeline()).await.id;
        self.loads.push((run, load));
        run
    }

    /// Like `submit_load`, but also waits until steps of all kinds have started.
    pub(crate) async fn start_load(&mut self, secs: u32) -> RunId {
        let id = self.submit_load(secs).await;
        let run = self.fleet.run(id);
        run.prints("long", "line 10\n").await;
        run.prints("chatty", "line 100\n").await;
        // On a busy machine, the leaf may have ended by now.
        let has_started = |view: &RunView| {
            let leaf = view.steps.iter().filter(|step| step.step.as_str() == "leaf[n=1]");
            leaf.flat_map(|step| &step.attempts).any(|attempt| attempt.started_at_ms.is_some())
        };
        run.until("leaf[n=1] has started", has_started).await;
        id
    }

    /// Waits until a load has passed.
    pub(crate) async fn passes(&self, run: RunId) -> RunView {
        let (_, load) = self.loads.iter().find(|(other, _)| *other == run).expect("a load of this scenario");
        let patience = LOAD_PATIENCE + Duration::from_secs(load.secs.into());
        self.fleet.run(run).settles_within(patience, RunOutcome::Passed).await
    }

    /// The worker that runs a step.
    pub(crate) async fn worker_of(&self, run: RunId, step: &str) -> &'static str {
        let attempts = self.fleet.run(run).step(step).await.attempts;
        let worker = attempts.last().and_then(|attempt| attempt.worker.clone()).expect("it runs somewhere");
        *self.ids.iter().find(|(_, id)| **id == worker).expect("a worker of this fleet").0
    }

    /// Waits until the second attempt of a step runs.
    pub(crate) async fn until_retried(&self, run: RunId, step: &str) {
        let is_retried = |view: &RunView| {
            let step = view.steps.iter().find(|other| other.step.as_str() == step);
            let last = step.and_then(|step| step.attempts.last());
            last.is_some_and(|last| last.attempt.0 > 1 && last.started_at_ms.is_some())
        };
        self.fleet.run(run).until(&format!("{step} is retried"), is_retried).await;
    }

    // ---- the workers ----------------------------------------------------------------------

    /// A worker as the coordinator shows it.
    pub(crate) async fn worker_view(&self, name: &str) -> WorkerView {
        let views = self.fleet.worker_views().await;
        views.into_iter().find(|view| view.worker == self.ids[name]).expect("it was there at the start")
    }

    /// Waits until the coordinator's view of a worker satisfies a condition.
    pub(crate) async fn until_worker(&self, name: &str, what: &str, holds: impl Fn(&WorkerView) -> bool) {
        let id = &self.ids[name];
        let found = |views: &[WorkerView]| views.iter().any(|view| view.worker == *id && holds(view));
        self.fleet.until_workers(&format!("{name}, {what}"), found).await;
    }

    // ---- fault and recovery -----------------------------------------------------------------

    /// Checks that the fault took effect, and notes the evidence for the table.
    pub(crate) fn prove(&mut self, took_effect: bool, evidence: impl Into<String>) {
        let evidence = evidence.into();
        assert!(took_effect, "the fault had no effect: {evidence}");
        self.evidence.push(evidence);
    }

    /// Notes that the fleet has recovered now.
    pub(crate) fn recovered(&mut self, since: Instant) {
        self.recovery = Some(Recovery::since(since));
    }

    /// Submits a run, and records the fleet as recovered once one of its steps starts.
    pub(crate) async fn recovers_with_a_new_run(&mut self, since: Instant) {
        self.until_a_new_run_starts().await;
        self.recovered(since);
    }

    /// Submits a run and waits until one of its steps has started.
    pub(crate) async fn until_a_new_run_starts(&mut self) {
        let run = self.submit_load(1).await;
        let started = |view: &RunView| {
            view.steps.iter().any(|step| step.attempts.iter().any(|attempt| attempt.started_at_ms.is_some()))
        };
        self.fleet.run(run).until("a step of a new run has started", started).await;
    }

    /// Records the fleet as recovered once the coordinator hears from a worker again. `before` is the coordinator's
    /// view of that worker during the fault.
    pub(crate) async fn recovers_with_worker(&mut self, name: &str, before: &WorkerView, since: Instant) {
        let silent = before.silent_ticks;
        self.until_worker(name, "heard again", |worker| worker.alive && worker.silent_ticks < silent).await;
        self.recovered(since);
    }
}
