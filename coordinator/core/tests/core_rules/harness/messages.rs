//! Short names for attempts, and for what workers and jobs say of them.

use longshore_core::journal::JobQueue;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::capacity::Capacity;
use longshore_protocol::event::{AttemptId, AttemptRecord, AttemptResult, Finished, Hello, Phase};
use longshore_protocol::job::Base;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Attempt, EngineId, ExecutionId, InfraStage, Outcome, PoolName, RunId, SnapshotId, WorkerId};

/// A failure that is the user's fault.
pub(crate) const FAILED: Outcome = Outcome::Failed { exit: 1 };

/// A failure that is the infrastructure's fault.
pub(crate) fn engine_failure() -> Outcome {
    Outcome::infra(InfraStage::Exec, "the Engine went away")
}

pub(crate) fn worker_id(name: &str) -> WorkerId {
    name.parse().unwrap()
}

/// The queue of one worker.
pub(crate) fn own_queue(worker: &str) -> JobQueue {
    JobQueue::Worker(worker_id(worker))
}

/// The queue of the default pool.
pub(crate) fn pool_queue() -> JobQueue {
    JobQueue::Pool(PoolName::default())
}

/// An attempt of a step.
pub(crate) fn claim(run: RunId, step: &str, attempt: u32) -> AttemptId {
    AttemptId { run, execution: ExecutionId::of_step(run, &step.into()), attempt: Attempt(attempt) }
}

/// An attempt of the `n`-th rebuild of a step's files.
pub(crate) fn rebuild(run: RunId, step: &str, n: u32, attempt: u32) -> AttemptId {
    let execution = ExecutionId::of_rebuild(ExecutionId::of_step(run, &step.into()), n);
    AttemptId { run, execution, attempt: Attempt(attempt) }
}

/// The snapshot that a worker commits of an attempt's files.
pub(crate) fn snapshot(claim: &AttemptId) -> SnapshotId {
    SnapshotId(format!("longshore/w:{}", claim.execution.to_hex()))
}

/// The base of a job that starts from this attempt's files.
pub(crate) fn files_of(claim: &AttemptId, snapshot: Option<SnapshotId>) -> Base {
    Base::Parent { execution: claim.execution, attempt: claim.attempt, snapshot, image: None }
}

pub(crate) fn hello(engine: &str, slots: u32, records: Vec<AttemptRecord>) -> Hello {
    let engine = EngineId::from(engine);
    Hello {
        engine,
        pool: PoolName::default(),
        slots,
        version: "0".to_owned(),
        host: "h".to_owned(),
        orphan_secs: None,
        datasets: [].into(),
        pull: None,
        records,
        transfers: false,
        capabilities: Capabilities::NONE,
        capacity: Capacity::default(),
        key: None,
    }
}

/// A result without files or output.
pub(crate) fn finished(claim: &AttemptId, outcome: Outcome) -> Finished {
    Finished { claim: claim.clone(), result: AttemptResult::bare(outcome) }
}

pub(crate) fn finished_with_output(claim: &AttemptId, outcome: Outcome, stdout: u64) -> Finished {
    let output = Offsets { stdout, stderr: 0 };
    Finished { claim: claim.clone(), result: AttemptResult { output, ..AttemptResult::bare(outcome) } }
}

pub(crate) fn preparing(claim: &AttemptId) -> AttemptRecord {
    AttemptRecord { claim: claim.clone(), phase: Phase::Preparing }
}

pub(crate) fn running(claim: &AttemptId) -> AttemptRecord {
    AttemptRecord { claim: claim.clone(), phase: Phase::Running }
}

pub(crate) fn finished_record(finished: Finished) -> AttemptRecord {
    AttemptRecord { claim: finished.claim.clone(), phase: Phase::Finished(Box::new(finished)) }
}
