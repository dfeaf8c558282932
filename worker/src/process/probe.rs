//! Watches the Engine: whether it answers, whether it is still the same one, and how much disk space it has. It runs in
//! its own task, so that other calls that are waiting for the Engine cannot delay it.

use std::sync::Arc;
use std::time::Duration;

use longshore_engine::{Engine, EngineError};
use longshore_protocol::EngineId;
use longshore_protocol::backoff::Backoff;
use longshore_protocol::process::blocking;
use tokio::time::{Instant, timeout};

use super::{disk_watch, sweep};
use crate::disk::Disk;
use crate::error::WorkerError;
use crate::metrics::ENGINE_REACHABLE;
use crate::state::context::Context;

/// How long to wait before a lost Engine is asked again. The wait doubles up to a maximum, as for all of the worker's
/// reconnections.
const WAIT_FIRST: Duration = Duration::from_millis(100);
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The timeout of the Engine's health check. An idle Engine answers in milliseconds. This is more than the worst case
/// seen under load.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// How often leftover containers are looked for while the Engine answers. A removal rarely fails, and a leftover
/// container only wastes disk space until the next search.
const SWEEP_EVERY: Duration = Duration::from_secs(30);

/// Watches the Engine until the worker has stopped.
pub(super) async fn run<E: Engine>(context: Arc<Context<E>>) {
    let stopped = context.shutdown.stopped.clone();
    let _ = stopped.run_until_cancelled(watch_engine(&context)).await;
}

async fn watch_engine<E: Engine>(context: &Context<E>) {
    let mut known = context.engine_info.id.clone();
    // A worker leaves a marker tag on its Engine in order to recognize the Engine after a Docker upgrade. A worker
    // whose id comes from its configuration never restarts with that id, so it needs no mark.
    let mut marked = context.config.worker_id.is_some();
    let mut swept = Instant::now();
    let mut backoff = Backoff::new(WAIT_FIRST, WAIT_MAX);
    if context.config.findings.is_some() {
        // Delay the first check. The Engine has just responded, and is busy with the first container of a run that may
        // be short.
        until_due(context).await;
    }
    loop {
        match probe(context, &mut known).await {
            Ok(()) => {
                if !marked {
                    let answer = context.engine.mark(&context.id).await;
                    marked = answer
                        .inspect_err(|error| tracing::debug!(%error, "cannot mark the Engine as this worker's"))
                        .is_ok();
                }
                backoff.reset();
                disk_watch::measure(context).await;
                let returned = set_reachable(context);
                if returned || swept.elapsed() >= SWEEP_EVERY {
                    sweep::sweep(context).await;
                    swept = Instant::now();
                }
                until_due(context).await;
                continue;
            }
            Err(ProbeError::OtherEngine(error)) => return context.fail(error),
            Err(ProbeError::Unrecognized(error)) => {
                tracing::debug!(%error, "cannot find out whether this is the worker's Engine");
            }
            Err(ProbeError::Away(error)) => set_unreachable(context, &error),
        }
        backoff.wait().await;
    }
}

/// Waits until the next check of the Engine is due, or until another task finds the Engine unreachable.
async fn until_due<E: Engine>(context: &Context<E>) {
    let mut reachable = context.reachable.subscribe();
    let _ = timeout(context.config.heartbeat, reachable.wait_for(|reachable| !*reachable)).await;
}

enum ProbeError {
    /// The Engine does not answer.
    Away(EngineError),
    /// The Engine has a new id, and became unreachable before the worker could tell whether it is the same Engine.
    Unrecognized(EngineError),
    /// Another Engine or a less capable one answers, or the state directory cannot be used: the worker must stop.
    OtherEngine(WorkerError),
}

/// Asks the Engine for its id. `known` is the id that it reported last.
async fn probe<E: Engine>(context: &Context<E>, known: &mut EngineId) -> Result<(), ProbeError> {
    let slow = EngineError::Slow { operation: "info", limit: ANSWER_MAX };
    let info = timeout(ANSWER_MAX, context.engine.info()).await.unwrap_or(Err(slow)).map_err(ProbeError::Away)?;
    if info.id != *known {
        check_identity(&context.disk, &context.engine, &info.id).await.map_err(|error| match error {
            WorkerError::Engine(error) => ProbeError::Unrecognized(error),
            error => ProbeError::OtherEngine(error),
        })?;
        *known = info.id;
    }
    // Steps are checked against what the Engine could enforce when the worker started.
    if let Some(cause) = info.unenforced.into_iter().find(|cause| !context.engine_info.unenforced.contains(cause)) {
        return Err(ProbeError::OtherEngine(WorkerError::LostLimit { cause }));
    }
    Ok(())
}

/// Marks the Engine as reachable. Returns whether the Engine was unreachable before.
fn set_reachable<E: Engine>(context: &Context<E>) -> bool {
    let returned = !context.reachable.send_replace(true);
    metrics::gauge!(ENGINE_REACHABLE).set(1.0);
    if returned {
        tracing::info!("the Engine answers again");
    }
    returned
}

fn set_unreachable<E: Engine>(context: &Context<E>, error: &EngineError) {
    context.note_outage();
    if context.reachable.send_replace(false) {
        tracing::warn!(%error, "the Engine does not answer; no jobs are claimed until it does");
    }
    metrics::gauge!(ENGINE_REACHABLE).set(0.0);
}

/// P10: checks that an Engine is the one that the worker's id is bound to. Docker's id changes with an upgrade (from
/// 20.10 to 24 and later), so an Engine with another id is the same one if it has a mark, a container or a snapshot of
/// this worker.
pub(super) async fn check_identity<E: Engine>(
    disk: &Arc<Disk>,
    engine: &E,
    found: &EngineId,
) -> Result<(), WorkerError> {
    let reading = Arc::clone(disk);
    let Some(identity) = blocking(move || reading.stored_identity()).await? else { return Ok(()) };
    if identity.current_engine() == found {
        return Ok(());
    }
    let bound = identity.current_engine().clone();
    let found = found.clone();
    if !engine.holds(&identity.worker).await? {
        return Err(WorkerError::OtherEngine { dir: disk.dir().to_owned(), bound, found });
    }
    tracing::info!(%bound, %found, "the Engine has another id since an upgrade");
    let writing = Arc::clone(disk);
    blocking(move || writing.engine_renamed(identity, found)).await
}
