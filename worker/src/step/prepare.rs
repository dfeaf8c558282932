//! Prepares a step's workspace: finds its image or its parent's files, and adds the sources and inputs.

use std::sync::Arc;

use longshore_engine::{Created, Engine, EngineError, Image};
use longshore_protocol::job::{Base, Handover};
use longshore_protocol::outcome::InfraCause;
use longshore_protocol::{Fence, ImageHash, InfraStage, SnapshotId};
use tokio::time::Instant;

use super::admit::admit;
use super::features::sources::Staged;
use super::features::sources::stage::{self, StagedSnapshot};
use super::features::{self, builds, inputs, members};
use super::task::{End, Task, record_phase, unless_stopped};
use super::{exclusive, image};
use crate::disk::records::AttemptKey;
use crate::policy;
use crate::state::context::Context;
use crate::state::fork::Fork;
use crate::state::images::RunImages;
use crate::state::stop::Stop;
use crate::workspace::{Inherited, Workspace, commit, container};

/// The result of preparing a step.
pub(super) enum Prepared {
    /// The container is ready and has the step's sources. The command has not been started yet.
    Container,
    /// The Engine has the snapshot of the step's cache key: nothing has to run.
    Cached(SnapshotId),
    /// The step needs no container, because it only pushes the ordinary image with this name.
    Image(String),
}

/// Prepares the step's container. An `Err` says how the attempt ended before its command could start.
pub(super) async fn prepare<E: Engine>(context: &Arc<Context<E>>, task: &mut Task) -> Result<Prepared, End> {
    let began = Instant::now();
    let prepared = prepare_container(context, task).await;
    // Stop counting this attempt as waiting for its parent's container even after an error, so that the parent's other
    // children do not wait for this child.
    context.attempts.stop_waiting_for_parent(task.attempt.key);
    end_phase(task, began, prepared).await
}

/// P10: puts the sources (again) into a container that the attempt had taken before the worker's restart.
pub(super) async fn prepare_taken<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    let began = Instant::now();
    let prepared = match features::before_workspace(context, task).await {
        Ok(()) => inject_files(context, task, None).await,
        Err(end) => Err(end),
    };
    end_phase(task, began, prepared).await
}

async fn end_phase<T>(task: &mut Task, began: Instant, prepared: Result<T, End>) -> Result<T, End> {
    task.phases.prepare_ms = record_phase(began, "prepare");
    if let Err(end) = &prepared {
        task.note_unprepared(end).await;
    }
    prepared
}

async fn prepare_container<E: Engine>(context: &Arc<Context<E>>, task: &mut Task) -> Result<Prepared, End> {
    check_stop(&task.attempt.stop)?;
    exclusive::check_supported(context, &task.job).await?;
    if !context.config.ca_certificates.is_empty() && !context.supervised().await {
        return Err(End::infra(
            InfraStage::Prepare,
            "this worker has --ca-cert, which needs a supervisor, and has none",
        ));
    }
    features::before_workspace(context, task).await?;
    match task.job.base.clone() {
        Base::Image { reference, pinned } => {
            let Image { id, hash } = find_image(context, task, &reference, pinned).await?;
            task.image = Some(hash);
            if task.job.spec.features.push.is_some() {
                return Ok(Prepared::Image(id.0));
            }
            if let Some(id) = find_cached(context, task).await? {
                return Ok(Prepared::Cached(id));
            }
            let _in_use = context.host_disk.hold(vec![SnapshotId::of_image(hash)]); // P27
            admit(context, task).await?;
            if let Some(staged) = stage::find_or_make(context, task, &id.0).await {
                let fork = Workspace::fork_of_image(&task.job, staged.id.as_str(), task.image);
                if Box::pin(start_from_staged(context, task, staged, fork)).await? {
                    return Ok(Prepared::Container);
                }
            }
            // Steps that start from the same image can reuse each other's containers, like the children of one parent.
            let fork = Workspace::fork_of_image(&task.job, &id.0, task.image);
            start_from(context, task, id.0, fork).await?;
        }
        Base::Parent { execution, attempt, snapshot, image: _ } => {
            // Check the cache before taking the parent's container.
            if let Some(id) = find_cached(context, task).await? {
                return Ok(Prepared::Cached(id));
            }
            admit(context, task).await?;
            if let Some(cached) = snapshot.as_ref().filter(|snapshot| snapshot.is_cached())
                && let Some(staged) = stage::find_or_make(context, task, cached.as_str()).await
            {
                let fork = Fork::of_parent(AttemptKey::new(execution, attempt), staged.id.clone(), &task.job);
                if Box::pin(start_from_staged(context, task, staged, Some(fork))).await? {
                    return Ok(Prepared::Container);
                }
            }
            let parent = Fence { execution, attempt, owner: context.id.clone() };
            let inherited =
                task.workspace.inherit(context, &task.attempt, &task.job, &parent, snapshot, &mut task.spool).await;
            match inherited.map_err(|error| End::infra(InfraStage::Prepare, error.to_string()).outside())? {
                Inherited::Container => {}
                Inherited::Snapshot(fork) if task.job.spec.features.push.is_some() => {
                    // P36: only a run that a coordinator before 0.5.0 accepted can have such a parent.
                    if task.job.spec.features.tracked_sources.as_ref().is_some_and(|it| it.update.is_some()) {
                        return Err(End::error(
                            "the cached parent has another run's sources; run the pipeline again with --no-cache",
                        ));
                    }
                    ensure_form(context, task, fork.snapshot.as_str()).await?;
                    return Ok(Prepared::Image(fork.snapshot.0));
                }
                Inherited::Snapshot(fork) => {
                    create_container(context, task, fork.snapshot.to_string(), Some(*fork)).await?;
                }
                Inherited::Lost => return Err(End::infra(InfraStage::Prepare, InfraCause::SnapshotLost)),
            }
        }
    }
    inject_files(context, task, None).await?;
    Ok(Prepared::Container)
}

