//! Reports how an attempt ended, once nothing of it runs any more (P11), then parks, resets, keeps or removes its container.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::Engine;
use longshore_engine::clock::now_ms;
use longshore_protocol::event::{AttemptResult, Event, Finished};
use longshore_protocol::outcome::CancelledBy;
use longshore_protocol::output::Offsets;
use longshore_protocol::{Fence, InfraStage, Outcome, SnapshotId};

use super::task::{End, Task};
use super::{evict, exclusive, failed, park, remove, siblings, snapshot};
use crate::disk::records::ParkedContainer;
use crate::metrics::STEPS;
use crate::state::context::Context;
use crate::state::handle::AttemptHandle;
use crate::state::parked::ParkedLock;
use crate::state::stop::StopReason;

/// How long an attempt waits for an Engine that went away, so that nothing of it runs any more when it is reported
/// (P11): a restart of dockerd takes some seconds. After that the step should rather run on another host. If the Engine
/// comes back, the fence makes the old command harmless and the sweep removes it.
const ENGINE_RETURN_MAX: Duration = Duration::from_secs(10);

/// Reports the end of an attempt, and parks, resets or removes its container.
pub(super) async fn finish<E: Engine>(context: &Arc<Context<E>>, mut task: Task, mut end: End) {
    let keep_failed = task.job.keep_failed;
    if keep_failed && let Some(by) = cancelled_by(&task, &end) {
        end = Box::pin(snapshot::keep_cancelled(context, &mut task, end, by)).await;
    }
    let output = finish_spool(&mut task, &mut end).await;
    // With `keep_failed` a cancel was handled above, or is too late: the files could not be committed any more.
    let stop = task.attempt.stop.reason().filter(|stop| !(keep_failed && matches!(stop, StopReason::Cancelled(_))));
    let abandoned = stop == Some(StopReason::Abandoned);
    if let Some(StopReason::Cancelled(by)) = &stop {
        // Whatever the outcome would have been.
        end.outcome = Outcome::Cancelled { by: by.clone() };
    }
    if matches!(stop, Some(StopReason::Cancelled(_) | StopReason::Abandoned)) {
        end.park = false;
        discard_ephemeral(context, &task.fence, &mut end.snapshot).await;
    }
    if end.may_still_run {
        let _ = tokio::time::timeout(ENGINE_RETURN_MAX, context.engine_back()).await;
    }
    if end.may_still_run || abandoned {
        exclusive::remove(context, &task.job, &task.container).await;
    }
    if abandoned {
        return context.attempts.forget(task.attempt.key).await;
    }

    let parked = end.park.then(|| parked_container(&task, end.snapshot.clone()));
    // Children start when `finished` arrives, so the container is cleaned afterwards (P11). A child that comes earlier
    // waits for this lock.
    let lock = parked.clone().map(|parked| context.parked.park(parked));
    // Likewise before `finished`, so that the next sibling waits for the reset.
    let is_kept = failed::is_wanted(context, &task, &end) && context.containers.has(&task.container);
    let spare = if is_kept { None } else { siblings::offer(context, &mut task, &end) };
    let (removed, mut snapshot) = (end.may_still_run, end.snapshot.clone());
    let reported = report(context, &task.attempt, finished(&task, end, output), parked.as_ref()).await;
    task.values_room = None;
    match lock {
        Some(lock) if reported => make_ready_later(context, lock, task.cleaned.is_some()).await,
        Some(lock) => {
            drop(lock);
            evict::release(context, &task.attempt.claim).await;
        }
        None if is_kept && reported => failed::keep_later(context, task).await,
        None => {
            if let Some(id) = spare {
                siblings::reset_later(context, id, task.container);
            } else if !removed && context.containers.has(&task.container) {
                // Otherwise there is none: the step was cached, or could not be prepared.
                remove::remove_later(context, task.container).await;
            }
            if !reported {
                discard_ephemeral(context, &task.fence, &mut snapshot).await;
            }
        }
    }
}

/// After adoption only the recorded outcome may know of the cancel.
fn cancelled_by(task: &Task, end: &End) -> Option<CancelledBy> {
    match (task.attempt.stop.reason(), &end.outcome) {
        (Some(StopReason::Cancelled(by)), _) => Some(by),
        (None, Outcome::Cancelled { by }) => Some(by.clone()),
        _ => None,
    }
}

/// Returns the final offsets of the output.
async fn finish_spool(task: &mut Task, end: &mut End) -> Offsets {
    match task.spool.finish().await {
        Ok(output) => output,
        Err(error) => {
            // Without its whole log a step cannot have an outcome of its own: the fleet retries it.
            end.outcome = Outcome::infra(InfraStage::Exec, format!("the worker's disk: {error}"));
            end.park = false;
            task.spool.written()
        }
    }
}

fn parked_container(task: &Task, committed: Option<SnapshotId>) -> ParkedContainer {
    ParkedContainer {
        claim: task.attempt.claim.clone(),
        container: task.container.clone(),
        tenant: task.job.tenant.clone(),
        network: task.job.spec.network,
        shape: task.job.spec.extras.shape.clone(),
        chain: task.chain,
        committed,
        committing: false,
        since_ms: now_ms(),
    }
}

fn finished(task: &Task, end: End, output: Offsets) -> Finished {
    let End { outcome, cached, snapshot, snapshot_bytes, park: parked, usage, .. } = end;
    let (image, phases, outputs) = (task.image, task.phases, task.outputs.clone());
    let result = AttemptResult {
        outcome,
        cached,
        output,
        snapshot,
        snapshot_bytes,
        parked,
        phases,
        usage,
        image,
        other_images: task.other_images.clone(),
        outputs,
    };
    Finished { claim: task.attempt.claim.clone(), result }
}

/// Writes the record, then queues `finished` (P9). `false` if the attempt was abandoned at the last moment: it is
/// forgotten.
pub(super) async fn report<E: Engine>(
    context: &Context<E>,
    attempt: &AttemptHandle,
    finished: Finished,
    parked: Option<&ParkedContainer>,
) -> bool {
    if !context.attempts.finish(attempt.key, &finished, parked).await {
        context.attempts.forget(attempt.key).await;
        return false;
    }
    tracing::info!(attempt = %context.fence(&attempt.claim), outcome = %finished.result.outcome, "finished");
    metrics::counter!(STEPS, "outcome" => finished.result.outcome.word()).increment(1);
    // Nobody waits for the confirmation: the record stays on disk until the coordinator sends `settled`.
    drop(context.reporter.send(Event::Finished(finished)).await);
    true
}

/// Cleans a parked container for its child, unless it is clean already.
async fn make_ready_later<E: Engine>(context: &Arc<Context<E>>, lock: ParkedLock, cleaned: bool) {
    let cleaning = Arc::clone(context);
    let cleanup = async move {
        if cleaned {
            drop(lock);
        } else {
            park::make_ready(&cleaning, lock).await;
        }
        evict::evict_surplus(&cleaning).await;
    };
    context.cleanups.start(cleanup).await;
}

/// P12: removes a stale snapshot if it is ephemeral. A cached one may be in use by others, so it stays in the result:
/// the cleanup of runs removes only what the journal names (P27).
async fn discard_ephemeral<E: Engine>(context: &Context<E>, fence: &Fence, snapshot: &mut Option<SnapshotId>) {
    if let Some(ephemeral) = snapshot.take_if(|id| *id == SnapshotId::ephemeral(fence)) {
        snapshot::remove(context, &ephemeral).await;
    }
}
