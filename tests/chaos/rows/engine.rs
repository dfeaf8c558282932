//! A Docker daemon that is killed or stopped.

use std::time::Instant;

use longshore_tests::engine::try_docker;

use crate::processes::{fault_lasts, is_gone, is_stopped, send};
use crate::scenario::{SHORT_LEASE_SECS, Scenario, WORKERS};
use crate::table::Counts;
use crate::testbed::Testbed;

/// The Docker service beside a worker.
fn engine_service(worker: &str) -> &'static str {
    if worker == WORKERS[0] { "docker-1" } else { "docker-2" }
}

pub(crate) async fn kill(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, SHORT_LEASE_SECS).await;
    let run = scenario.start_load(20).await;
    let victim = scenario.worker_of(run, "long").await;
    let service = engine_service(victim);
    let before = scenario.testbed.pid(service);
    scenario.testbed.kill(service);
    let away = is_gone(before);
    scenario.testbed.start(service);
    let back = Instant::now();
    let after = scenario.testbed.pid(service);
    scenario.prove(away && before != after, format!("dockerd {before} is now {after}"));
    scenario.until_retried(run, "long").await;
    scenario.recovered(back);
    scenario.finish().await
}

pub(crate) async fn stop(testbed: Testbed) -> Counts {
    let mut scenario = Scenario::start(testbed, SHORT_LEASE_SECS).await;
    let secs = SHORT_LEASE_SECS + 5;
    let run = scenario.start_load(secs + 10).await;
    let victim = scenario.worker_of(run, "long").await;
    let daemon = StoppedProcess::stop(scenario.testbed.pid(engine_service(victim)));
    fault_lasts(secs).await;
    let pid = daemon.0;
    scenario.prove(is_stopped(pid), format!("dockerd {pid} stopped for {secs} s"));
    drop(daemon);
    let woken = Instant::now();
    let answers = try_docker(scenario.fleet.engine_of(victim), &["version"]).status.success();
    assert!(answers, "the daemon does not answer");
    scenario.recovers_with_a_new_run(woken).await;
    scenario.finish().await
}

/// A suspended process. Dropping this value resumes it, even if the test fails, because the next test needs it.
struct StoppedProcess(u32);

impl StoppedProcess {
    fn stop(pid: u32) -> Self {
        send(pid, "STOP");
        Self(pid)
    }
}

impl Drop for StoppedProcess {
    fn drop(&mut self) {
        send(self.0, "CONT");
    }
}