pub(super) async fn find_image<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
    reference: &str,
    pinned: Option<ImageHash>,
) -> Result<Image, End> {
    if let Some(build) = task.job.spec.features.build.clone() {
        return Box::pin(builds::ensure(context, task, &build)).await;
    }
    let found = image::find(RunImages::of_job(context, &task.job), reference, pinned);
    unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, found).await?
}

/// Returns `false`, and leaves no container, if the step could tell that its sources were staged.
async fn start_from_staged<E: Engine>(
    context: &Arc<Context<E>>,
    task: &mut Task,
    staged: StagedSnapshot,
    fork: Option<Fork>,
) -> Result<bool, End> {
    // Report the snapshot with the unpacked sources in the result. Among the rows of a data set, only the row that
    // created the snapshot reports it, because the coordinator's cleanup has to read every row that does.
    if staged.is_new || task.job.spec.features.row.is_none() {
        task.staged = Some(Box::new(staged.id.clone()));
    }
    start_from(context, task, staged.id.to_string(), fork).await?;
    if staged.has != Staged::Update && task.workspace.lacks_root() {
        container::remove(context, task.workspace.container()).await;
        return Ok(false);
    }
    inject_files(context, task, Some(staged.has)).await.map(|()| true)
}

/// Reuses an idle container of the step's group of siblings (`fork`), or else creates a container from `image`.
async fn start_from<E: Engine>(
    context: &Arc<Context<E>>,
    task: &mut Task,
    image: String,
    fork: Option<Fork>,
) -> Result<(), End> {
    let Some(fork) = fork else {
        return create_container(context, task, image, None).await;
    };
    let taken = task.workspace.take_spare(context, &task.attempt, &task.job, &fork).await;
    if !taken.map_err(|error| disk_failed(&error))? {
        create_container(context, task, image, Some(fork)).await?;
    }
    Ok(())
}

/// The snapshot of the step's cache key, if the Engine has it and the step produces nothing but files.
async fn find_cached<E: Engine>(context: &Context<E>, task: &Task) -> Result<Option<SnapshotId>, End> {
    if !features::gives_only_files(&task.job) {
        return Ok(None);
    }
    let Some(id) = task.cache_snapshot() else { return Ok(None) };
    let exists = context.retrying("snapshot_exists", || context.engine.snapshot_exists(&id)).await;
    if !exists.map_err(End::unprepared)? {
        return Ok(None);
    }
    let copy = commit::ensure_form(context, &id, policy::snapshot_form(&task.job));
    match unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, copy).await? {
        Err(EngineError::NoImage { .. }) => {
            commit::remove_snapshot(context, &id).await;
            Ok(None)
        }
        copied => copied.map(|()| Some(id)).map_err(End::unprepared),
    }
}

/// Makes a snapshot the kind of image that the step needs.
async fn ensure_form<E: Engine>(context: &Context<E>, task: &mut Task, image: &str) -> Result<(), End> {
    let snapshot = SnapshotId(image.to_owned());
    let copy = commit::ensure_form(context, &snapshot, policy::base_form(&task.job));
    match unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, copy).await? {
        Err(error @ EngineError::NoImage { .. }) => Err(image_lost(context, task, image.to_owned(), error).await),
        copied => copied.map_err(End::unprepared),
    }
}

