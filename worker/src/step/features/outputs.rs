//! Collects a step's outputs and uploads the files. This happens after the command, and before the container is
//! cleaned.
//!
//! Until the container is cleaned, the supervisor keeps the command's exit status (P16). So if the worker dies halfway,
//! it collects everything again after its restart, and gets the same tar.

use std::time::Duration;

use longshore_engine::clock::since_ms;
use longshore_engine::scratch::CHUNK_BYTES;
use longshore_engine::{Engine, EngineError, Extract, Extracted};
use longshore_protocol::backoff::Backoff;
use longshore_protocol::features::{OutputFiles, Outputs};
use longshore_protocol::{InfraStage, Outcome};
use tokio::time::{Instant, sleep};

use super::problem::Problem;
use super::services::{self, Log};
use super::{rows, secrets, values};
use crate::files::archive::Archive;
use crate::remote::store::Stored;
use crate::remote::{Content, RemoteError};
use crate::state::context::Context;
use crate::step::task::{End, Task, in_time};

/// How long an upload is retried. This is longer than a leader change or a coordinator restart takes, because giving up
/// means running the command again.
const UPLOAD_PATIENCE: Duration = Duration::from_mins(5);
const UPLOAD_WAIT_FIRST: Duration = Duration::from_millis(200);
const UPLOAD_WAIT_MAX: Duration = Duration::from_secs(5);

const NOT_STORED: &str = "the outputs of the step could not be kept";

/// Collects the step's outputs into [`Task::outputs`]. If the step passed, a problem with its outputs becomes its
/// outcome. A step that failed or was cancelled keeps its outcome.
pub(super) async fn collect<E: Engine>(context: &Context<E>, task: &mut Task, end: End) -> End {
    if !task.hands_out(&end) {
        return end;
    }
    let began = Instant::now();
    let collected = collect_all(context, task).await;
    task.phases.snapshot_ms += since_ms(began);
    let instead = match collected {
        Ok(problems) => note_problems(task, problems).await.filter(|_| end.outcome.is_passed()),
        Err(stopped) => {
            if let Outcome::Infra { reason, .. } = &stopped.outcome {
                task.note(&format!("{NOT_STORED}: {reason}")).await;
            }
            Some(stopped)
        }
    };
    End { usage: end.usage.clone(), ..instead.unwrap_or(end) }
}

/// Writes all problems to the log. Returns the `End` for the first problem that the step itself caused, or else for the
/// first problem of any kind.
async fn note_problems(task: &mut Task, mut problems: Vec<Problem>) -> Option<End> {
    problems.sort_by_key(|problem| !problem.is_own());
    let mut first = None;
    for problem in problems {
        // Mask the messages, because they contain file names that the command chose.
        let (Problem::Own(reason) | Problem::Missing(reason) | Problem::Unexplained(reason) | Problem::Infra(reason)) =
            &problem;
        let reason = task.mask_text(reason);
        let (note, end) = match problem {
            Problem::Own(_) | Problem::Missing(_) => (reason.clone(), End::error(reason)),
            Problem::Unexplained(_) => (format!("{NOT_STORED}: {reason}"), End::infra(InfraStage::Snapshot, reason)),
            Problem::Infra(_) => {
                (format!("{NOT_STORED}: {reason}"), End::infra(InfraStage::Snapshot, reason).outside())
            }
        };
        task.note(&note).await;
        first.get_or_insert(end);
    }
    first
}

/// Collects as many outputs as possible. `Err` means that the attempt was stopped, and has no outputs.
async fn collect_all<E: Engine>(context: &Context<E>, task: &mut Task) -> Result<Vec<Problem>, End> {
    let features = &task.job.spec.features;
    let mut outputs = Outputs::default();
    let mut logs = Vec::new();
    let mut problems = Vec::new();
    if features.values || !features.services.is_empty() {
        if let Some(missing) = missing_secret(task).await? {
            problems.push(missing);
        } else {
            let read = async { (services::read_all(context, task).await, values::read(context, task).await) };
            let (found, values) = in_time(&mut task.attempt.stop.clone(), read).await?;
            logs = services::note_ends(task, found).await;
            match values {
                Ok(values) => outputs.values = values,
                Err(problem) => problems.push(problem),
            }
        }
    }
    if rows::unscored(task, &outputs.values).is_none() {
        outputs.files = store_files(context, task, &logs, &mut problems).await?;
    }
    if values::are_of_empty_part(task, &outputs.values) {
        problems.retain(|problem| !matches!(problem, Problem::Missing(_)));
    }
    if problems.iter().any(Problem::is_own)
        && let Some(missing) = missing_secret(task).await?
    {
        // Drop the other problems, because their messages cannot be masked without the secrets.
        problems = vec![missing];
    }
    task.outputs = (outputs != Outputs::default()).then(|| Box::new(outputs));
    Ok(problems)
}

