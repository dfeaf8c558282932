//! Runs one schedule: users and faults, then recovery, then the checks.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use longshore_engine::prelude::*;
use longshore_protocol::ExecutionId;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::broker::SimBroker;
use crate::fleet::Fleet;
use crate::plan::{FAULTS_MS, Plan, RunPlan};
use crate::rng::Rng;
use crate::store::SimDatabase;
use crate::world::{World, lock};
use crate::{agent, checker, histories, panics, user};

/// After the faults end, all runs are settled within this time. It allows for some leases, the fleet's retries with
/// their backoffs, rebuilds of rebuilds, and the longest commands in between.
const SETTLED_WITHIN: Duration = Duration::from_mins(15);

/// After all runs are settled, everything is cleaned up within this time: some heartbeats and their answers.
const CLEAN_WITHIN: Duration = Duration::from_mins(3);

/// By this much later, the spare containers that workers keep for ten minutes after a sandbox are gone too.
const SPARES_GONE_WITHIN: Duration = Duration::from_mins(11);

/// How often the running commands are checked. The commands that this check is about run for several seconds.
const CHECK_EVERY: Duration = Duration::from_millis(400);

/// The result of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Broken rules and promises.
    pub violations: Vec<String>,
    /// The number of faults that struck, by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// The hash of the trace.
    pub hash: u64,
    /// The lines of the trace, if they were requested.
    pub trace: Vec<String>,
    /// The simulated time.
    pub took: Duration,
}

/// Runs one schedule on this thread. `dir` must be empty, and is empty again afterwards.
///
/// # Panics
/// If a runtime or a directory cannot be created.
pub fn run(plan: &Plan, dir: &Path, verbose: bool) -> Report {
    let runtime = runtime();
    std::fs::create_dir_all(dir.join("blobs")).expect("the schedule's directory");
    let (mut report, panics) = panics::during(|| runtime.block_on(simulate(plan, dir, verbose)));
    // List panics first, because they cause other violations.
    report.violations.splice(..0, panics);
    drop(runtime);
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        // An error does no harm: the parent directory is removed at the end.
        let _ = std::fs::remove_dir_all(entry.path());
    }
    report
}

/// A runtime with a simulated clock.
///
/// # Panics
/// If the runtime cannot be created.
pub fn runtime() -> Runtime {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without threads")
}

async fn simulate(plan: &Plan, dir: &Path, verbose: bool) -> Report {
    let world = World::new(Rng::new(plan.seed), plan.noise, verbose);
    let broker = SimBroker::new(world.clone());
    let database = SimDatabase::new(world.clone());
    let fleet = Fleet::new(plan, world.clone(), broker, database, dir.to_owned());
    if fleet.git_host().is_some() {
        histories::connect(fleet.database());
    }
    fleet.start();
    let users = start_users(plan, &fleet);
    start_faults(plan, &fleet);
    let exclusive = tokio::spawn(check_exclusive(plan.clone(), fleet.clone()));
    if !plan.is_quiet() {
        // Faults in an idle fleet reveal no bugs, so stop injecting them when the last run ends.
        let users_are_done = || !plan.runs.is_empty() || users.iter().all(JoinHandle::is_finished);
        until(Duration::from_millis(FAULTS_MS), async || users_are_done() && is_settled(plan, &fleet)).await;
    }
    fleet.heal();
    check_recovery(plan, &fleet, users).await;
    exclusive.abort();
    fleet.database().read(|tables| match fleet.git_host() {
        Some(host) => histories::check(&lock(host), tables, &world),
        None => checker::check(plan, tables, &world),
    });
    Report {
        violations: world.violations(),
        faults: world.counts(),
        hash: world.hash(),
        trace: world.lines(),
        took: world.elapsed(),
    }
}

fn start_users(plan: &Plan, fleet: &Fleet) -> Vec<JoinHandle<()>> {
    let runs = plan.runs.iter().cloned().enumerate();
    let submit = |(nth, run)| tokio::spawn(user::submit(fleet.clone(), run, nth, plan.is_quiet()));
    let act = |(nth, own)| tokio::spawn(agent::use_sandbox(fleet.clone(), own, nth, plan.may_lose_sandboxes()));
    let history = fleet.git_host().map(|_| tokio::spawn(histories::act(fleet.clone(), plan.history.clone())));
    runs.map(submit).chain(plan.agents.iter().cloned().enumerate().map(act)).chain(history).collect()
}

