//! Collects what a step hands out, and uploads its files: after the command, and before the container is cleaned.
//!
//! Until then the supervisor keeps the command's exit (P16). So the next incarnation of a worker that dies half-way
//! collects everything again, and gets the same tar.

use std::collections::BTreeMap;
use std::time::Duration;

use longshore_protocol::extras::{OutputFiles, Outputs, VALUES_BYTES_MAX, VALUES_VARIABLE};
use longshore_protocol::{InfraStage, Outcome};
use tokio::time::{Instant, sleep};

use super::extras::receive_secrets;
use super::services::{self, Log};
use super::task::{End, Task};
use crate::clock::since_ms;
use crate::engine::{Engine, EngineError, Extract, Extracted};
use crate::files::archive::Archive;
use crate::files::values;
use crate::remote::RemoteError;
use crate::scratch::CHUNK_BYTES;
use crate::state::context::Context;
use crate::state::handle::{Stop, StopReason};

/// How long an upload is tried again. Longer than a change of leader or a restart of the coordinator takes: giving up
/// runs the command again.
const UPLOAD_PATIENCE: Duration = Duration::from_mins(5);
const UPLOAD_WAIT_FIRST: Duration = Duration::from_millis(200);
const UPLOAD_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a stopping worker still packs, and then uploads, before it hands back a step whose command has ended.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);

/// Sets [`Task::outputs`]. A problem with them is the outcome of a step that passed; one that failed keeps its own.
pub(super) async fn collect<E: Engine>(context: &Context<E>, task: &mut Task, end: End) -> End {
    let has_result = end.outcome.is_passed() || end.outcome.is_users_failure();
    if !has_result || end.may_still_run {
        return end;
    }
    let (began, mut errors) = (Instant::now(), Vec::new());
    let collected = collect_all(context, task, &mut errors).await;
    task.phases.snapshot_ms += since_ms(began);
    // They name files, and the command chose those names.
    let errors: Vec<_> = errors.iter().map(|error| task.mask_text(error)).collect();
    for error in &errors {
        task.note(error).await;
    }
    if let Err(End { outcome: Outcome::Infra { reason, .. }, .. }) = &collected {
        task.note(&format!("the outputs of the step could not be kept: {reason}")).await;
    }
    match (collected, errors.into_iter().next()) {
        _ if !end.outcome.is_passed() => end,
        (_, Some(error)) => End { usage: end.usage, ..End::error(error) },
        (Err(failed), None) => End { usage: end.usage, ..failed },
        (Ok(()), None) => end,
    }
}

/// Hands out all that it can. What the step did wrong goes into `errors`.
async fn collect_all<E: Engine>(context: &Context<E>, task: &mut Task, errors: &mut Vec<String>) -> Result<(), End> {
    let extras = &task.job.spec.extras;
    let (mut outputs, mut logs) = (Outputs::default(), Vec::new());
    if extras.values || !extras.services.is_empty() {
        // After adoption they are not here yet. Without them nothing can be checked or masked.
        match receive_secrets(task, InfraStage::Snapshot).await {
            Ok(()) => {
                logs = services::collect_logs(context, task).await;
                outputs.values = read_values(context, task).await?.unwrap_or_else(|error| {
                    errors.push(format!("the file ${VALUES_VARIABLE} is refused: {error}"));
                    BTreeMap::new()
                });
            }
            Err(End { outcome: Outcome::Error { reason }, .. }) => errors.push(reason),
            Err(end) => return Err(end),
        }
    }
    let stored = store_files(context, task, &logs, errors).await;
    outputs.files = stored.as_ref().ok().cloned().flatten();
    task.outputs = (outputs != Outputs::default()).then(|| Box::new(outputs));
    stored.map(drop)
}

/// The inner error is the step's own.
async fn read_values<E: Engine>(
    context: &Context<E>,
    task: &Task,
) -> Result<Result<BTreeMap<String, String>, String>, End> {
    if !task.job.spec.extras.values {
        return Ok(Ok(BTreeMap::new()));
    }
    let file = context.retrying("read_values", || context.engine.read_values(&task.container, VALUES_BYTES_MAX)).await;
    let Some(file) = file.map_err(infra)? else {
        return Ok(Err(format!("it has more than {VALUES_BYTES_MAX} bytes; hand out large data with `outputs`")));
    };
    let masker = task.masker();
    Ok(values::parse(&file).and_then(|values| {
        match values.iter().find(|(key, value)| masker.finds(format!("{key}={value}").as_bytes())) {
            Some((key, _)) => Err(format!("the value `{key}` contains a secret; give later steps the secret itself")),
            None => Ok(values),
        }
    }))
}

