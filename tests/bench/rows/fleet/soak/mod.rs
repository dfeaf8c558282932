//! An hour of mixed [`work`] among kills of the leader, the broker and the database.

mod work;

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use longshore_protocol::RunId;
use longshore_tests::services;
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use self::work::Work;
use super::Load;
use super::submit::pipeline;
use crate::client;
use crate::cluster::{Cluster, PATIENCE, Shape};
use crate::failure::{Failure, Result};
use crate::figure::{Figure, Goal, median};
use crate::options::Side;
use crate::simulated::{PREFIX, Script};
use crate::testbed::{Testbed, env, output_of, path_str};

const BASELINE: &str = "version 0.4.0, for a sixth of the time";

/// A shorter run has time for only one fault of each kind.
const ALL_FAULTS_FROM: Duration = Duration::from_mins(20);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Leader,
    Broker,
    Database,
}

/// The faults of each quarter. No leader is killed in the second half, because a new process would hide a leak.
fn faults(length: Duration) -> [&'static [Fault]; 4] {
    use Fault::{Broker, Database, Leader};
    if length < ALL_FAULTS_FROM {
        return [&[Leader, Broker], &[Database], &[], &[]];
    }
    [&[Leader, Broker, Leader], &[Database, Leader, Leader], &[Broker, Database], &[Broker, Database]]
}

/// The fleet at one moment.
struct Sample {
    coordinator_mib: f64,
    broker_mib: f64,
    /// Messages in the shared queues and in the outbox, and unfinished runs and steps.
    queued: f64,
}

pub(crate) struct Soak;

const fn figure(name: &'static str, title: &'static str, unit: &'static str, goal: Goal) -> Figure {
    Figure { name, title, unit, baseline: BASELINE, goal, limit: None }
}

impl Load for Soak {
    const FIGURES: &'static [Figure] = &[
        figure(
            "soak-checked",
            "runs that pass the checker, of an hour of mixed work among kills",
            "%",
            Goal::AtLeast(100.0),
        ),
        figure(
            "soak-memory",
            "the coordinator's memory in the last quarter of that hour, divided by that in the third",
            "",
            Goal::AtMost(1.1),
        ),
        figure(
            "soak-queues",
            "queued messages and unfinished work in the last quarter, divided by those in the third",
            "",
            Goal::AtMost(1.2),
        ),
        figure(
            "soak-broker-memory",
            "RabbitMQ's memory in the last quarter, divided by that in the third",
            "",
            Goal::Shown,
        ),
        figure("soak-statements", "SQL statements in that hour, including the checker's requests", "/s", Goal::Shown),
    ];

    fn shape(testbed: &Testbed, _: Side) -> Result<Shape> {
        // A repository's credentials are stored as secrets.
        let key = testbed.work_dir("soak")?.join("secrets.key");
        std::fs::write(&key, uuid::Uuid::new_v4().to_string())?;
        // The public URL appears only in texts, because the benchmark delivers the webhooks itself.
        let args = ["--secrets-key", path_str(&key)?, "--public-url", "http://127.0.0.1"];
        Ok(Shape { fails_over: true, args: args.map(str::to_owned).into(), ..Shape::default() })
    }

    async fn run(testbed: &Testbed, cluster: &mut Cluster) -> Result<Vec<f64>> {
        let length = length(testbed) / if cluster.side == Side::Baseline { 6 } else { 1 };
        let work = Work::connect(testbed, Arc::clone(&cluster.fleet)).await?;
        let counts = cluster.postgres.counts();
        let (began, stop) = (Instant::now(), CancellationToken::new());
        let mut checker = Checker::default();
        let disturbing = async {
            let _stops_work = stop.drop_guard_ref();
            let mut quarters = Vec::new();
            for faults in faults(length) {
                quarters.push(quarter(cluster, &mut checker, faults, length / 4).await?);
            }
            Ok(quarters)
        };
        let (done, quarters) = tokio::try_join!(work.run(&stop), disturbing)?;
        let statements = (cluster.postgres.counts() - counts).statements / began.elapsed().as_secs_f64();
        cluster.note(&done);
        // A new leader must also recover from the store of the whole hour.
        inject(cluster, Fault::Leader).await?;
        let passed = checker.finish(cluster).await?;
        until_queues_are_empty().await?;
        let [third, last] = [&quarters[2], &quarters[3]];
        let (memory, broker) = (last.coordinator_mib / third.coordinator_mib, last.broker_mib / third.broker_mib);
        Ok(vec![100.0 * passed, memory, last.queued / third.queued, broker, statements])
    }

    fn method(testbed: &Testbed) -> String {
        format!(
            "For {:?}, {} Each quarter has two or three kills with SIGKILL. The leader is killed in the first half and \
             once more in the end, so that one process lives through the second half. A quarter's figure is the median \
             of its samples. The checker is that of the end-to-end tests: each run, step and row has settled once, and \
             no byte of a log is missing. Besides, every run of rows must pass, every push must get a green status, \
             and all queues must be empty in the end. A sandbox may be refused during a fault.",
            length(testbed),
            Work::describe(testbed)
        )
    }
}

