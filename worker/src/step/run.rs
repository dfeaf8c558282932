//! One attempt from its claim to its end: prepare → exec → outputs → snapshot → blame → finish.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::{Engine, EngineError, Entrypoint};
use longshore_protocol::event::{AttemptResult, Finished, Phases};
use longshore_protocol::features::ImageContents;
use longshore_protocol::job::Job;
use longshore_protocol::observed::Observed;
use longshore_protocol::{InfraStage, Outcome};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::finish::{finish, report};
use super::prepare::{self, Prepared};
use super::task::{End, Found, FoundState, Task};
use super::{blame, exclusive, exec, features, snapshot};
use crate::disk::records::CommandResult;
use crate::disk::spool::Position;
use crate::output::writer::{OutputLimits, SpoolWriter};
use crate::state::context::Context;
use crate::state::handle::AttemptHandle;
use crate::workspace::Workspace;

/// Spawns the task that runs an attempt. After a restart of the worker, the attempt continues from the state in
/// `found`. `held` is dropped when the task ends.
pub(crate) fn spawn<E: Engine>(
    context: &Arc<Context<E>>,
    job: Job,
    attempt: AttemptHandle,
    found: Found,
    delivered: Instant,
    slot: Option<OwnedSemaphorePermit>,
    held: impl Send + 'static,
) {
    let sandbox = job.spec.features.sandbox.as_ref().map(|_| attempt.key);
    sandbox.inspect(|key| context.sandboxes.expect(*key));
    let tasks = if sandbox.is_some() { &context.sandbox_tasks } else { &context.attempt_tasks };
    let context = Arc::clone(context);
    tasks.spawn(async move {
        run(&context, job, attempt, found, delivered, slot).await;
        sandbox.inspect(|key| context.sandboxes.remove(*key));
        drop(held);
    });
}

/// Runs an attempt through all its phases. Frees the slot once `finished` is queued; the container is cleaned up
/// afterwards.
async fn run<E: Engine>(
    context: &Arc<Context<E>>,
    job: Job,
    attempt: AttemptHandle,
    found: Found,
    delivered: Instant,
    mut slot: Option<OwnedSemaphorePermit>,
) {
    let Found { spool, end_unknown, taken, image, room, inherited_reports, state } = found;
    let fence = context.fence(&attempt.claim);
    match open_spool(context, &job, &attempt, spool).await {
        Ok(mut spool) => {
            spool.end_unknown = end_unknown;
            // An attempt that continues after a restart of the worker always has a supervisor. For a new attempt, wait
            // until the Engine has detected whether supervisors work.
            let supervised = !matches!(state, FoundState::Nothing) || context.supervised().await;
            let workspace = Workspace::new(&job, &fence, taken.as_deref(), supervised);
            let mut task = Task {
                image: job.base.image().or(image),
                other_images: ImageContents::new(),
                staged: None,
                slot_to_start: slot.take_if(|_| job.spec.features.sandbox.is_some()),
                is_left: false,
                job,
                attempt,
                fence,
                workspace,
                room,
                started: matches!(state, FoundState::Result(_)),
                secrets: Vec::new(),
                inherited_reports,
                wrote_summary: false,
                why_unrouted: None,
                entrypoint: Entrypoint::default(),
                failed_service: None,
                values_room: None,
                outputs: None,
                observed: Observed::default(),
                spool,
                phases: Phases::default(),
                delivered,
            };
            let was_interrupted = !matches!(state, FoundState::Nothing);
            let end = run_task(context, &mut task, state).await;
            if !task.is_left {
                let end = blame::decide(context, &mut task, end, was_interrupted).await;
                finish(context, task, end).await;
            }
        }
        Err(error) => {
            // P10: remove the container, which an attempt that was adopted after a restart might already have.
            exclusive::remove(context, &job, &Workspace::container_of(&fence, taken.as_deref())).await;
            let outcome = Outcome::infra(InfraStage::Prepare, format!("the worker's disk: {error}"));
            let result = AttemptResult { end_unknown, ..AttemptResult::bare(outcome) };
            let finished = Finished { claim: attempt.claim.clone(), result };
            report(context, &attempt, finished, None).await;
        }
    }
    drop(slot);
}

async fn open_spool<E: Engine>(
    context: &Context<E>,
    job: &Job,
    attempt: &AttemptHandle,
    found: Option<Position>,
) -> std::io::Result<SpoolWriter> {
    let total = job.spec.output_max.unwrap_or(context.config.output_bytes_max);
    let limits = OutputLimits { held: context.config.spool_bytes_max, total };
    let progress = attempt.progress.clone();
    let share = Arc::clone(&attempt.share);
    // Continue an existing spool even if the attempt starts from the beginning, because the coordinator might already
    // have part of that output.
    let spool = SpoolWriter::open(&attempt.spool, found, progress, share, limits).await?;
    Ok(spool.showing(attempt.partials.clone()))
}

async fn run_task<E: Engine>(context: &Arc<Context<E>>, task: &mut Task, found: FoundState) -> End {
    let is_collected = matches!(found, FoundState::Result(_));
    let end = match found {
        FoundState::Nothing => match prepare::prepare(context, task).await {
            Ok(Prepared::Container) => match features::before_command(context, task).await {
                Ok(()) => exec::exec(context, task).await,
                Err(end) => end,
            },
            Ok(Prepared::Image(image)) => return Box::pin(features::push::run(context, task, &image)).await,
            Ok(Prepared::Cached(id)) => {
                return End { cached: true, snapshot: Some(id), ..End::of(Outcome::Passed) };
            }
            Err(end) => return end,
        },
        FoundState::TakenContainer => match prepare::prepare_taken(context, task).await {
            Ok(()) => exec::exec(context, task).await,
            Err(end) => return end,
        },
        FoundState::Command { ran, running } => exec::resume(context, task, running, ran).await,
        FoundState::Result(CommandResult { outcome, exec_ms, usage, outputs, observed }) => {
            task.workspace.assume_sealed();
            task.outputs = outputs;
            task.observed = observed.map_or_default(|it| *it);
            task.set_run_time(Duration::from_millis(exec_ms));
            End { usage: usage.map(Box::new), ..End::of(outcome) }
        }
        FoundState::Lost(reason) => {
            let end = End::infra(InfraStage::Exec, reason);
            if let Outcome::Infra { reason, .. } = &end.outcome {
                task.note(reason).await;
            }
            // Assume that an exclusive step might still be running, because its container was removed only if the
            // Engine responded.
            return End { may_still_run: task.job.spec.exclusive, ..end };
        }
    };
    if task.is_left {
        return end;
    }
    let end = unless_files_lost(context, task, end).await;
    let end = features::after_command(context, task, end, is_collected).await;
    let end = snapshot::snapshot(context, task, end).await;
    features::after_snapshot(context, task, &end).await;
    end
}

/// Changes the outcome to `infra` if the container has lost an image layer, so that the fleet retries the step. A
/// command that ran without some of its files has neither passed nor failed.
async fn unless_files_lost<E: Engine>(context: &Context<E>, task: &mut Task, end: End) -> End {
    if !end.outcome.is_passed() && !end.outcome.is_users_failure() {
        return end;
    }
    let Some(layer) = context.engine.lost_layer(task.workspace.container()).await else { return end };
    let reason = EngineError::LayerLost { layer }.to_string();
    task.note(&reason).await;
    // Remove the container before the retry, because the Engine keeps its record of the lost layer while the container
    // exists.
    End { may_still_run: true, usage: end.usage, ..End::infra(InfraStage::Exec, reason).outside() }
}
