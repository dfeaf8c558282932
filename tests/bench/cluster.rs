//! A large fleet on this machine: two coordinators, RabbitMQ, a [remote](crate::remote_postgres) Postgres, and
//! [simulated](crate::simulated) workers.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use longshore_tests::pair::{CoordinatorPair, PairSettings};
use longshore_tests::{Fleet, services};

use crate::client;
use crate::failure::{Failure, Result};
use crate::options::Side;
use crate::proc;
use crate::remote_postgres::{Counts, RemotePostgres};
use crate::simulated::{Hosts, Kind, PREFIX, Workers};
use crate::testbed::{LEASE_SECS, Testbed};

/// The time limit for a wait. Version 0.4.0 needs a minute to start 10,000 steps.
pub(crate) const PATIENCE: Duration = Duration::from_mins(10);

/// How often a metric is polled. Rendering the metrics takes some of the leader's time.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How often the coordinators are asked who leads, as by a load balancer. The statements for that are counted too.
const PROBE_EVERY: Duration = Duration::from_secs(1);

pub(crate) struct Cluster {
    pub(crate) side: Side,
    /// The coordinators' API.
    pub(crate) fleet: Arc<Fleet>,
    pub(crate) pair: CoordinatorPair,
    pub(crate) postgres: RemotePostgres,
    pub(crate) hosts: &'static Hosts,
    pub(crate) workers: Workers,
    /// What the benchmark has noted besides its figures.
    pub(crate) notes: String,
    http: reqwest::Client,
}

/// How a benchmark's fleet differs from the others.
pub(crate) struct Shape {
    pub(crate) slots: u32,
    /// How many snapshots each host has.
    pub(crate) snapshots: usize,
    /// Whether requests pass through a proxy that finds the leader. Otherwise they go to the first leader directly.
    pub(crate) fails_over: bool,
    /// More arguments for the coordinators.
    pub(crate) args: Vec<String>,
}

impl Default for Shape {
    fn default() -> Self {
        Self { slots: 16, snapshots: 100, fails_over: false, args: Vec::new() }
    }
}

/// A coordinator's metrics at one moment.
pub(crate) struct Metrics(String);

impl Metrics {
    /// The sum of the series that have this name, or this name and these labels.
    pub(crate) fn sum(&self, name: &str) -> f64 {
        let series =
            self.0.lines().filter_map(|line| line.strip_prefix(name)).filter(|rest| rest.starts_with(['{', ' ']));
        series.filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok()).fold(0.0, |sum, value| sum + value)
    }
}

/// What the parts of the fleet have used so far.
pub(crate) struct Usage {
    at: Instant,
    counts: Counts,
    parts: Vec<Part>,
}

struct Part {
    name: &'static str,
    pid: u32,
    cpu_seconds: f64,
    memory_mib: f64,
}

/// What a period has cost.
pub(crate) struct Period {
    pub(crate) seconds: f64,
    pub(crate) statements: f64,
}

impl Cluster {
    /// Starts the fleet on a new database, and waits until the leader knows every worker.
    pub(crate) async fn start(testbed: &Testbed, side: Side, shape: Shape) -> Result<Self> {
        let hosts = Hosts::prepare(testbed).await?;
        let postgres = RemotePostgres::create().await?;
        let settings = PairSettings {
            program: testbed.program(side).to_owned(),
            prefix: PREFIX.to_owned(),
            lease_secs: LEASE_SECS,
            args: shape.args,
            env: Vec::new(),
            look_every: PROBE_EVERY,
        };
        let began = Instant::now();
        let pair = CoordinatorPair::start_with(postgres.remote.clone(), tempfile::tempdir()?, settings).await;
        let mut fleet = Fleet::new().coordinated_by(&pair).prepare();
        fleet.read_journal_from(postgres.direct.clone());
        if !shape.fails_over {
            fleet.send_requests_to(pair.address_of(pair.leader().await));
        }
        let kind = Kind { side, slots: shape.slots, snapshots: shape.snapshots };
        let workers = Workers::start(hosts, kind, fleet.url(""))?;
        let (fleet, http) = (Arc::new(fleet), client::http()?);
        let mut cluster = Self { side, fleet, pair, postgres, hosts, workers, notes: String::new(), http };
        cluster.until_metric("longshore_workers{state=\"alive\"}", cluster.workers.count() as f64).await?;
        cluster.note(&format!("the fleet started in {:.0?}", began.elapsed()));
        Ok(cluster)
    }

    /// The leader's metrics.
    pub(crate) async fn metrics(&self) -> Result<Metrics> {
        self.metrics_of(&self.fleet.url("")).await
    }

