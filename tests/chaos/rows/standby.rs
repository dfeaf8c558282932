//! The leader of two coordinators is killed, or stopped and woken after the takeover (P21).

use std::time::Instant;

use longshore_protocol::Epoch;

use crate::processes::{is_gone, is_stopped};
use crate::scenario::Scenario;
use crate::table::Counts;
use crate::testbed::Testbed;

/// The leader before the fault.
struct OldLeader {
    index: usize,
    pid: u32,
    epoch: Epoch,
}

impl OldLeader {
    async fn find(scenario: &mut Scenario) -> Self {
        let pair = scenario.coordinators();
        let index = pair.leader().await;
        Self { index, pid: pair.process(index).pid(), epoch: pair.epoch().await }
    }

    /// Waits until the other coordinator leads. Returns evidence of the takeover.
    async fn is_replaced(&self, scenario: &mut Scenario, since: Instant) -> String {
        scenario.coordinators().successor_of(self.index).await;
        let secs = since.elapsed().as_secs_f64();
        let before = self.epoch;
        let after = scenario.coordinators().epoch().await;
        assert!(after > before, "another one leads, but epoch {before} is now {after}");
        format!("epoch {before} became {after} after {secs:.1} s")
    }

    /// Checks that the old leader saved nothing after its successor's first journal entry. Call this once all of its
    /// work is done.
    async fn wrote_nothing_later(&self, scenario: &mut Scenario) {
        let (all, later) = scenario.coordinators().database().entries_under(self.epoch).await;
        assert!(all > 0, "it led and must have saved entries");
        assert_eq!(later, 0, "entries of epoch {} after its successor's first one", self.epoch);
    }
}

pub(crate) async fn kill(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start_with_two_coordinators(testbed).await;
    let run = scenario.start_load(15).await;
    let old = OldLeader::find(&mut scenario).await;
    scenario.coordinators().kill(old.index).await;
    let killed = Instant::now();
    let takeover = old.is_replaced(&mut scenario, killed).await;
    // The promised limit is for the takeover alone.
    scenario.recovered(killed);
    scenario.until_a_new_run_starts().await;
    let started = killed.elapsed().as_secs_f64();
    scenario.passes(run).await;
    scenario.prove(
        is_gone(old.pid),
        format!("process {} is gone, {takeover}, a step of a new run started after {started:.1} s", old.pid),
    );
    scenario.coordinators().spawn(old.index);
    scenario.coordinators().until_standby(old.index).await;
    scenario.finish().await
}

pub(crate) async fn stop(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start_with_two_coordinators(testbed).await;
    let run = scenario.start_load(20).await;
    let old = OldLeader::find(&mut scenario).await;
    scenario.coordinators().signal(old.index, "STOP").await;
    let stopped = Instant::now();
    let takeover = old.is_replaced(&mut scenario, stopped).await;
    scenario.recovers_with_a_new_run(stopped).await;
    let was_stopped = is_stopped(old.pid);

    // Resume the old leader. Its successor has saved entries by now, and half of the long step is still to come.
    scenario.coordinators().signal(old.index, "CONT").await;
    let woken = Instant::now();
    scenario.coordinators().until_standby(old.index).await;
    let secs = woken.elapsed().as_secs_f64();
    scenario.passes(run).await;
    old.wrote_nothing_later(&mut scenario).await;
    let is_running = !is_gone(old.pid) && !is_stopped(old.pid);
    scenario.prove(
        was_stopped && is_running,
        format!(
            "process {} stopped, {takeover}; woken, it was a standby after {secs:.1} s and saved no more entries",
            old.pid
        ),
    );
    scenario.finish().await
}