/// Waits for the step's secrets, and returns a problem if one is missing. An attempt that was adopted after a restart
/// does not have its secrets yet, but needs them to check and mask its outputs.
async fn missing_secret(task: &mut Task) -> Result<Option<Problem>, End> {
    match secrets::receive(task, InfraStage::Snapshot).await {
        Ok(()) => Ok(None),
        Err(End { outcome: Outcome::Error { reason }, .. }) => Ok(Some(Problem::Own(reason))),
        Err(stopped) => Err(stopped),
    }
}

async fn store_files<E: Engine>(
    context: &Context<E>,
    task: &mut Task,
    logs: &[Log],
    problems: &mut Vec<Problem>,
) -> Result<Option<OutputFiles>, End> {
    let mut stop = task.attempt.stop.clone();
    let packed = in_time(&mut stop, pack(context, task, logs, problems)).await?;
    let packed = packed.unwrap_or_else(|error| {
        problems.push(Problem::of_engine(&error));
        None
    });
    let Some((archive, files)) = packed else { return Ok(None) };
    let bytes = archive.tar().len();
    problems.push(match in_time(&mut stop, upload(context, task, &archive)).await? {
        Ok(Stored::Whole) => return Ok(Some(OutputFiles { blob: archive.hash(), bytes, files })),
        Ok(Stored::TooLarge) => Problem::Own(format!(
            "the outputs have {bytes} bytes, which exceeds the upload limit of the coordinator or its reverse proxy"
        )),
        Err(error) => Problem::Infra(error.to_string()),
    });
    Ok(None)
}

/// Packs the output files and service logs. Returns the tar and its number of files, or `None` if there is nothing to
/// pack.
async fn pack<E: Engine>(
    context: &Context<E>,
    task: &Task,
    logs: &[Log],
    problems: &mut Vec<Problem>,
) -> Result<Option<(Archive, u64)>, EngineError> {
    let patterns = &task.job.spec.features.outputs;
    let bytes_max = context.config.outputs_bytes_max;
    if !patterns.is_empty() {
        let request = Extract {
            workdir: task.job.spec.workdir.clone(),
            patterns: patterns.clone(),
            bytes_max,
            ..Extract::default()
        };
        match context.retrying("extract", || extract(context, task, logs, &request)).await? {
            (Extracted::Packed { files, missing }, archive) => {
                let problem = |pattern| Problem::Missing(format!("the output `{pattern}` does not exist"));
                problems.extend(missing.iter().map(problem));
                if missing.len() < patterns.len() {
                    return Ok(Some((archive, files + logs.len() as u64)));
                }
            }
            (Extracted::TooLarge(file), _) => problems.push(Problem::Own(format!(
                "with `{file}` the outputs have more than {bytes_max} bytes, the limit of worker {} \
                 (`longshore worker --outputs-bytes-max`)",
                context.id
            ))),
            (Extracted::Unreadable(reason), _) => {
                problems.push(Problem::Own(format!("an output cannot be read: {reason}")));
            }
        }
    }
    if logs.is_empty() {
        return Ok(None);
    }
    let archive = begin_archive(context, logs).await?.end().await.map_err(disk)?;
    Ok(Some((archive, logs.len() as u64)))
}

pub(super) async fn extract<E: Engine>(
    context: &Context<E>,
    task: &Task,
    logs: &[Log],
    request: &Extract,
) -> Result<(Extracted, Archive), EngineError> {
    let archive = begin_archive(context, logs).await?;
    let (mut sink, tar) = tokio::io::duplex(CHUNK_BYTES);
    let extracted = async move { context.engine.extract(task.workspace.container(), request, &mut sink).await };
    tokio::try_join!(biased; extracted, async { archive.end_with(tar).await.map_err(disk) })
}

async fn begin_archive<E: Engine>(context: &Context<E>, logs: &[Log]) -> Result<Archive, EngineError> {
    let mut archive = Archive::create(context.disk.dir()).await.map_err(disk)?;
    for log in logs {
        archive = archive.add_service_log(&log.service, &log.bytes).await.map_err(disk)?;
    }
    Ok(archive)
}

/// Uploads the tar of outputs, with retries. The store saves a blob atomically, so an interrupted upload leaves nothing
/// behind.
async fn upload<E: Engine>(context: &Context<E>, task: &mut Task, archive: &Archive) -> Result<Stored, RemoteError> {
    let began = Instant::now();
    let mut backoff = Backoff::new(UPLOAD_WAIT_FIRST, UPLOAD_WAIT_MAX);
    loop {
        match context
            .blobs
            .store
            .put_outputs(&task.job.tenant, &archive.hash(), Content::File(archive.tar().clone()))
            .await
        {
            Err(RemoteError::Transient { reason, wait }) if began.elapsed().saturating_add(wait) < UPLOAD_PATIENCE => {
                if backoff.pause() == UPLOAD_WAIT_FIRST {
                    task.note(&format!("the upload of the outputs is tried again: {reason}")).await;
                }
                sleep(backoff.advance().max(wait)).await;
            }
            answer => return answer,
        }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "what `map_err` wants")]
fn disk(error: std::io::Error) -> EngineError {
    EngineError::Output { reason: format!("the worker's disk: {error}") }
}