async fn store_files<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
    logs: &[Log],
    errors: &mut Vec<String>,
) -> Result<Option<OutputFiles>, End> {
    let mut stop = task.attempt.stop.clone();
    let packed = in_time(&mut stop, pack(context, task, logs, errors)).await?;
    let Some((archive, files)) = packed.map_err(infra)? else { return Ok(None) };
    let bytes = archive.tar().len();
    if !in_time(&mut stop, upload(context, task, &archive)).await?.map_err(infra)? {
        errors.push(format!("the outputs have {bytes} bytes, more than the coordinator takes in one blob"));
        return Ok(None);
    }
    Ok(Some(OutputFiles { blob: archive.hash(), bytes, files }))
}

/// Drops `work` if the attempt is stopped first.
async fn in_time<T>(stop: &mut Stop, work: impl Future<Output = T>) -> Result<T, End> {
    let stopped = async {
        let reason = stop.requested().await;
        if reason == StopReason::Shutdown {
            sleep(SHUTDOWN_GRACE).await;
        }
        End::stopped(reason, InfraStage::Snapshot)
    };
    tokio::select! {
        biased;
        end = stopped => Err(end),
        done = work => Ok(done),
    }
}

/// The tar, and how many files it has. `None` if there is nothing to hand out.
async fn pack<E: Engine>(
    context: &Context<E>,
    task: &Task,
    logs: &[Log],
    errors: &mut Vec<String>,
) -> Result<Option<(Archive, u64)>, EngineError> {
    let (patterns, bytes_max) = (&task.job.spec.extras.outputs, context.config.outputs_bytes_max);
    if !patterns.is_empty() {
        let request = Extract { workdir: task.job.spec.workdir.clone(), patterns: patterns.clone(), bytes_max };
        match context.retrying("extract", || extract(context, task, logs, &request)).await? {
            (Extracted::Packed { files, missing }, archive) => {
                errors.extend(missing.iter().map(|pattern| format!("the output `{pattern}` does not exist")));
                if missing.len() < patterns.len() {
                    return Ok(Some((archive, files + logs.len() as u64)));
                }
            }
            (Extracted::TooLarge(file), _) => errors.push(format!(
                "with `{file}` the outputs have more than {bytes_max} bytes, the limit of worker {} \
                 (`--outputs-bytes-max`)",
                context.id
            )),
            (Extracted::Unreadable(reason), _) => errors.push(format!("an output cannot be read: {reason}")),
        }
    }
    if logs.is_empty() {
        return Ok(None);
    }
    let archive = begin_archive(context, logs).await?.end().await.map_err(disk)?;
    Ok(Some((archive, logs.len() as u64)))
}

async fn extract<E: Engine>(
    context: &Context<E>,
    task: &Task,
    logs: &[Log],
    request: &Extract,
) -> Result<(Extracted, Archive), EngineError> {
    let archive = begin_archive(context, logs).await?;
    let (mut sink, tar) = tokio::io::duplex(CHUNK_BYTES);
    let extracted = async move { context.engine.extract(&task.container, request, &mut sink).await };
    tokio::try_join!(biased; extracted, async { archive.end_with(tar).await.map_err(disk) })
}

async fn begin_archive<E: Engine>(context: &Context<E>, logs: &[Log]) -> Result<Archive, EngineError> {
    let mut archive = Archive::create(context.disk.dir()).await.map_err(disk)?;
    for log in logs {
        archive = archive.add_service_log(&log.service, &log.bytes).await.map_err(disk)?;
    }
    Ok(archive)
}

/// The store takes a blob whole or not at all, so a try that broke off leaves nothing.
async fn upload<E: Engine>(context: &Context<E>, task: &mut Task, archive: &Archive) -> Result<bool, RemoteError> {
    let (began, mut pause) = (Instant::now(), UPLOAD_WAIT_FIRST);
    loop {
        match context.blobs.store.put_outputs(&archive.hash(), archive.tar()).await {
            Err(RemoteError::Transient { reason, wait }) if began.elapsed().saturating_add(wait) < UPLOAD_PATIENCE => {
                if pause == UPLOAD_WAIT_FIRST {
                    task.note(&format!("the upload of the outputs is tried again: {reason}")).await;
                }
                sleep(pause.max(wait)).await;
                pause = (pause * 2).min(UPLOAD_WAIT_MAX);
            }
            answer => return answer,
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "what `map_err` wants")]
fn disk(error: std::io::Error) -> EngineError {
    EngineError::Output { reason: format!("the worker's disk: {error}") }
}

fn infra(error: impl std::error::Error) -> End {
    End::infra(InfraStage::Snapshot, error.to_string())
}
