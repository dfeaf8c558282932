//! Manages a step's service containers: gets their images, starts them, collects their logs and removes them.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use longshore_engine::clock::since_ms;
use longshore_engine::{ContainerName, Engine, EngineError, Probed, ServiceExit};
use longshore_protocol::InfraStage;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::features::Service;
use longshore_protocol::job::Network;
use longshore_protocol::observed::{LimitHit, LimitKind};
use tokio::time::Instant;

use super::{builds, network, pins};
use crate::state::context::Context;
use crate::state::images::RunImages;
use crate::step::image::check_resolved;
use crate::step::task::{End, Task, unless_stopped};

/// The first pause between two readiness probes. It doubles up to the maximum, because the Engine starts a process for
/// each probe.
const PROBE_PAUSE_FIRST: Duration = Duration::from_millis(25);
const PROBE_PAUSE_MAX: Duration = Duration::from_millis(400);

/// How much of the end of a service's log is kept. The log is held in memory.
const LOG_BYTES_MAX: usize = 4 * 1024 * 1024;

/// How many lines of a failed service's log are copied into the step's log.
const LAST_LINES: usize = 20;
const LAST_BYTES_MAX: usize = 16 * 1024;

/// The masked log of a service.
pub(super) struct Log {
    pub(super) service: String,
    pub(super) bytes: Vec<u8>,
}

/// A service's exit status and log, as read at the end of its step.
pub(super) struct Found {
    name: String,
    exit: Option<ServiceExit>,
    log: Result<Log, EngineError>,
}

/// Pulls or builds the images of the step's services. Call before the step's container is created.
pub(super) async fn find_images<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    pins::find_all(context, task).await?;
    let services = task.job.spec.features.services.clone();
    for build in services.iter().filter_map(|service| service.build.as_deref()) {
        builds::ensure(context, task, build).await?;
    }
    let images = RunImages::of_job(context, &task.job);
    let pull = async |service: &Service| {
        let pulled = images.get(&service.image).await;
        pulled.map(|found| (service.image.clone(), found.image.hash)).map_err(|error| not_started(service, error))
    };
    let is_left = |service: &&Service| service.build.is_none() && !images.rules.pinned.contains_key(&service.image);
    let pulls: Vec<_> = services.iter().filter(is_left).map(pull).collect();
    let pulled = unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, try_join_all(pulls)).await??;
    task.other_images.extend(pulled);
    task.other_images.keys().try_for_each(|name| check_resolved(&images.rules, name))
}

/// Starts all services, and waits until they are ready. If a service does not become ready, its log is copied into the
/// step's log.
pub(super) async fn start<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<(), End> {
    let began = Instant::now();
    let services: Vec<_> = task.job.spec.features.sidecars().cloned().collect();
    let ready = async {
        // Never cancel these futures, or the Engine could create a service after its step was removed.
        let started = join_all(services.iter().map(|service| start_one(context, task, service))).await;
        started.into_iter().collect::<Result<(), End>>()?;
        let waits =
            try_join_all(services.iter().map(|service| wait_until_ready(context, task.workspace.container(), service)));
        unless_stopped(&mut task.attempt.stop.clone(), InfraStage::Prepare, waits).await
    };
    let ready = ready.await;
    task.phases.prepare_ms += since_ms(began);
    let end = match ready {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(NotReady::Service { name, what })) => {
            let reason = task.mask_text(&format!("the service `{name}` {what}"));
            task.note(&reason).await;
            let log = read_log(context, task, &name).await;
            if let Some(log) = note_unread(task, &name, log).await {
                note_last_lines(task, &log).await;
            }
            task.failed_service = Some(name);
            return Err(End::error(reason));
        }
        Ok(Err(NotReady::Engine(error))) => End::unprepared(error),
        Err(end) => end,
    };
    task.note_unprepared(&end).await;
    Err(end)
}

/// The name under which the Engine has a service's image.
pub(super) async fn image_of<E: Engine>(context: &Context<E>, task: &Task, service: &Service) -> Result<String, End> {
    Ok(match &service.build {
        Some(build) => build.reference_on(&task.job.tenant, &task.other_images),
        None if task.job.images.pinned.contains_key(&service.image) => {
            let found = RunImages::of_job(context, &task.job).get(&service.image).await;
            found.map_err(End::unprepared)?.reference
        }
        None => service.image.clone(),
    })
}

async fn start_one<E: Engine>(context: &Context<E>, task: &Task, service: &Service) -> Result<(), End> {
    let mut service = Service { image: image_of(context, task, service).await?, ..service.clone() };
    if service.docker && task.job.spec.network == Network::None {
        service.env.extend(network::without_proxies(context));
    }
    let call = || async {
        let _permit = context.call_limits.start.acquire().await;
        context.engine.start_service(task.workspace.container(), &service).await
    };
    context.retrying("start_service", call).await.map_err(|error| not_started(&service, error))
}

pub(super) fn not_started(service: &Service, error: EngineError) -> End {
    match error {
        // A built image can be missing while a run with `--no-cache` is rebuilding it. That is not the step's fault.
        EngineError::NoImage { .. } if service.build.is_some() => End::unprepared(error),
        EngineError::NoImage { .. } | EngineError::CannotStart { .. } => {
            End::error(format!("the service `{}`: {error}", service.name))
        }
        error => End::unprepared(error),
    }
}

enum NotReady {
    Service { name: String, what: String },
    Engine(EngineError),
}

