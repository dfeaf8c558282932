//! The optional features of a step, with one module for each. Features hook into a step through the functions below.
//! The only other hooks are where the step needs an image ([`builds`]), where it needs its files ([`sources`],
//! [`inputs`], [`members`]), and while its command runs ([`network`], [`limits`], [`sandboxes`]). A [`push`] takes the
//! place of the command.
//!
//! The futures of rarely used features are boxed, so that they do not make the future of every step large.

pub(crate) mod builds;
mod caches;
mod datasets;
pub(crate) mod inputs;
pub(super) mod limits;
pub(super) mod members;
pub(super) mod network;
mod outputs;
mod pins;
mod problem;
pub(super) mod push;
mod reports;
pub(crate) mod rows;
pub(super) mod sandboxes;
mod secrets;
mod services;
pub(crate) mod sources;
mod sudo;
mod summary;
pub(crate) mod support;
mod unknown_bases;
mod values;

use longshore_engine::{CommandSpec, Engine, Provided, StepFile};
use longshore_protocol::job::{Base, Job};
use longshore_protocol::{InfraStage, Outcome};

use super::command::{self, Paths};
use super::snapshot::record_result;
use super::task::{End, Task};
use crate::state::context::Context;

/// Checks that the step can run here, and gets its secrets and service images. Called before any container is created
/// or taken, so that a step that cannot run leaves its parent's container alone.
pub(super) async fn before_workspace<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    support::check_needs(context, &task.job)?;
    support::check_allowed(context, &task.job).await?;
    if task.job.spec.features.is_empty() {
        return Ok(());
    }
    let prepare = async {
        caches::note_use(context, &task.job);
        support::check_host(context, &task.job.spec.features).await?;
        datasets::check(context, task).await?;
        secrets::receive(task, InfraStage::Prepare).await?;
        services::find_images(context, task).await
    };
    Box::pin(prepare).await
}

/// Whether the step produces only files, so that a cached snapshot can replace running it.
pub(super) fn gives_only_files(job: &Job) -> bool {
    let features = &job.spec.features;
    !features.values && !features.summary && features.outputs.is_empty() && features.junit.is_empty()
}

/// Builds the command to start in the step's container, including what its optional features add, such as secrets and
/// proxy settings.
pub(super) fn command_of<E: Engine>(context: &Context<E>, task: &Task) -> CommandSpec {
    let Job { run, step, attempt, spec, .. } = &task.job;
    let is_supervised = task.workspace.is_supervised();
    // Request the files for values and the summary only when they are needed. Without a supervisor the values file
    // costs two calls to the Engine, and stays in the snapshot.
    let values = spec.features.values;
    let summary = is_supervised || spec.features.summary;
    let paths = Paths {
        values: values.then(|| StepFile::Values.path(is_supervised)),
        summary: summary.then(|| StepFile::Summary.path(is_supervised)),
    };
    let secrets = task.secrets.clone();
    let unmounted = spec.features.unmounted.clone();
    let devices = task.room.as_ref().map_or_default(|room| room.devices.clone());
    let command = CommandSpec {
        provided: Provided {
            secrets,
            values,
            summary,
            checksum: spec.features.split.is_some(),
            row: None,
            caches: caches::mounts(&task.job),
            unmounted,
            devices,
            disk_bytes: spec.features.disk_bytes,
            proxy: false,
            sandbox: false,
            member: spec.features.members().first().cloned().map(Box::new),
            docker: spec.features.has_docker(),
            only_starts: false,
        },
        ..command::of(&task.fence, spec, &task.entrypoint, command::environment(*run, step, *attempt, spec, paths))
    };
    rows::give(network::give(context, sandboxes::give(command, spec), task), spec, is_supervised)
}

/// Records the test reports that earlier steps have left. Called before the step's sources and inputs are added.
/// `staged` says which sources the container already has.
pub(super) async fn before_files<E: Engine>(context: &Context<E>, task: &mut Task, staged: Option<sources::Staged>) {
    let features = &task.job.spec.features;
    let has_earlier_files = matches!(task.job.base, Base::Parent { .. }) || !features.shape.caches.is_empty();
    if !features.junit.is_empty() && has_earlier_files {
        Box::pin(reports::note_inherited(context, task, staged)).await;
    }
}

/// Starts the step's services. Called when the container exists and has its files.
pub(super) async fn before_command<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    if task.job.spec.features.services.is_empty() {
        return Ok(());
    }
    // A sandbox's networks come first, so that its Engine chooses other addresses.
    Box::pin(members::create(context, task)).await?;
    Box::pin(services::start(context, task)).await.map_err(End::outside)
}

/// Collects the step's outputs, test reports and summary. Called after the command, before the container is cleaned.
/// `is_collected` says that an earlier process of this worker has already recorded the step's outputs.
pub(super) async fn after_command<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
    mut end: End,
    is_collected: bool,
) -> End {
    let features = &task.job.spec.features;
    // A sandbox fails only if it has run a job of a Git host.
    let has_failed = matches!(end.outcome, Outcome::Failed { .. });
    let has_logs = !features.services.is_empty() && (features.sandbox.is_none() || has_failed);
    let hands_out = features.values || !features.outputs.is_empty() || has_logs;
    if hands_out && !is_collected {
        end = Box::pin(outputs::collect(context, task, end)).await;
        end = rows::unless_unscored(task, end).await;
    }
    let is_empty_part = task.outputs.as_ref().is_some_and(|it| values::are_of_empty_part(task, &it.values));
    if !task.job.spec.features.junit.is_empty() && !is_collected && !is_empty_part {
        Box::pin(reports::upload(context, task, &end)).await;
    }
    summary::upload(context, task, &end).await;
    if !is_collected {
        sources::survey::upload(context, task, &end).await;
    }
    if hands_out {
        end = Box::pin(values::wait_for_room(context, task, end)).await;
    }
    if !task.job.spec.features.shape.datasets.is_empty() {
        end = Box::pin(datasets::unless_changed(context, task, end)).await;
    }
    sudo::explain_failure(task).await;
    network::explain_failure(task, &end.outcome).await;
    end
}

/// Removes the step's services. Called after the files have been committed, if a commit was needed.
pub(super) async fn after_snapshot<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) {
    if task.job.spec.features.services.is_empty() || end.may_still_run {
        return;
    }
    // Record the step's outputs before removing its services, because the services' logs could not be read again after
    // a crash. If the container was committed, the outputs have already been recorded.
    if (task.started || task.outputs.is_some())
        && end.snapshot.is_none()
        && let Err(error) = record_result(context, task, end).await
    {
        tracing::error!(%error, "cannot write the result of a step before its services are removed");
    }
    services::remove(context, task.workspace.container()).await;
}
