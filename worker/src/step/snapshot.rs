//! Commits a step's container after its command has ended, and adjusts the step's outcome if the commit fails.

use longshore_engine::{Engine, EngineError};
use longshore_protocol::outcome::{CancelledBy, InfraCause};
use longshore_protocol::{InfraStage, Outcome, SnapshotId};
use tokio::time::Instant;

use super::task::{End, Evidence, Task, record_phase};
use crate::disk::records::CommandResult;
use crate::policy::Cause;
use crate::state::context::Context;
use crate::state::stop::StopReason;

/// The reason of the outcome when the Engine's disk is full. The log has the Engine's error message.
const DISK: &str = "disk";

/// Commits the container if the job asks for it, or as a checkpoint if losing the container would mean repeating too
/// much work ([`commit_cause`](crate::policy::commit_cause)).
pub(super) async fn snapshot<E: Engine>(context: &Context<E>, task: &mut Task, end: End) -> End {
    // Do not commit if a process might still be writing to the container, or if nobody will need its files.
    let stopped = matches!(task.attempt.stop.reason(), Some(StopReason::Cancelled(_) | StopReason::Abandoned));
    if end.may_still_run || stopped {
        return end;
    }
    match task.workspace.commit_cause(context, &task.job, &end.outcome) {
        Some(cause) => commit_files(context, task, end, cause).await,
        None => end,
    }
}

/// Commits the files of a cancelled command for a clean-up step, unless they are committed already.
pub(super) async fn commit_cancelled<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
    end: End,
    by: CancelledBy,
) -> End {
    let has_files = task.started && !end.may_still_run && !matches!(end.outcome, Outcome::Infra { .. });
    let end = End { outcome: Outcome::Cancelled { by }, ..end };
    if has_files && end.snapshot.is_none() { commit_files(context, task, end, Cause::Asked).await } else { end }
}

async fn commit_files<E: Engine>(context: &Context<E>, task: &mut Task, end: End, cause: Cause) -> End {
    // The files of a failed step never get a cache key.
    let cached = task.cache_snapshot().filter(|_| end.outcome.is_passed());
    let id = cached.unwrap_or_else(|| SnapshotId::ephemeral(&task.fence));
    let began = Instant::now();
    let committed = match record_result(context, task, &end).await {
        Ok(()) => task.workspace.commit(context, task.attempt.key, &id, cause).await,
        Err(error) => Err(EngineError::DiskFull { reason: format!("the worker's own disk: {error}") }),
    };
    task.phases.snapshot_ms += record_phase(began, "snapshot");
    match committed {
        Ok(committed) => {
            if let Some(note) = committed.note {
                task.note(&note).await;
            }
            End { snapshot: Some(id), snapshot_bytes: committed.bytes, ..end }
        }
        // Do not fail the step. The commit was only a checkpoint, which the job did not ask for, and the container
        // still has the files. If the snapshot has taken them, cleaning it fails, and its eviction finishes the
        // snapshot.
        Err(
            error @ (EngineError::DiskFull { .. } | EngineError::TooLarge { .. } | EngineError::ReservedNames { .. }),
        ) if cause == Cause::Checkpoint => {
            tracing::warn!(container = %task.workspace.container(), %error, "cannot commit a checkpoint");
            end
        }
        Err(error) => commit_failed(task, end, error).await,
    }
}

async fn commit_failed(task: &mut Task, end: End, error: EngineError) -> End {
    task.note(&format!("the files of the step could not be kept: {error}")).await;
    let commands_own = |end| End { evidence: Evidence::AgainstCommand, ..end };
    let unsaved = match error {
        EngineError::DiskFull { .. } => End::infra(InfraStage::Snapshot, DISK).outside(),
        EngineError::TooLarge { .. } => commands_own(End::infra(InfraStage::Snapshot, DISK)),
        EngineError::ReservedNames { .. } => {
            commands_own(End::infra(InfraStage::Snapshot, InfraCause::ReservedNames.with(error)))
        }
        EngineError::BlockingTable { .. } => End::error(format!("its files could not be kept: {error}")),
        error => End::of_engine(InfraStage::Snapshot, &error),
    };
    // A step that had already failed keeps its outcome. Only a step that passed becomes `infra`.
    let usage = end.usage.clone();
    let end = if end.outcome.is_passed() { unsaved } else { end };
    // A commit that got no response may still be running, so the container is removed before the attempt's end is
    // reported.
    End { may_still_run: true, usage, ..end }
}

/// Writes the command's output and result to the disk, where a restarted worker can find them.
pub(super) async fn record_result<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) -> std::io::Result<()> {
    task.spool.close().await?;
    let ended = CommandResult {
        outcome: end.outcome.clone(),
        exec_ms: task.phases.exec_ms,
        usage: end.usage.as_deref().copied(),
        outputs: task.outputs.clone(),
        observed: task.observed.boxed(),
    };
    context.attempts.ended(&task.attempt.claim, ended).await
}
