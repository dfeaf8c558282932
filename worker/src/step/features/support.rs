//! Checks that this worker can give a step what it asks for.

use longshore_engine::{Engine, ExecMode};
use longshore_protocol::InfraStage;
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::features::Features;
use longshore_protocol::job::Job;

use crate::state::context::Context;
use crate::step::task::End;

/// P28: the job may have been on its queue before this worker replaced a newer one.
pub(super) fn check_needs<E: Engine>(context: &Context<E>, job: &Job) -> Result<(), End> {
    let (needs, has) = (job.spec.features.shape.gpus, context.admission.capacity.gpus);
    if needs > has {
        let reason = format!("the step has `gpus: {needs}`, and `--gpus` of worker {} names {has}", context.id);
        return Err(End::infra(InfraStage::Prepare, reason));
    }
    let lacking = job.needs.without(Capabilities::of_this_version());
    if lacking.is_empty() {
        return Ok(());
    }
    Err(End::infra(
        InfraStage::Prepare,
        format!("the pipeline has {lacking}, which worker {} does not know", context.id),
    ))
}

/// Refuses what this host does not allow.
pub(super) async fn check_host<E: Engine>(context: &Context<E>, features: &Features) -> Result<(), End> {
    let mode = context.retrying("exec_mode", || context.engine.exec_mode()).await.map_err(End::unprepared)?;
    if let (ExecMode::Direct { because }, Some(what)) = (&mode, needs_supervisor(features)) {
        return Err(End::error(format!(
            "{what} need the supervisor, and worker {} cannot use it: {because}. Run `longshore doctor` on its host for \
             details, or give the step a `pool` of workers that can use it",
            context.id
        )));
    }
    if let Some(service) =
        features.services.iter().find(|service| service.privileged && !context.config.allow_privileged)
    {
        return Err(End::error(format!(
            "the service `{}` is privileged, and worker {} was not started with `--allow-privileged`",
            service.name, context.id
        )));
    }
    Ok(())
}

fn needs_supervisor(features: &Features) -> Option<&'static str> {
    let needs = [
        ("secrets", !features.secrets.is_empty()),
        ("services", !features.services.is_empty()),
        ("exclusive caches", features.shape.caches.iter().any(|cache| cache.exclusive)),
    ];
    needs.into_iter().find_map(|(what, is_used)| is_used.then_some(what))
}