fn length(testbed: &Testbed) -> Duration {
    Duration::from_secs(testbed.setting.seconds.unwrap_or(testbed.size(3600, 24)) as u64)
}

/// Spreads the faults over a quarter, and samples and checks between them. Returns the medians of the samples.
async fn quarter(cluster: &mut Cluster, checker: &mut Checker, faults: &[Fault], length: Duration) -> Result<Sample> {
    let began = cluster.usage().await?;
    let parts = u32::try_from(faults.len().max(1))?;
    let mut samples = Vec::new();
    for part in 0..parts {
        let end = Instant::now() + length / parts;
        if let Some(fault) = faults.get(part as usize) {
            inject(cluster, *fault).await?;
        }
        loop {
            let next = Instant::now() + length / 100;
            // A coordinator may lose its term for a moment while the fleet recovers.
            samples.extend(sample(cluster).await.ok());
            checker.check_until(cluster, Some(next)).await;
            tokio::time::sleep_until(next.into()).await;
            if next >= end {
                break;
            }
        }
    }
    let of = |value: fn(&Sample) -> f64| median(samples.iter().map(value));
    let (coordinator_mib, broker_mib, queued) =
        (of(|it| it.coordinator_mib), of(|it| it.broker_mib), of(|it| it.queued));
    let what =
        format!("a quarter with medians of {coordinator_mib:.0} MiB, {broker_mib:.0} MiB in RabbitMQ, {queued} queued");
    cluster.account(&what, &began).await?;
    Ok(Sample { coordinator_mib, broker_mib, queued })
}

async fn sample(cluster: &Cluster) -> Result<Sample> {
    let metrics = cluster.metrics().await?;
    let held: f64 = ["longshore_outbox_rows", "longshore_runs_open", "longshore_steps_open"]
        .map(|name| metrics.sum(name))
        .iter()
        .sum();
    let usage = cluster.usage().await?;
    Ok(Sample {
        // Either coordinator may lead after the database was down.
        coordinator_mib: usage.memory_mib("leader").max(usage.memory_mib("standby")),
        broker_mib: usage.memory_mib("RabbitMQ"),
        queued: held + cluster.hosts.messages_waiting().await?,
    })
}

/// Kills a part of the fleet, starts it again, and waits until a run passes.
async fn inject(cluster: &mut Cluster, fault: Fault) -> Result<()> {
    let began = Instant::now();
    match fault {
        Fault::Leader => {
            let leader = cluster.pair.leader().await;
            cluster.pair.kill(leader).await;
            cluster.pair.successor_of(leader).await;
            cluster.pair.spawn(leader);
        }
        Fault::Broker => restart("rabbitmq").await?,
        Fault::Database => restart("postgres").await?,
    }
    let restarted = began.elapsed();
    work::passes(&cluster.fleet, &pipeline(1, Script::default())).await?;
    let passed = began.elapsed();
    let lost = cluster.metrics().await.map_or(f64::NAN, |metrics| metrics.sum("longshore_leases_ended_total"));
    cluster.note(&format!(
        "{fault:?} killed: back after {restarted:.1?}, a run passes after {passed:.1?}, this leader has ended {lost} leases"
    ));
    Ok(())
}

