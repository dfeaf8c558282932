//! Keeps the files of a step whose command has ended: in its container, as a snapshot, or both.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use longshore_engine::{Cleaned, ContainerName, Engine, EngineError};
use longshore_protocol::job::Keep;
use longshore_protocol::outcome::{CancelledBy, InfraCause, InfraReason};
use longshore_protocol::{InfraStage, Outcome, SnapshotId};
use tokio::time::Instant;

use super::task::{End, Task, record_phase};
use crate::disk::records::CommandResult;
use crate::keep::{self, Cause, Facts, Plan};
use crate::metrics::COMMITS;
use crate::state::context::Context;
use crate::state::stop::StopReason;

/// The reason of the outcome when the Engine's disk is full. The log has the Engine's words.
const DISK: &str = "disk";

/// A successful commit.
pub(super) struct Committed {
    pub(super) bytes: Option<u64>,
    /// Without earlier tries and the wait in line.
    pub(super) took: Duration,
    /// For the step's log.
    pub(super) note: Option<String>,
    /// An earlier try got no answer and may still be running: nobody may continue in the container.
    pub(super) in_doubt: bool,
}

/// Commits the container if the job asks for it, or as a checkpoint: when losing it would repeat too much work
/// ([`keep::plan`]). Decides whether to park it.
pub(super) async fn snapshot<E: Engine>(context: &Context<E>, task: &mut Task, end: End) -> End {
    // Something may still write to the container, or nobody will need its files.
    let stopped = matches!(task.attempt.stop.reason(), Some(StopReason::Cancelled(_) | StopReason::Abandoned));
    if end.may_still_run || stopped {
        return end;
    }
    let reusable = task.supervised && !task.in_doubt && task.job.spec.extras.shares_containers();
    let costs = *context.costs();
    let facts = Facts {
        keep: &task.job.keep,
        keep_failed: task.job.keep_failed,
        outcome: &end.outcome,
        may_park: reusable && context.config.parked_max() > 0,
        supervised: task.supervised,
        chain: task.chain,
        costs,
    };
    let Plan { commit, park } = keep::plan(&facts);
    let end = match commit {
        Some(cause) => commit_files(context, task, end, cause).await,
        None => end,
    };
    // Each commit writes the container's whole layer again, so a container with a large layer is not parked.
    // `Keep::Live` rarely commits, so there the size does not matter.
    let too_heavy = task.chain.is_heavy(&costs) && !matches!(task.job.keep, Keep::Live);
    let unfit = matches!(task.cleaned, Some(Cleaned::Unfit { .. }));
    let park = park && !too_heavy && !unfit && !task.in_doubt && !end.may_still_run && end.outcome.is_passed();
    End { park, ..end }
}

/// Commits the files of a cancelled command for a clean-up step, unless they are committed already.
pub(super) async fn keep_cancelled<E: Engine>(context: &Context<E>, task: &mut Task, end: End, by: CancelledBy) -> End {
    let has_files = task.started && !end.may_still_run && !matches!(end.outcome, Outcome::Infra { .. });
    let end = End { outcome: Outcome::Cancelled { by }, park: false, ..end };
    if has_files && end.snapshot.is_none() { commit_files(context, task, end, Cause::Asked).await } else { end }
}

async fn commit_files<E: Engine>(context: &Context<E>, task: &mut Task, end: End, cause: Cause) -> End {
    // The files of a failed step never get a cache key.
    let cached = task.cache_snapshot().filter(|_| end.outcome.is_passed());
    let id = cached.unwrap_or_else(|| SnapshotId::ephemeral(&task.fence));
    let began = Instant::now();
    let committed = match clean_before_commit(context, task, &end).await {
        Ok(()) => commit(context, &task.container, &id, cause).await,
        Err(error) => Err(EngineError::DiskFull { reason: format!("the worker's own disk: {error}") }),
    };
    task.phases.snapshot_ms += record_phase(began, "snapshot");
    match committed {
        Ok(committed) => {
            task.chain.record_commit(committed.bytes, committed.took);
            task.in_doubt |= committed.in_doubt;
            if let Some(note) = committed.note {
                task.note(&note).await;
            }
            End { snapshot: Some(id), snapshot_bytes: committed.bytes, ..end }
        }
        // Only a checkpoint, which the job did not ask for: the container still has the files.
        Err(error @ (EngineError::DiskFull { .. } | EngineError::ReservedNames { .. }))
            if cause == Cause::Checkpoint =>
        {
            tracing::warn!(container = %task.container, %error, "cannot commit a checkpoint");
            end
        }
        Err(error) => commit_failed(task, end, error).await,
    }
}

