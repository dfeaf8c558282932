//! Workers that are shut down gracefully.

use std::time::Instant;

use longshore_protocol::{InfraCause, Outcome};

use crate::processes::is_gone;
use crate::scenario::{LEASE_SECS, Scenario, WORKERS};
use crate::table::Counts;
use crate::testbed::Testbed;

/// A drain time longer than this test, so that only the second signal ends the wait.
const LONG_DRAIN: [&str; 2] = ["--drain", "600"];

/// A drain time that is shorter than the load's long step, but longer than each step of its chain.
const SHORT_DRAIN: [&str; 2] = ["--drain", "4"];

pub(crate) async fn drain(testbed: Testbed) -> Counts {
    let fleet = Scenario::fleet(&testbed, LEASE_SECS, &LONG_DRAIN).prepare();
    let mut scenario = Scenario::start_fleet(testbed, fleet).await;
    let run = scenario.start_load(20).await;
    let victim = scenario.worker_of(run, "long").await;
    let pid = scenario.fleet.worker(victim).pid();
    scenario.fleet.worker(victim).signal("TERM").await;
    scenario.until_worker(victim, "without a slot", |worker| worker.slots_free == 0).await;
    // The draining worker waits for its steps, so this step is still printing.
    let lines = scenario.fleet.run(run).log("long").await.lines().count();
    scenario.fleet.run(run).prints("long", &format!("line {}\n", lines + 20)).await;
    let waited = !is_gone(pid);
    let terminated = Instant::now();
    scenario.fleet.terminate_worker(victim).await;
    scenario.until_retried(run, "long").await;
    scenario.recovered(terminated);
    let first = scenario.fleet.run(run).step("long").await.attempts[0].outcome.clone();
    scenario.prove(
        waited && is_gone(pid) && first.as_ref().and_then(Outcome::cause) == Some(InfraCause::HandedBack),
        format!("process {pid} waited for its steps, and handed them back at the second signal"),
    );
    scenario.fleet.start_worker(victim).await;
    scenario.finish().await
}

pub(crate) async fn rolling(testbed: Testbed) -> Counts {
    let fleet = Scenario::fleet(&testbed, LEASE_SECS, &SHORT_DRAIN).prepare();
    let mut scenario = Scenario::start_fleet(testbed, fleet).await;
    let run = scenario.start_load(20).await;
    let mut pids = Vec::new();
    for name in WORKERS {
        let before = scenario.fleet.worker(name).pid();
        scenario.fleet.terminate_worker(name).await;
        scenario.fleet.start_worker(name).await;
        pids.push((before, scenario.fleet.worker(name).pid()));
    }
    let restarted = Instant::now();
    scenario.recovers_with_a_new_run(restarted).await;
    let changed = pids.iter().all(|(before, after)| before != after && is_gone(*before));
    scenario.prove(changed, format!("processes before and after: {pids:?}"));
    let view = scenario.passes(run).await;
    let outcomes = view.steps.iter().flat_map(|step| &step.attempts).filter_map(|attempt| attempt.outcome.as_ref());
    let infra = outcomes.filter(|outcome| matches!(outcome, Outcome::Infra { .. }));
    let others: Vec<_> = infra.filter(|outcome| outcome.cause() != Some(InfraCause::HandedBack)).collect();
    assert!(others.is_empty(), "a terminated worker only hands back its steps: {others:?}");
    scenario.finish().await
}
