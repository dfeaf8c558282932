//! Runs a step that pushes an image. The worker speaks to the registry itself, so the step needs no privileges, and
//! neither a container nor the Engine gets the password.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use longshore_engine::Engine;
use longshore_engine::layers::{Digest, Login, RegistryAccess};
use longshore_protocol::event::Event;
use longshore_protocol::features::{Egress, ImagePush, Outputs};
use longshore_protocol::{InfraStage, Outcome, SnapshotId, tls};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{network, values};
use crate::egress::OwnProxy;
use crate::remote::registry::{Address, Registry};
use crate::state::context::Context;
use crate::step::exec::started;
use crate::step::task::{End, Task, unless_stopped};
use crate::transfer::{Publication, TransferError};

/// The exit code of a step whose registry has refused it, as `docker push` has it. So `retry` applies.
const REFUSED: u8 = 1;

pub(in crate::step) async fn run<E: Engine>(context: &Context<E>, task: &mut Task, image: &str) -> End {
    let began = Instant::now();
    let names = task.image.map(SnapshotId::of_image).into_iter().chain([SnapshotId(image.to_owned())]);
    let _in_use = context.host_disk.hold(names.collect()); // P27
    context.reporter.send_within(Event::Started(started(task, Duration::ZERO)), Duration::ZERO).await;
    let pushed = push(context, task, image).await;
    task.set_run_time(began.elapsed());
    match pushed {
        Ok(()) => values::wait_for_room(context, task, End::of(Outcome::Passed)).await,
        Err(end) => {
            task.note_unprepared(&end).await;
            end
        }
    }
}

async fn push<E: Engine>(context: &Context<E>, task: &mut Task, image: &str) -> Result<(), End> {
    let infra = |error: &dyn std::error::Error| End::infra(InfraStage::Exec, format!("the push: {error}"));
    let (repository, tags) = ImagePush::destination(&task.job.spec.command.argv()).map_err(End::error)?;
    let address = Address::parse(&repository).map_err(End::error)?;
    let repository = format!("{}/{}", address.host, address.repository);
    let egress = task.job.spec.features.egress.clone().unwrap_or(Egress::Allow(Vec::new()));
    let proxy = OwnProxy::open(egress, &context.config.egress, &context.engine.proxies()).await;
    let proxy = proxy.map_err(|error| infra(&error))?;
    let access = access(context, task, &address).await?;
    task.note(&format!("pushing {repository}")).await;
    let work = async {
        tokio::select! {
            biased;
            pushed = publish(context, task, image, address, access, &tags, &proxy) => Ok(pushed),
            error = proxy.serve() => Err(infra(&error)),
            () = sleep(Duration::from_millis(task.job.spec.timeout_ms)) => Err(End::of(Outcome::TimedOut)),
        }
    };
    let pushed = unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Exec, work).await;
    if let Ok(Ok(Err(TransferError::Remote(error)))) = &pushed {
        task.note(&task.mask_text(&format!("the push has failed: {error}"))).await;
    }
    network::note_hosts(task, proxy.seen()).await;
    let digest = pushed??.map_err(|error| match error {
        TransferError::Remote(_) => End::of(Outcome::Failed { exit: REFUSED }),
        error => infra(&error),
    })?;
    for tag in tags {
        task.note(&format!("pushed {repository}:{tag}@{digest}")).await;
    }
    let values = [("digest".to_owned(), digest.to_string()), ("image".to_owned(), format!("{repository}@{digest}"))];
    task.outputs = Some(Box::new(Outputs { values: values.into(), ..Outputs::default() }));
    Ok(())
}

/// The login and the certificate authorities for a push. The host's own login is used only if the step asks for it.
/// The step then has its secrets only if the coordinator has granted that (P29).
async fn access<E: Engine>(context: &Context<E>, task: &Task, address: &Address) -> Result<RegistryAccess, End> {
    let features = &task.job.spec.features;
    // A credential helper is asked for each push, because its passwords expire.
    let mut access = context.engine.registry_access(&address.host).await;
    access.authorities.extend(format!("\n{}", tls::pem(&context.config.ca_certificates)).trim_end().bytes());
    match task.secrets.first() {
        Some(_) if features.uses_worker_login() => {
            let reason = format!("worker {} has no login for {}; its log may say why", context.id, address.host);
            access.login.as_ref().ok_or_else(|| End::infra(InfraStage::Exec, reason))?;
        }
        password => {
            let user = features.push.as_ref().and_then(|push| push.login.clone());
            access.login = user.zip(password).map(|(user, password)| Login::Password(user, password.value.clone()));
        }
    }
    Ok(access)
}

async fn publish<E: Engine>(
    context: &Context<E>,
    task: &Task,
    image: &str,
    address: Address,
    access: RegistryAccess,
    tags: &[String],
    proxy: &OwnProxy,
) -> Result<Digest, TransferError> {
    let push = task.job.spec.features.push.clone().unwrap_or_default();
    let registry = Arc::new(Registry::behind(Some(proxy.address), address, access).await?);
    let gone = || TransferError::Damaged(format!("the Engine has no ordinary image {image}"));
    let image = context.engine.find_image(image).await?.filter(|it| it.ordinary_base.is_none()).ok_or_else(gone)?;
    Publication { registry, config: configured(&image.config, *push), image, tags }.push(context).await
}

/// Changes an image's configuration as the same instructions at the end of a Dockerfile would.
fn configured(config: &[u8], push: ImagePush) -> Bytes {
    let mut all: Value = serde_json::from_slice(config).expect("INVARIANT: it is JSON");
    let settings = &mut all["config"];
    if let Some(entrypoint) = push.entrypoint {
        settings["Entrypoint"] = json!(entrypoint);
        settings["Cmd"] = Value::Null;
    }
    for (name, value) in [("Cmd", json!(push.command)), ("WorkingDir", json!(push.workdir)), ("User", json!(push.user))]
    {
        if !value.is_null() {
            settings[name] = value;
        }
    }
    for (name, value) in push.labels {
        settings["Labels"][name] = value.into();
    }
    let mut env: Vec<String> = serde_json::from_value(settings["Env"].take()).unwrap_or_default();
    // A commit leaves names without values, which only Docker accepts.
    env.retain(|entry| entry.split_once('=').is_some_and(|(name, _)| !push.env.contains_key(name)));
    env.extend(push.env.iter().map(|(name, value)| format!("{name}={value}")));
    settings["Env"] = env.into();
    all.to_string().into()
}
