//! Workers that are killed or stopped.

use std::time::Instant;

use crate::processes::{fault_lasts, is_gone, is_stopped};
use crate::scenario::{LEASE_SECS, SHORT_LEASE_SECS, Scenario, WORKERS};
use crate::table::Counts;
use crate::testbed::Testbed;

pub(crate) async fn kill(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, LEASE_SECS).await;
    let run = scenario.start_load(LEASE_SECS + 15).await;
    let victim = scenario.worker_of(run, "long").await;
    let pid = scenario.fleet.worker(victim).pid();
    scenario.fleet.kill_worker(victim).await;
    let killed = Instant::now();
    scenario.prove(is_gone(pid), format!("process {pid} is gone"));
    scenario.until_retried(run, "long").await;
    scenario.recovered(killed);
    scenario.passes(run).await;
    // By the time the worker returns, all its steps have run elsewhere, so it removes their containers (P10).
    scenario.fleet.start_worker(victim).await;
    scenario.finish().await
}

pub(crate) async fn restart(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, LEASE_SECS).await;
    let run = scenario.start_load(12).await;
    let victim = scenario.worker_of(run, "long").await;
    let before = scenario.fleet.worker(victim).pid();
    scenario.fleet.kill_worker(victim).await;
    let killed = Instant::now();
    scenario.fleet.start_worker(victim).await;
    scenario.recovered(killed);
    let after = scenario.fleet.worker(victim).pid();
    scenario.prove(is_gone(before) && before != after, format!("process {before} is now {after}"));
    scenario.finish().await
}

pub(crate) async fn restart_all(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, LEASE_SECS).await;
    scenario.start_load(12).await;
    let before = WORKERS.map(|name| scenario.fleet.worker(name).pid());
    for name in WORKERS {
        scenario.fleet.kill_worker(name).await;
    }
    let killed = Instant::now();
    for name in WORKERS {
        scenario.fleet.start_worker(name).await;
    }
    scenario.recovered(killed);
    scenario.prove(before.into_iter().all(is_gone), format!("processes {before:?} are gone"));
    scenario.finish().await
}

pub(crate) async fn stop_short(testbed: Testbed) -> Counts {
    let scenario = Scenario::start(testbed, LEASE_SECS).await;
    stop(scenario, LEASE_SECS / 2).await
}

pub(crate) async fn stop_long(testbed: Testbed) -> Counts {
    let scenario = Scenario::start(testbed, SHORT_LEASE_SECS).await;
    stop(scenario, SHORT_LEASE_SECS + 5).await
}

async fn stop(mut scenario: Scenario, secs: u32) -> Counts {
    let run = scenario.start_load(secs + 15).await;
    let victim = scenario.worker_of(run, "long").await;
    let pid = scenario.fleet.worker(victim).pid();
    scenario.fleet.worker(victim).signal("STOP").await;
    fault_lasts(secs).await;
    let view = scenario.worker_view(victim).await;
    let silent = view.silent_ticks;
    let lease = if view.alive { "held" } else { "ended" };
    scenario.prove(
        is_stopped(pid) && silent >= secs / 2,
        format!("process {pid} stopped, silent for {silent} ticks, its lease {lease}"),
    );
    scenario.fleet.worker(victim).signal("CONT").await;
    let woken = Instant::now();
    scenario.recovers_with_worker(victim, &view, woken).await;
    scenario.finish().await
}