async fn wait_until_ready<E: Engine>(
    context: &Context<E>,
    step: &ContainerName,
    service: &Service,
) -> Result<(), NotReady> {
    let Service { name, probe: Some(probe), ready_timeout_ms, .. } = service else { return Ok(()) };
    let failed = |what| Err(NotReady::Service { name: name.clone(), what });
    let began = Instant::now();
    let limit = Duration::from_millis(*ready_timeout_ms);
    let mut backoff = Backoff::new(PROBE_PAUSE_FIRST, PROBE_PAUSE_MAX);
    loop {
        let probed = context.retrying("probe_service", || context.engine.probe_service(step, name, probe)).await;
        let Probed::NotReady(answer) = probed.map_err(NotReady::Engine)? else { return Ok(()) };
        if let Some(exit) = exit_of(context, step, name).await.map_err(NotReady::Engine)? {
            return failed(format!("{} before it was ready", describe(exit, service)));
        }
        if began.elapsed() >= limit {
            return failed(format!("was not ready after {limit:?}: {}", answer.trim()));
        }
        backoff.wait().await;
    }
}

/// Reads each service's exit status, then kills the service and reads its log. This writes nothing to the step's log,
/// so the future is safe to cancel.
pub(super) async fn read_all<E: Engine>(context: &Context<E>, task: &Task) -> Vec<Found> {
    let mut found = Vec::new();
    for Service { name, docker, .. } in task.job.spec.features.sidecars() {
        let read_exit = || async { exit_of(context, task.workspace.container(), name).await.ok().flatten() };
        let own_exit = if *docker { None } else { read_exit().await };
        let log = read_log(context, task, name).await;
        // A step's Engine is killed with the step's other processes, and Docker may not have noticed that before.
        let exit = if *docker { read_exit().await.filter(|exit| exit.oom_killed) } else { own_exit };
        found.push(Found { name: name.clone(), exit, log });
    }
    found
}

/// Writes to the step's log which services have exited. This does not affect the step's outcome. Returns the service
/// logs that could be read.
pub(super) async fn note_ends(task: &mut Task, found: Vec<Found>) -> Vec<Log> {
    let mut logs = Vec::new();
    for Found { name, exit, log } in found {
        let log = note_unread(task, &name, log).await;
        if let Some(exit) = exit.filter(|_| task.failed_service.as_ref() != Some(&name)) {
            let service = task.job.spec.features.services.iter().find(|service| service.name == name);
            // The containers in a step's Engine are part of its command.
            task.observed.limits.extend(service.filter(|it| it.docker).and_then(memory_limit));
            let how = service.map_or_default(|service| describe(exit, service));
            task.note(&format!("the service `{name}` {how} before the step's end")).await;
            if let Some(log) = &log {
                note_last_lines(task, log).await;
            }
        }
        logs.extend(log);
    }
    logs
}

async fn exit_of<E: Engine>(
    context: &Context<E>,
    step: &ContainerName,
    name: &str,
) -> Result<Option<ServiceExit>, EngineError> {
    context.retrying("service_exit", || context.engine.service_exit(step, name)).await
}

fn memory_limit(service: &Service) -> Option<LimitHit> {
    service.resources.memory_bytes.map(|value| LimitHit { limit: LimitKind::Memory, value })
}

fn describe(ServiceExit { code, oom_killed }: ServiceExit, service: &Service) -> String {
    match memory_limit(service) {
        _ if !oom_killed => format!("exited with {code}"),
        // The Engine does not say whether the container or the host was full.
        Some(limit) => format!("ran out of memory (its limit is `{limit}`)"),
        None => "ran out of memory".to_owned(),
    }
}

async fn read_log<E: Engine>(context: &Context<E>, task: &Task, name: &str) -> Result<Log, EngineError> {
    let read = || context.engine.service_log(task.workspace.container(), name, LOG_BYTES_MAX);
    let bytes = context.retrying("service_log", read).await?;
    // Drop the first line of a truncated log. It could begin with the tail of a secret, which masking would not
    // recognise.
    let whole_lines = match memchr::memchr(b'\n', &bytes) {
        _ if bytes.len() < LOG_BYTES_MAX => &bytes[..],
        Some(at) => &bytes[at + 1..],
        None => &[],
    };
    Ok(Log { service: name.to_owned(), bytes: task.mask(whole_lines) })
}

async fn note_unread(task: &mut Task, name: &str, log: Result<Log, EngineError>) -> Option<Log> {
    match log {
        Ok(log) => Some(log),
        // A missing container needs no note in the log: the service was never started.
        Err(EngineError::Gone { .. }) => None,
        Err(error) => {
            task.note(&format!("the log of the service `{name}` cannot be read: {error}")).await;
            None
        }
    }
}

async fn note_last_lines(task: &mut Task, log: &Log) {
    let end = String::from_utf8_lossy(&log.bytes[log.bytes.len().saturating_sub(LAST_BYTES_MAX)..]);
    for line in end.lines().skip(end.lines().count().saturating_sub(LAST_LINES)) {
        task.note(&format!("{} | {line}", log.service)).await;
    }
}

/// P11: removes the services before the step's end is reported. If that fails, they are removed with the step's
/// container.
pub(super) async fn remove<E: Engine>(context: &Context<E>, container: &ContainerName) {
    if let Err(error) = context.retrying("remove_services", || context.engine.remove_services(container)).await {
        tracing::warn!(%container, %error, "cannot remove the services of a step yet");
    }
}