fn start_faults(plan: &Plan, fleet: &Fleet) {
    for (at, fault) in plan.faults.clone() {
        let fleet = fleet.clone();
        tokio::spawn(async move {
            sleep(Duration::from_millis(at)).await;
            fleet.inject(fault).await;
        });
    }
}

/// Checks that once the faults have ended, every user gets an answer, every run is settled, and nothing is left behind
/// (promise 7).
async fn check_recovery(plan: &Plan, fleet: &Fleet, users: Vec<JoinHandle<()>>) {
    let world = fleet.world();
    if timeout(SETTLED_WITHIN, join_all(users)).await.is_err() {
        world.violated(format!("a user has no answer {} s after the faults ended", SETTLED_WITHIN.as_secs()));
    }
    if !until(SETTLED_WITHIN, async || is_settled(plan, fleet)).await {
        world.violated(format!("not all runs are settled {} s after the faults ended", SETTLED_WITHIN.as_secs()));
    }
    // Only containers may stay for longer, and only after sandboxes.
    for (limit, with_containers) in [(CLEAN_WITHIN, plan.agents.is_empty()), (SPARES_GONE_WITHIN, true)] {
        let mut remains = Vec::new();
        let clean = until(limit, async || {
            remains = find_remains(plan, fleet, with_containers).await;
            remains.is_empty()
        });
        if !clean.await {
            return world.violated(format!("left behind: {remains:?} (promise 7)"));
        }
    }
}

fn is_settled(plan: &Plan, fleet: &Fleet) -> bool {
    fleet.database().read(|tables| {
        let is_done = |run: &RunPlan| tables.runs.get(&run.id).is_some_and(|run| run.done);
        plan.runs.iter().all(is_done)
            && tables.runs.values().all(|run| run.done)
            && fleet.git_host().is_none_or(|host| histories::is_idle(&lock(host), tables))
    })
}

/// P18: two attempts of an exclusive step never run at once, on any host.
async fn check_exclusive(plan: Plan, fleet: Fleet) {
    let exclusive: Vec<ExecutionId> = plan.runs.iter().flat_map(|run| run.executions(|step| step.exclusive)).collect();
    while !exclusive.is_empty() {
        let running: Vec<String> = fleet.engines().flat_map(|(_, engine)| engine.commands()).collect();
        for execution in &exclusive {
            let execution = execution.to_string();
            let at_once: Vec<_> = running.iter().filter(|attempt| attempt.starts_with(&execution)).collect();
            if at_once.len() > 1 {
                return fleet.world().violated(format!("{at_once:?} run at once (P18)"));
            }
        }
        sleep(CHECK_EVERY).await;
    }
}

/// Checks a condition once a second. Returns whether it was true within the time.
async fn until(limit: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    for _ in 0..limit.as_secs() {
        if condition().await {
            return true;
        }
        sleep(Duration::from_secs(1)).await;
    }
    false
}

/// Containers, snapshots that should not be kept, and messages in the outbox.
async fn find_remains(plan: &Plan, fleet: &Fleet, with_containers: bool) -> Vec<String> {
    let mut remains = Vec::new();
    for (name, engine) in fleet.engines() {
        if with_containers {
            let containers = engine.containers().await.unwrap_or_default();
            remains.extend(containers.iter().map(|container| format!("{name}: container {container}")));
        }
        let snapshots = engine.snapshots().await.unwrap_or_default();
        let unwanted = snapshots.iter().filter(|snapshot| !checker::may_stay(plan, &name, snapshot));
        remains.extend(unwanted.map(|snapshot| format!("{name}: snapshot {snapshot}")));
    }
    // P3: every message of the outbox is published.
    let rows = fleet.database().read(|tables| tables.outbox.len());
    remains.extend((rows > 0).then(|| format!("{rows} messages in the outbox")));
    remains
}
