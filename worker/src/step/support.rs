//! Checks that this worker can give a step what it asks for.

use longshore_engine::{Engine, ExecMode, StepFile};
use longshore_protocol::InfraStage;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::features::Extras;
use longshore_protocol::job::Job;

use super::secrets;
use super::task::{End, Task};
use crate::state::context::Context;

/// P28: the job may have been on its queue before this worker replaced a newer one.
pub(super) fn check_needs<E: Engine>(context: &Context<E>, job: &Job) -> Result<(), End> {
    let lacking = job.needs.without(Capabilities::of_this_version());
    if lacking.is_empty() {
        return Ok(());
    }
    Err(End::infra(
        InfraStage::Prepare,
        format!("the pipeline has {lacking}, which worker {} does not know", context.id),
    ))
}

/// Call before anything is created or taken, so that a step that cannot run leaves its parent's container alone.
pub(super) async fn prepare<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    let extras = &task.job.spec.extras;
    if extras.is_empty() {
        return Ok(());
    }
    let mode = context.retrying("exec_mode", || context.engine.exec_mode()).await.map_err(End::unprepared)?;
    if let (ExecMode::Direct { because }, Some(what)) = (&mode, needs_supervisor(extras)) {
        return Err(End::error(format!(
            "{what} need the supervisor, and worker {} cannot use it: {because}. Run `longshore doctor` on its host for \
             details, or give the step a `pool` of workers that can use it",
            context.id
        )));
    }
    if let Some(service) = extras.services.iter().find(|service| service.privileged && !context.config.allow_privileged)
    {
        return Err(End::error(format!(
            "the service `{}` is privileged, and worker {} was not started with `--allow-privileged`",
            service.name, context.id
        )));
    }
    task.values_path = extras.values.then(|| StepFile::Values.path(mode == ExecMode::Supervised));
    secrets::receive(task, InfraStage::Prepare).await
}

fn needs_supervisor(extras: &Extras) -> Option<&'static str> {
    let needs = [
        ("secrets", !extras.secrets.is_empty()),
        ("services", !extras.services.is_empty()),
        ("exclusive caches", extras.shape.caches.iter().any(|cache| cache.exclusive)),
    ];
    needs.into_iter().find_map(|(what, is_used)| is_used.then_some(what))
}