    /// The metrics of the coordinator at this URL.
    pub(crate) async fn metrics_of(&self, url: &str) -> Result<Metrics> {
        let request = self.http.get(format!("{url}/metrics")).timeout(PATIENCE);
        Ok(Metrics(request.send().await?.error_for_status()?.text().await?))
    }

    /// Waits until a [sum](Metrics::sum) of the leader's metrics is at least `least`.
    pub(crate) async fn until_metric(&self, name: &str, least: f64) -> Result<()> {
        let mut last = 0.0;
        let what = format!("{name} is {least}");
        let reached = client::until(&what, LOOK_EVERY, PATIENCE, async || {
            // Like a load balancer, the proxy drops its connections if a busy leader misses a few probes.
            match self.metrics().await {
                Ok(metrics) => last = metrics.sum(name),
                Err(failure) => eprintln!("  {}: cannot read the metrics: {failure}", self.side),
            }
            Ok((last >= least).then_some(()))
        });
        reached.await.map_err(|failure| failure.during(&format!("at {last}")))
    }

    /// Waits until the workers have got `settled` for this many attempts in all.
    pub(crate) async fn until_settled(&self, attempts: usize) -> Result<()> {
        let mut settled = self.workers.settled();
        let reached = tokio::time::timeout(PATIENCE, settled.wait_for(|all| *all >= attempts)).await.is_ok();
        let failure = || Failure::new(format!("{} of {attempts} attempts have settled", *settled.borrow()));
        reached.then_some(()).ok_or_else(failure)
    }

    pub(crate) async fn usage(&self) -> Result<Usage> {
        let leader = self.pair.leader().await;
        let services = services::read_env(&services::dir());
        let service = |name: &str| services.get(&format!("LONGSHORE_TEST_{name}_PID"))?.parse().ok();
        // The coordinators are children of this process, so only the services count with their descendants.
        let processes = [
            ("leader", self.pair.pid(leader), false),
            ("standby", self.pair.pid(1 - leader), false),
            ("RabbitMQ", service("RABBITMQ"), false),
            ("Postgres", service("POSTGRES"), true),
            ("workers, clients and proxies", Some(std::process::id()), false),
        ];
        let mut parts = Vec::new();
        for (name, pid, is_tree) in processes {
            let Some(pid) = pid else { continue };
            let (cpu_seconds, memory_mib) = if is_tree {
                (proc::cpu_seconds_of_tree(pid), proc::resident_of_tree_mib(pid)?)
            } else {
                (proc::cpu_seconds_of(pid), proc::resident_mib(pid)?)
            };
            parts.push(Part { name, pid, cpu_seconds, memory_mib });
        }
        Ok(Usage { at: Instant::now(), counts: self.postgres.counts(), parts })
    }

    /// Notes what each part has used since `began`, or since the part was started.
    pub(crate) async fn account(&mut self, what: &str, began: &Usage) -> Result<Period> {
        let ended = self.usage().await?;
        let seconds = (ended.at - began.at).as_secs_f64();
        let Counts { statements, requests } = ended.counts - began.counts;
        let mut text = format!("{what}: {seconds:.1} s, {statements} statements in {requests} requests");
        let _ = write!(text, ", control messages {:?}", self.workers.take_controls());
        for Part { name, pid, cpu_seconds, memory_mib } in ended.parts {
            let before = began.parts.iter().find(|part| part.pid == pid).map_or(0.0, |part| part.cpu_seconds);
            let cpu = cpu_seconds - before;
            let _ = write!(text, "\n    {cpu:>7.1} CPU s {:>5.2} cores {memory_mib:>6.0} MiB  {name}", cpu / seconds);
        }
        self.note(&text);
        Ok(Period { seconds, statements })
    }

    /// Prints a note, and keeps it for the profile.
    pub(crate) fn note(&mut self, text: &str) {
        eprintln!("  {}: {text}", self.side);
        let _ = writeln!(self.notes, "{text}");
    }

    /// Kills the coordinators that still run, and notes their last warnings and errors.
    pub(crate) async fn kill_coordinators(&mut self) {
        /// Enough to show what goes wrong repeatedly.
        const SHOWN: usize = 5;

        for index in 0..2 {
            if self.pair.pid(index).is_none() {
                continue;
            }
            let mut lines = self.pair.process(index).output();
            self.pair.kill(index).await;
            lines.retain(|line| line.contains("WARN") || line.contains("ERROR"));
            for line in &lines[lines.len().saturating_sub(SHOWN)..] {
                self.note(&format!("coordinator {index}, of {} warnings: {line}", lines.len()));
            }
        }
    }
}

impl Usage {
    /// The memory of the part with this name.
    pub(crate) fn memory_mib(&self, name: &str) -> f64 {
        self.parts.iter().find(|part| part.name == name).map_or(0.0, |part| part.memory_mib)
    }
}
