//! P34: a sandbox is admitted by memory, outlives its worker's lease, and runs once.

use longshore_core::CoreConfig;
use longshore_pipeline::PlannedStep;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{AttemptId, Hello};
use longshore_protocol::features::{KeptFiles, Sandbox};
use longshore_protocol::outcome::{InfraCause, InfraStage};
use longshore_protocol::{Outcome, RunId};

use crate::harness::{ReadDecision, TestCore, claim, engine_failure, hello, names, own_queue, running, snapshot, step};

const ORPHAN_SECS: u32 = 600;

const HOST: Capacity = Capacity { memory_bytes: Some(3 << 30), millicpus: Some(8000), gpus: 0 };

/// A sandbox that reserves 1 GiB, a quarter of its memory limit.
pub(crate) fn sandbox(files: Option<KeptFiles>) -> Vec<PlannedStep> {
    let mut step = step("s");
    step.spec.timeout_ms = 1_000_000_000;
    step.spec.resources.memory_bytes = Some(4 << 30);
    step.spec.features.sandbox =
        Some(Box::new(Sandbox { reserved_bytes: 1 << 30, files, members: Vec::new(), spares: None }));
    vec![step]
}

/// A core with a worker `a` that has one slot.
fn fleet() -> TestCore {
    let mut core = TestCore::new();
    let capabilities = Capabilities::of_worker(HOST);
    let orphan_secs = Some(ORPHAN_SECS.into());
    core.join_saying("a", Hello { capabilities, capacity: HOST, orphan_secs, ..hello("a", 1, Vec::new()) });
    core
}

fn started(core: &mut TestCore) -> AttemptId {
    let (run, submitted) = core.submit(sandbox(None));
    let attempt = claim(run, "s", 1);
    assert_eq!(submitted.dispatched(), std::slice::from_ref(&attempt));
    core.accept("a", &attempt);
    core.start_in("a", &attempt, "container");
    attempt
}

fn lose_the_lease(core: &mut TestCore) {
    assert!(core.ticks(CoreConfig::default().lease_ticks + 1).has("lease_ended"));
}

#[test]
fn p34_sandboxes_take_no_slot_and_wait_for_memory() {
    let mut core = fleet();
    let all = [(); 3].map(|()| started(&mut core));
    let (fourth, submitted) = core.submit(sandbox(None));
    assert_eq!(submitted.dispatched(), []);
    let (plain, submitted) = core.submit(vec![step("plain")]);
    assert_eq!(names(&submitted), ["plain"]);
    core.run("a", &claim(plain, "plain", 1), Outcome::Passed);
    assert!(core.explained(fourth, "s").contains("memory"));
    assert_eq!(core.finish("a", &all[0], Outcome::Passed).dispatched(), [claim(fourth, "s", 1)]);
}

#[test]
fn p34_a_sandbox_outlives_a_lease_and_a_leader() {
    let mut core = fleet();
    let attempt = started(&mut core);
    lose_the_lease(&mut core);
    core.restart();
    core.heartbeat("a", vec![running(&attempt)]);
    assert_eq!(core.outcome(attempt.run, "s"), None);
    core.finish("a", &attempt, Outcome::Passed);
    assert_eq!(core.outcome(attempt.run, "s"), Some(Outcome::Passed));
}

#[test]
fn p34_a_sandbox_is_lost_when_its_supervisor_has_given_up_on_its_worker() {
    let mut core = fleet();
    let attempt = started(&mut core);
    assert_eq!(core.ticks(ORPHAN_SECS - 2).settled(), []);
    assert_eq!(core.ticks(3).dispatched(), []);
    assert!(core.outcome(attempt.run, "s").unwrap().is_infra());
}

#[test]
fn p34_a_cancelled_sandbox_is_settled_without_its_worker() {
    let mut core = fleet();
    let attempt = started(&mut core);
    lose_the_lease(&mut core);
    core.cancel(attempt.run);
    core.ticks(1);
    assert!(core.run_outcome(attempt.run).is_some());
}

#[test]
fn p34_a_sandbox_is_handed_back_only_before_its_start() {
    let handed_back = || Outcome::infra(InfraStage::Prepare, InfraCause::HandedBack);
    let mut core = fleet();
    let (run, _) = core.submit(sandbox(None));
    core.run("a", &claim(run, "s", 1), handed_back());
    assert_eq!((core.outcome(run, "s"), core.retry_causes().len()), (None, 1));

    for outcome in [handed_back(), engine_failure()] {
        let mut core = fleet();
        let attempt = started(&mut core);
        core.finish("a", &attempt, outcome);
        assert!(core.outcome(attempt.run, "s").unwrap().is_infra() && core.retry_causes().is_empty());
    }
}

#[test]
fn p34_a_sandbox_goes_to_its_files_and_never_rebuilds_them() {
    let mut core = fleet();
    core.join_sized("b", 1, HOST);
    let made_by = claim(RunId::new(), "s", 1);
    let files = KeptFiles { snapshot: snapshot(&made_by), made_by, engine: "b".into(), image: None, bytes: 1 };
    let (run, submitted) = core.submit(sandbox(Some(files)));
    assert_eq!(submitted.queues(), [own_queue("b")]);

    assert_eq!(core.files_not_found("b", &claim(run, "s", 1)).dispatched(), []);
    core.ticks(5);
    assert_eq!(core.outcome(run, "s").and_then(|outcome| outcome.cause()), Some(InfraCause::SnapshotLost));
}
