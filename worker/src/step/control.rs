//! Starts a row's step on the files from before the row's code ran, after the step has failed to start on the row's own
//! files (P37). The control runs on the same host, with the same settings, so the files are the only difference.

use std::io::Cursor;

use std::sync::Arc;

use longshore_engine::{CommandSpec, Engine};
use longshore_protocol::InfraStage;
use longshore_protocol::features::{Features, StartControl, StepCopies};
use longshore_protocol::job::{Base, StepSpec};
use longshore_protocol::outcome::InfraCause;

use super::features::{self, inputs};
use super::prepare::{create_container, find_image};
use super::task::{End, Task, unless_stopped};
use crate::files::filter::END_MARK;
use crate::state::context::Context;
use crate::workspace::container;

/// Replaces the task's container with the control's, and starts the step's program without letting it run. The caller
/// must have the container removed. The task's job describes the control afterwards.
pub(super) async fn start<E: Engine>(
    context: &Arc<Context<E>>,
    task: &mut Task,
    control: StartControl,
) -> Result<(), End> {
    let StartControl { base, build, images, copies } = control;
    task.job.base = base.clone();
    task.job.images = images;
    task.job.spec.features.build = build;
    let image = match base {
        Base::Image { reference, pinned } => find_image(context, task, &reference, pinned).await?.id.0,
        Base::Parent { snapshot: Some(snapshot), .. } => snapshot.0,
        Base::Parent { snapshot: None, .. } => return Err(End::infra(InfraStage::Prepare, InfraCause::SnapshotLost)),
    };
    container::remove(context, task.workspace.container()).await;
    create_container(context, task, image, None).await?;
    for copies in copies {
        unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, copy(context, task, copies)).await??;
    }
    let mut command: CommandSpec = features::command_of(context, task);
    command.provided.only_starts = true;
    // A program that does not run needs no locks, which other rows may hold.
    command.provided.caches.clear();
    let started = context.engine.start(task.workspace.container(), &command).await;
    started.map(drop).map_err(|error| End::of_engine(InfraStage::Exec, &error))
}

async fn copy<E: Engine>(context: &Context<E>, task: &Task, copies: StepCopies) -> Result<(), End> {
    let StepCopies { user, sources, tracked_sources, inputs, empty_targets } = copies;
    let features = Features { tracked_sources, inputs, ..task.job.spec.features.clone() };
    let spec = StepSpec { user, sources, features, ..task.job.spec.clone() };
    let container = task.workspace.container();
    inputs::inject_all(context, container, &spec, None).await?;
    for target in &empty_targets {
        let call = || context.engine.inject(container, spec.user.as_deref(), target, Cursor::new(END_MARK));
        context.retrying("inject", call).await.map_err(End::unprepared)?;
    }
    Ok(())
}
