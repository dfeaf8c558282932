//! Processes that are killed while the snapshot of a fan-out is being transferred between hosts.

use std::time::Instant;

use longshore_core::view::RunView;
use longshore_tests::fan_out::{FanOut, nothing_ran_twice, starts_by_worker};
use longshore_tests::proxy::{Direction, Fault};

use crate::scenario::{LEASE_SECS, Scenario, WORKERS};
use crate::table::Counts;
use crate::testbed::Testbed;

/// A minute of work for one host, so that children still wait after both restarts.
const FAN_OUT: FanOut = FanOut { gate: Some("default"), ..FanOut::of(120, 3) };

pub(crate) async fn kill(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, LEASE_SECS).await;
    let run = scenario.fleet.submit(&FAN_OUT.pipeline()).await.id;
    scenario.fleet.run(run).prints("prepare", "\n").await;
    let sender = scenario.worker_of(run, "prepare").await;
    let receiver = WORKERS[usize::from(sender == WORKERS[0])];
    scenario.proxies[sender].plan(Direction::Upload, Fault::HoldBody);
    scenario.proxies[receiver].plan(Direction::Download, Fault::HoldBody);
    scenario.start_load(10).await;
    scenario.fleet.run(run).open_gate("gate").await;

    scenario.proxies[sender].faults_happen().await;
    scenario.fleet.kill_coordinator().await;
    scenario.proxies[sender].heal();
    scenario.fleet.start_coordinator().await;

    scenario.proxies[receiver].faults_happen().await;
    scenario.fleet.kill_worker(receiver).await;
    let killed = Instant::now();
    scenario.proxies[receiver].heal();
    scenario.fleet.start_worker(receiver).await;

    let both_work = |view: &RunView| starts_by_worker(view).len() == WORKERS.len();
    scenario.fleet.run(run).until("children run on both hosts", both_work).await;
    scenario.recovered(killed);
    let view = scenario.fleet.run(run).passes_with_the_right_files().await;
    nothing_ran_twice(&view);
    let shares: Vec<usize> = starts_by_worker(&view).values().map(Vec::len).collect();
    scenario.prove(both_work(&view), format!("both killed in the middle of a layer; children by host: {shares:?}"));
    scenario.finish().await
}