async fn restart(service: &'static str) -> Result<()> {
    let dir = path_str(&services::dir())?.to_owned();
    let restart = move || ["kill", "start"].into_iter().for_each(|verb| services::script(&[verb, &dir, service]));
    Ok(tokio::task::spawn_blocking(restart).await?)
}

/// Waits until no queue has a message, the dead letters included. Heartbeats do not count.
async fn until_queues_are_empty() -> Result<()> {
    let mut full = Vec::new();
    let empty = client::until("all queues are empty", Duration::from_secs(2), Duration::from_mins(2), async || {
        let mut command = Command::new(env("LONGSHORE_TEST_RABBITMQCTL")?);
        let list = output_of(command.args(["list_queues", "--silent", "name", "messages"])).await?;
        let ours = list.lines().filter(|line| line.starts_with(PREFIX) && !line.contains(".heartbeats."));
        full = ours.filter(|line| !line.ends_with("\t0")).map(str::to_owned).collect();
        Ok(full.is_empty().then_some(()))
    });
    empty.await.map_err(|failure| failure.during(&format!("{full:?}")))
}

/// Checks each run soon after its end, because checking all of them in the end would take a quarter of an hour.
#[derive(Default)]
struct Checker {
    unchecked: BTreeSet<RunId>,
    passed: BTreeSet<RunId>,
    /// A check also fails if one of its requests meets a fault, so these runs are checked again in the end.
    doubtful: BTreeSet<RunId>,
}

impl Checker {
    async fn check_until(&mut self, cluster: &Cluster, end: Option<Instant>) {
        let new = cluster.workers.take_runs().into_iter();
        self.unchecked.extend(new.filter(|run| !self.passed.contains(run) && !self.doubtful.contains(run)));
        for run in self.unchecked.clone().into_iter().take_while(|_| end.is_none_or(|end| Instant::now() < end)) {
            let Ok(view) = client::view(&cluster.fleet, run).await else { continue };
            let mut attempts = view.steps.iter().flat_map(|step| &step.attempts);
            if view.summary.outcome.is_some() && attempts.all(|attempt| attempt.log_closed) {
                self.unchecked.remove(&run);
                if check(cluster, run).await { &mut self.passed } else { &mut self.doubtful }.insert(run);
            }
        }
    }

    /// Checks the remaining runs. Returns the share of all runs that have passed.
    async fn finish(mut self, cluster: &mut Cluster) -> Result<f64> {
        let ended = client::until("all runs have ended", Duration::from_secs(1), PATIENCE, async || {
            self.check_until(cluster, None).await;
            Ok((self.unchecked.is_empty() && cluster.metrics().await?.sum("longshore_runs_open") < 1.0).then_some(()))
        });
        ended.await.map_err(|failure| failure.during(&format!("with {:?} unchecked", self.unchecked)))?;
        let mut failed = Vec::new();
        for run in self.doubtful.iter().copied() {
            if !check(cluster, run).await {
                failed.push(run);
            }
        }
        let all = self.passed.len() + self.doubtful.len();
        if all == 0 {
            return Err(Failure::new("no run was checked"));
        }
        cluster.note(&format!("checked {all} runs, {} of them twice; these failed: {failed:?}", self.doubtful.len()));
        Ok((all - failed.len()) as f64 / all as f64)
    }
}

/// The checker panics at a broken promise, which prints the reason.
async fn check(cluster: &Cluster, run: RunId) -> bool {
    AssertUnwindSafe(cluster.fleet.check_run(run)).catch_unwind().await.is_ok()
}
