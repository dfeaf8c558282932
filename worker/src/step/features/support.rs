//! Checks that this worker is able and allowed to give a step what it asks for.

use longshore_engine::{Engine, ExecMode};
use longshore_protocol::capabilities::Capabilities;
use longshore_protocol::features::Features;
use longshore_protocol::job::{Base, Job, Network, StepSpec};
use longshore_protocol::policy::StartImage;
use longshore_protocol::{DEFAULT_TENANT, InfraStage, SnapshotId};

use crate::limits;
use crate::state::context::Context;
use crate::step::task::End;

/// P28: checks that this worker has the GPUs and capabilities that the job needs, and can enforce its limits. The job
/// might have been queued for a newer version of the worker, which this one has replaced. The outcome is `infra`,
/// because another host may be able to run the job.
pub(super) fn check_needs<E: Engine>(context: &Context<E>, job: &Job) -> Result<(), End> {
    if let Some(reason) = unenforced_limit(context, &job.spec) {
        return Err(End::infra(InfraStage::Prepare, reason));
    }
    let needs = job.spec.features.shape.gpus;
    let has = context.admission.capacity.gpus;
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

fn unenforced_limit<E: Engine>(context: &Context<E>, step: &StepSpec) -> Option<String> {
    limits::unenforced(step, &context.engine_info).map(|reason| format!("on worker {}, {reason}", context.id))
}

pub(super) async fn check_allowed<E: Engine>(context: &Context<E>, job: &Job) -> Result<(), End> {
    let image = if let Base::Image { reference, .. } = &job.base { Some(reference.as_str()) } else { None };
    refusal(context, &job.tenant, &job.spec, image).await.map_or(Ok(()), |reason| Err(End::error(reason)))
}

/// If a tenant's step is not allowed on this host, returns the reason for the step's author. `image` is the image that
/// the step starts from, if it has no parent.
pub(crate) async fn refusal<E: Engine>(
    context: &Context<E>,
    tenant: &str,
    step: &StepSpec,
    image: Option<&str>,
) -> Option<String> {
    let breach = || {
        let image = image.map_or(StartImage::None, StartImage::Named);
        context.blobs.store.pass.as_ref()?.breaches(tenant, step, image).into_iter().next()
    };
    if breach().is_some() {
        // Fetch the pool's rules again before refusing, because they might have changed.
        Box::pin(context.check_token()).await;
    }
    let under_runtime = || {
        let runtime = context.config.runtime.as_ref()?;
        let what = needs_default_runtime(step)?;
        Some(format!("worker {} runs steps under {runtime}, where {what}", context.id))
    };
    let reason = breach().map(|breach| breach.message).or_else(|| names_a_snapshot(tenant, step, image));
    reason
        .or_else(|| context.config.limits.excess(step))
        .or_else(|| unenforced_limit(context, step))
        .or_else(under_runtime)
}

/// Refuses a step that uses a snapshot's name as an image. The snapshot could belong to another tenant, and the Engine
/// does not track owners. Runs in the tenant of the operator's own token are exempt.
fn names_a_snapshot(tenant: &str, step: &StepSpec, image: Option<&str>) -> Option<String> {
    let pulled = image.filter(|_| step.features.build.is_none());
    let mut names = pulled.into_iter().chain(step.features.other_images().map(String::as_str));
    let name = names.find(|name| tenant != DEFAULT_TENANT && SnapshotId::is_named_by(name))?;
    Some(format!("{name} is a snapshot, which tenant {tenant} may not use as an image: use `from` instead"))
}

fn needs_default_runtime(step: &StepSpec) -> Option<&'static str> {
    let features = &step.features;
    let needs = [
        (features.has_docker(), "`docker` is not offered"),
        (!features.services.is_empty(), "services cannot share its network"),
        (features.build.is_some(), "no image is built: the Engine would build it under its own runtime"),
        (step.exclusive, "a step cannot be `exclusive`: its container has a clock of its own"),
        (
            features.shape.caches.iter().any(|cache| cache.exclusive),
            "a cache cannot be `exclusive`: others would not see its lock",
        ),
        (step.network == Network::Bridge, "`network: bridge` is not offered; write `internet` or `{allow: [HOST]}`"),
        (features.shape.sudo, "`sudo` gains nothing; give the step `user: root`"),
    ];
    needs.into_iter().find_map(|(is_so, what)| is_so.then_some(what))
}

/// Refuses a step that needs a supervisor or a privileged service, if this host does not offer that.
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
        let what = if service.docker { "`docker`".to_owned() } else { format!("the service `{}`", service.name) };
        let worker = &context.id;
        return Err(End::error(format!(
            "{what} is privileged, and worker {worker} was not started with `--allow-privileged`"
        )));
    }
    Ok(())
}

fn needs_supervisor(features: &Features) -> Option<&'static str> {
    let needs = [
        ("sandboxes", features.sandbox.is_some()),
        ("steps with `split`", features.split.is_some()),
        ("secrets", !features.secrets.is_empty()),
        ("services", !features.services.is_empty()),
        ("the networks `internet` and `allow`", features.egress.is_some()),
        ("limits on the `disk`", features.disk_bytes.is_some()),
        ("exclusive caches", features.shape.caches.iter().any(|cache| cache.exclusive)),
    ];
    needs.into_iter().find_map(|(what, is_used)| is_used.then_some(what)).filter(|_| features.push.is_none())
}
