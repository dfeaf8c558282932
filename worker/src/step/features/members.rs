//! The services of a sandbox. Each is a sandbox of its own kind: a container with a supervisor and its own network
//! namespace, in which the coordinator starts the service's program.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use longshore_engine::{
    Adopted, CommandSpec, ContainerName, ContainerSpec, Engine, EngineError, Entrypoint, Provided, Running,
};
use longshore_protocol::InfraStage;
use longshore_protocol::dockerfile::this_architecture;
use longshore_protocol::features::Member;
use longshore_protocol::job::{Network, Source};
use longshore_protocol::output::Offsets;

use super::{network, services};
use crate::blobs::PIPE_BYTES;
use crate::state::context::Context;
use crate::step::command;
use crate::step::task::{End, Task};

/// Checks the host, and fills the sandbox's volumes. Called before its main container is created from `image`.
pub(in crate::step) async fn prepare<E: Engine>(context: &Context<E>, task: &Task, image: &str) -> Result<(), End> {
    let features = &task.job.spec.features;
    let own = this_architecture();
    if let Some(other) = features.members().iter().flat_map(|it| &it.architecture).find(|it| *it != own) {
        return Err(End::error(format!("`platform` asks for {other}, and worker {} has {own}", context.id)));
    }
    let volumes: BTreeMap<_, _> =
        features.volume_mounts().filter_map(|it| Some((it.volume, it.files.clone()?))).collect();
    if features.volume_mounts().count() == 0 {
        return Ok(());
    }
    let sandbox = task.workspace.container();
    context.containers.add(sandbox);
    // A container from before a restart of the worker would later take the new volumes with it.
    context.retrying("remove_container", || context.engine.destroy(sandbox)).await.map_err(End::unprepared)?;
    for (volume, (blob, bytes)) in volumes {
        let source = &Source::whole(blob, bytes, "");
        let fill = || async {
            let (sink, tar) = tokio::io::duplex(PIPE_BYTES);
            let (copied, filled) =
                tokio::join!(context.blobs.copy(source, sink), context.engine.fill_volume(sandbox, volume, tar));
            filled.and(copied.map_err(|error| EngineError::Input { reason: error.to_string() }))
        };
        context.retrying("inject", fill).await.map_err(End::unprepared)?;
    }
    seed_shared_volumes(context, task, image).await
}

/// Otherwise a volume would get the files of whichever container is created first.
async fn seed_shared_volumes<E: Engine>(context: &Context<E>, task: &Task, main_image: &str) -> Result<(), End> {
    let features = &task.job.spec.features;
    let mut members: Vec<_> = features.members().iter().collect();
    members.sort_by_key(|member| member.rank);
    for member in members {
        let image = match features.services.iter().find(|service| service.name == member.name) {
            Some(service) => services::image_of(context, task, service).await?,
            None => main_image.to_owned(),
        };
        for mount in &member.mounts {
            if mount.files.is_none() && features.volume_mounts().filter(|it| it.volume == mount.volume).count() > 1 {
                let seed = || context.engine.seed_volume(task.workspace.container(), mount.volume, &image, &mount.path);
                context.retrying("inject", seed).await.map_err(End::unprepared)?;
            }
        }
    }
    Ok(())
}

/// Creates the containers of the services, and connects them with each other and with the main container.
pub(super) async fn create<E: Engine>(context: &Context<E>, task: &Task) -> Result<(), End> {
    let Some((main, others)) = task.job.spec.features.members().split_first() else { return Ok(()) };
    attach(context, task, task.workspace.container(), main).await?;
    // Never cancel these futures, or the Engine could create a service after its sandbox was removed.
    join_all(others.iter().map(|member| create_one(context, task, member))).await.into_iter().collect()
}

async fn create_one<E: Engine>(context: &Context<E>, task: &Task, member: &Member) -> Result<(), End> {
    let service = task.job.spec.features.services.iter().find(|service| service.name == member.name);
    let service = service.ok_or_else(|| End::infra(InfraStage::Prepare, "the job lacks a service of its sandbox"))?;
    let spec = ContainerSpec {
        name: task.workspace.container().member(&member.name),
        image: services::image_of(context, task, service).await?,
        command: command_of(context, task, member),
        resources: service.resources,
        network: Network::None,
        tenant: task.job.tenant.clone(),
        shape: service.shape.clone(),
        hosts: Vec::new(),
        wants_root: false,
    };
    let created = crate::workspace::container::create_anew(context, &spec).await;
    created.map_err(|error| services::not_started(service, error))?;
    attach(context, task, &spec.name, member).await
}

async fn attach<E: Engine>(
    context: &Context<E>,
    task: &Task,
    container: &ContainerName,
    member: &Member,
) -> Result<(), End> {
    for address in &member.addresses {
        context.engine.attach(task.workspace.container(), container, *address).await.map_err(End::unprepared)?;
    }
    Ok(())
}

/// Makes a service's supervisor accept calls. P10: after a restart of the worker, takes it over instead.
pub(super) async fn start<E: Engine>(
    context: &Context<E>,
    task: &Task,
    member: &Member,
) -> Result<Running, EngineError> {
    let container = task.workspace.container().member(&member.name);
    if !task.started {
        return context.engine.start(&container, &command_of(context, task, member)).await;
    }
    match context.retrying("adopt", || context.engine.adopt(&container, Offsets::default())).await? {
        Adopted::Command { running, .. } => Ok(running),
        Adopted::Idle => Err(EngineError::Gone { name: container.to_string() }),
    }
}

fn command_of<E: Engine>(context: &Context<E>, task: &Task, member: &Member) -> CommandSpec {
    let disk_bytes = task.job.spec.features.disk_bytes;
    CommandSpec {
        provided: Provided { sandbox: true, member: Some(Box::new(member.clone())), disk_bytes, ..Provided::default() },
        ..command::of(&task.fence, &task.job.spec, &Entrypoint::default(), network::without_proxies(context))
    }
}