pub(super) async fn create_container<E: Engine>(
    context: &Arc<Context<E>>,
    task: &mut Task,
    image: String,
    fork: Option<Fork>,
) -> Result<(), End> {
    check_stop(&task.attempt.stop)?;
    if SnapshotId::is_named_by(&image) {
        ensure_form(context, task, &image).await?;
    }
    if task.job.spec.features.entrypoint {
        task.entrypoint = match context.retrying("entrypoint", || context.engine.entrypoint(&image)).await {
            Ok(entrypoint) => entrypoint,
            Err(error @ EngineError::NoImage { .. }) => return Err(image_lost(context, task, image, error).await),
            Err(error) => return Err(End::unprepared(error)),
        };
        if features::command_of(context, task).argv.is_empty() {
            return Err(End::error("the step has no command, and its image has neither an ENTRYPOINT nor a CMD"));
        }
    }
    if !task.job.spec.features.members().is_empty() {
        Box::pin(members::prepare(context, task, &image)).await?;
    }
    let spec = task.workspace.describe(&task.job, image.clone(), features::command_of(context, task));
    if let Some(fork) = fork.as_ref().filter(|_| spec.command.provided.sandbox) {
        let taken = Box::pin(task.workspace.take_unused(context, &task.attempt, &task.job, &spec, fork)).await;
        if taken.map_err(|error| disk_failed(&error))? {
            return Ok(());
        }
    }
    let Created { volumes, .. } = match task.workspace.create(context, &task.job, &spec, fork).await {
        Ok(created) => created,
        Err(error @ EngineError::NoImage { .. }) => return Err(image_lost(context, task, image, error).await),
        Err(EngineError::CannotStart { reason, .. }) if !task.job.spec.features.shape.is_empty() => {
            return Err(End::wrong_shape(&reason));
        }
        // Have the container removed, because it might exist although the Engine did not respond.
        Err(error) => return Err(End { may_still_run: true, ..End::unprepared(error) }),
    };
    // Warn that snapshots do not include the image's volumes. Do so only for the step that starts from the image, and
    // only if a child step might need its files.
    let has_children = task.job.handover != Handover::Nothing && matches!(task.job.base, Base::Image { .. });
    if has_children && !volumes.is_empty() {
        let volumes = volumes.join(", ");
        task.note(&format!("the image declares VOLUMEs: later steps do not get the files in {volumes}")).await;
    }
    Ok(())
}

/// Handles an image or snapshot that is missing or damaged. If the image is stored under one of Longshore's own names,
/// whatever is left of it is removed, so that it will be fetched or rebuilt.
async fn image_lost<E: Engine>(context: &Context<E>, task: &mut Task, image: String, error: EngineError) -> End {
    context.host_disk.image_lost.send_replace(());
    let image = SnapshotId(image);
    if matches!(task.job.base, Base::Parent { .. }) {
        task.note(&error.to_string()).await;
        commit::remove_snapshot(context, &image).await;
        return End::infra(InfraStage::Prepare, InfraCause::SnapshotLost);
    }
    if image.is_cached() {
        // Remove the damaged image. The image is a staged snapshot (one with the sources already unpacked), which the
        // next attempt makes again.
        commit::remove_snapshot(context, &image).await;
        return End::unprepared(error);
    }
    if let Some(hash) = task.image {
        commit::remove_snapshot(context, &SnapshotId::of_image(hash)).await;
    }
    End::infra(InfraStage::Prepare, InfraCause::ImageMissing.with(error))
}

/// Copies the step's sources and inputs into its container. If the future is dropped halfway, the container has only
/// some of the files, and is removed.
async fn inject_files<E: Engine>(context: &Context<E>, task: &mut Task, staged: Option<Staged>) -> Result<(), End> {
    if policy::expects_snapshot(&task.job) {
        context.engine.expect_snapshot(task.workspace.container());
    }
    features::before_files(context, task, staged).await;
    let container = task.workspace.container();
    let job = &task.job;
    if job.spec.sources.is_empty() && job.spec.features.inputs.is_empty() && job.spec.features.tracked_sources.is_none()
    {
        return Ok(());
    }
    let all = inputs::inject_all(context, container, &job.spec, staged);
    let injected = unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, all).await;
    for note in injected.and_then(|injected| injected).map_err(|end| End { may_still_run: true, ..end })? {
        task.note(&note).await;
    }
    Ok(())
}

fn disk_failed(error: &std::io::Error) -> End {
    End::infra(InfraStage::Prepare, format!("the worker's disk: {error}")).outside()
}

fn check_stop(stop: &Stop) -> Result<(), End> {
    stop.reason().map_or(Ok(()), |reason| Err(End::stopped(reason, InfraStage::Prepare)))
}
