//! Reports how an attempt ended, once all its processes have ended (P11), and releases its workspace.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_protocol::event::{AttemptResult, Event, Finished};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Fence, InfraStage, Outcome, SnapshotId};

use super::task::{End, Task};
use super::{exclusive, snapshot};
use crate::disk::records::ParkedContainer;
use crate::metrics::{STEPS, outcome_label};
use crate::policy::Fate;
use crate::state::attempts::Recorded;
use crate::state::context::Context;
use crate::state::handle::AttemptHandle;
use crate::state::stop::StopReason;
use crate::workspace::commit;

/// How long an attempt waits for an unreachable Engine, so that its processes can be stopped before its end is reported
/// (P11). A restart of dockerd takes a few seconds. After this time it is better to run the step on another host. If
/// the Engine comes back, the old command is harmless because its attempt has been superseded, and the periodic cleanup
/// removes its container.
const ENGINE_RETURN_MAX: Duration = Duration::from_secs(10);

/// Reports the end of an attempt, and releases its workspace.
pub(super) async fn finish<E: Engine>(context: &Arc<Context<E>>, mut task: Task, mut end: End) {
    let hands_over_failed = task.job.hands_over_failed;
    if hands_over_failed && let Some(by) = cancelled_by(&task, &end) {
        end = Box::pin(snapshot::commit_cancelled(context, &mut task, end, by)).await;
    }
    let output = finish_spool(&mut task, &mut end).await;
    // Ignore a cancellation here if a clean-up step needs this step's files (`hands_over_failed`). The cancellation was
    // either handled above, or came too late for the files to be committed.
    let stop =
        task.attempt.stop.reason().filter(|stop| !(hands_over_failed && matches!(stop, StopReason::Cancelled(_))));
    let abandoned = stop == Some(StopReason::Abandoned);
    if let Some(StopReason::Cancelled(by)) = &stop {
        // The cancellation overrides any other outcome.
        end.outcome = Outcome::Cancelled { by: by.clone() };
    }
    if matches!(stop, Some(StopReason::Cancelled(_) | StopReason::Abandoned)) {
        discard_ephemeral(context, &task.fence, &mut end.snapshot).await;
    }
    if end.may_still_run {
        let _ = tokio::time::timeout(ENGINE_RETURN_MAX, context.engine_back()).await;
    }
    if end.may_still_run || abandoned {
        exclusive::remove(context, &task.job, task.workspace.container()).await;
    }
    // Release the attempt's share of the host before the coordinator learns that the capacity is free.
    task.room = None;
    if abandoned {
        return context.attempts.forget(task.attempt.key).await;
    }

    let fate = task.workspace.fate(context, &task.job, &end.outcome, end.snapshot.is_some(), end.may_still_run);
    let mut snapshot = end.snapshot.clone();
    let finished = finished(&task, end, output, fate == Fate::Park);
    let release = task.workspace.release(context, fate, &finished.result.outcome, task.attempt.claim.clone());
    let reported = report(context, &task.attempt, finished, release.parked()).await;
    drop(task.values_room);
    release.complete(context, reported).await;
    if reported.is_none() && fate != Fate::Park {
        discard_ephemeral(context, &task.fence, &mut snapshot).await;
    }
}

/// Returns who cancelled the attempt, if anyone did. After a restart of the worker, the recorded outcome may be the
/// only evidence of the cancellation.
fn cancelled_by(task: &Task, end: &End) -> Option<CancelledBy> {
    match (task.attempt.stop.reason(), &end.outcome) {
        (Some(StopReason::Cancelled(by)), _) => Some(by),
        (None, Outcome::Cancelled { by }) => Some(by.clone()),
        _ => None,
    }
}

/// Closes and syncs the spool, and returns the final offsets of the output.
async fn finish_spool(task: &mut Task, end: &mut End) -> Offsets {
    match task.spool.finish().await {
        Ok(output) => output,
        Err(error) => {
            // If part of its log is lost, the step's own outcome does not count, and the fleet retries the step.
            end.outcome = Outcome::infra(InfraStage::Exec, format!("the worker's disk: {error}"));
            end.row_fault = None;
            task.spool.written()
        }
    }
}

fn finished(task: &Task, end: End, output: Offsets, parked: bool) -> Finished {
    let End {
        outcome, cached, snapshot, snapshot_bytes, usage, rate_limited_image, lacks_input_from, row_fault, ..
    } = end;
    let image = task.image;
    let phases = task.phases;
    let outputs = task.outputs.clone();
    let result = AttemptResult {
        outcome,
        cached,
        output,
        end_unknown: task.spool.end_unknown,
        may_be_exchanged: task.job.may_exchange && snapshot.as_ref().is_some_and(SnapshotId::is_cached),
        snapshot,
        snapshot_bytes,
        parked,
        phases,
        usage: usage.map(|usage| *usage),
        image,
        other_images: task.other_images.clone(),
        rate_limited_image,
        lacks_input_from,
        row_fault,
        outputs,
        container_use: task.workspace.container_use(&task.job),
        observed: task.observed.boxed(),
        staged: task.staged.clone(),
    };
    Finished { claim: task.attempt.claim.clone(), result }
}

/// Records the attempt's result on disk, and then queues the `finished` event (P9). If the attempt was abandoned at the
/// last moment, deletes its record instead and returns `false`.
pub(super) async fn report<E: Engine>(
    context: &Context<E>,
    attempt: &AttemptHandle,
    finished: Finished,
    parked: Option<&ParkedContainer>,
) -> Option<Recorded> {
    let Some(recorded) = context.attempts.finish(attempt.key, &finished, parked).await else {
        context.attempts.forget(attempt.key).await;
        return None;
    };
    tracing::info!(attempt = %context.fence(&attempt.claim), outcome = %finished.result.outcome, "finished");
    metrics::counter!(STEPS, "outcome" => outcome_label(&finished.result.outcome)).increment(1);
    // Do not wait for the broker's confirmation. The result stays on disk until the coordinator acknowledges it with
    // `settled`.
    drop(context.reporter.send(Event::Finished(finished)).await);
    Some(recorded)
}

/// P12: removes a stopped attempt's snapshot, unless the snapshot has a cache key. Other runs might be using a cached
/// snapshot. A cached snapshot is also still reported in the result, because the coordinator only cleans up snapshots
/// that its journal mentions (P27).
async fn discard_ephemeral<E: Engine>(context: &Context<E>, fence: &Fence, snapshot: &mut Option<SnapshotId>) {
    if let Some(ephemeral) = snapshot.take_if(|id| *id == SnapshotId::ephemeral(fence)) {
        commit::remove_snapshot(context, &ephemeral).await;
    }
}