async fn commit_failed(task: &mut Task, end: End, error: EngineError) -> End {
    task.note(&format!("the files of the step could not be kept: {error}")).await;
    let reason: InfraReason = match error {
        EngineError::DiskFull { .. } => DISK.into(),
        EngineError::ReservedNames { .. } => InfraCause::ReservedNames.with(error),
        error => error.to_string().into(),
    };
    // The user's failure stays the outcome: no step starts from its files.
    let usage = end.usage;
    let end = if end.outcome.is_passed() { End::infra(InfraStage::Snapshot, reason) } else { end };
    // The commit may still be running without an answer: the container is removed before the end is reported.
    End { may_still_run: true, usage, ..end }
}

/// Cleans the container before its commit. An Engine's commit ignores sockets: if a step replaced a file by a socket,
/// the old file would be in the snapshot. A cleaned container has neither, parked or restored.
async fn clean_before_commit<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) -> std::io::Result<()> {
    // P16: the supervisor forgets the output and the exit when it cleans.
    record_result(context, task, end).await?;
    if !task.supervised {
        return Ok(());
    }
    let cleaned = context.engine.clean(&task.container).await.unwrap_or_else(|error| {
        context.note_engine_error(&error);
        Cleaned::Unfit { because: error.to_string() }
    });
    if let Cleaned::Unfit { because } = &cleaned {
        // The container can still be committed.
        tracing::info!(container = %task.container, because, "no child can continue in a container");
    }
    task.cleaned = Some(cleaned);
    Ok(())
}

/// Writes the command's output and result to the disk: the next incarnation takes both from there.
pub(super) async fn record_result<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) -> std::io::Result<()> {
    task.spool.close().await?;
    let ended = CommandResult {
        outcome: end.outcome.clone(),
        exec_ms: task.phases.exec_ms,
        usage: end.usage,
        outputs: task.outputs.clone(),
    };
    context.attempts.ended(&task.attempt.claim, ended).await
}

/// Commits a container in which no command runs (promise 6).
pub(super) async fn commit<E: Engine>(
    context: &Context<E>,
    container: &ContainerName,
    id: &SnapshotId,
    cause: Cause,
) -> Result<Committed, EngineError> {
    let tries = AtomicU32::new(0);
    let call = || async {
        tries.fetch_add(1, Ordering::Relaxed);
        let _permit = context.call_limits.commit.acquire().await;
        let began = Instant::now();
        context.engine.commit(container, id).await.map(|committed| (committed, began.elapsed()))
    };
    let (committed, took) = context.retrying("commit", call).await?;
    crate::metrics::committed(took, committed.bytes);
    context.costs().add_commit(took);
    metrics::counter!(COMMITS, "cause" => cause.word()).increment(1);
    tracing::debug!(snapshot = %id, bytes = committed.bytes, cause = cause.word(), "committed");
    context.snapshots.add(id);
    let in_doubt = tries.load(Ordering::Relaxed) > 1;
    Ok(Committed { bytes: committed.bytes, took, note: committed.note, in_doubt })
}

/// Removes a snapshot that nobody needs, and its spare containers. If that fails, it stays in the heartbeats.
pub(crate) async fn remove<E: Engine>(context: &Context<E>, id: &SnapshotId) {
    context.parked.spares.discard(|fork| fork.snapshot == *id).await;
    match context.retrying("remove_snapshot", || context.engine.remove_snapshot(id)).await {
        Ok(()) => context.snapshots.remove(id),
        Err(error) => tracing::warn!(snapshot = %id, %error, "cannot remove a snapshot"),
    }
}
