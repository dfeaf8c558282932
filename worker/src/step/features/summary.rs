//! Uploads the summary that a command wrote to the blob store. The summary is only informational, so a failure here
//! does not affect the step's outcome.

use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _};
use longshore_engine::{Engine, StepFile};
use longshore_protocol::features::SUMMARY_BYTES_MAX;
use longshore_protocol::{BlobHash, InfraStage};
use tokio::time::timeout;

use super::secrets;
use crate::remote::store::Stored;
use crate::remote::{Content, RemoteError};
use crate::state::context::Context;
use crate::step::task::{End, Task, in_time};

/// The timeout of an upload, including retries. It is longer than a change of leader takes. The step's result waits
/// meanwhile.
const UPLOAD_MAX: Duration = Duration::from_secs(15);
/// The speed of a slow connection. It is used to extend the timeout for a large upload.
const UPLOAD_BYTES_PER_SECOND: u64 = 1_000_000;
const UPLOAD_WAIT_FIRST: Duration = Duration::from_millis(200);
const UPLOAD_RETRIES: usize = 6;

/// Adds the summary to [`Task::outputs`], or says in the log why not. Call before the container is cleaned.
pub(super) async fn upload<E: Engine>(context: &Context<E>, task: &mut Task, end: &End) {
    // Continue only if the command may have written a summary. Without a supervisor, the worker is not told whether the
    // command wrote a summary.
    if !(task.wrote_summary || task.started && !task.workspace.is_supervised() && task.job.spec.features.summary) {
        return;
    }
    // Wait for the secrets, which are needed for masking. An attempt that was adopted after a restart does not have
    // them yet.
    if !task.hands_out(end) || secrets::receive(task, InfraStage::Snapshot).await.is_err() {
        return;
    }
    match in_time(&mut task.attempt.stop.clone(), Box::pin(store(context, task))).await {
        Ok(Ok(Some(blob))) => task.outputs.get_or_insert_default().summary = Some(blob),
        Ok(Err(reason)) => task.note(&format!("the summary is left out: {reason}")).await,
        Ok(Ok(None)) | Err(_) => {}
    }
}

/// Reads, masks and uploads the summary. Returns `None` if the summary is blank.
async fn store<E: Engine>(context: &Context<E>, task: &Task) -> Result<Option<BlobHash>, String> {
    let read = || context.engine.read_file(task.workspace.container(), StepFile::Summary, SUMMARY_BYTES_MAX);
    let file = context.retrying("read_summary", read).await.map_err(|error| error.to_string())?;
    let file = file.ok_or_else(|| format!("it has more than {SUMMARY_BYTES_MAX} bytes; hand it out with `outputs`"))?;
    if file.contains(&0) {
        return Err("it has NUL bytes; write it as UTF-8, not UTF-16".to_owned());
    }
    // Remove all byte order marks, because each program that appends to the file may begin with a byte order mark.
    let text = task.mask_text(&String::from_utf8_lossy(&file).replace('\u{feff}', ""));
    if text.trim().is_empty() {
        return Ok(None);
    }
    put(context, task, text.into_bytes()).await.map(Some)
}

/// Uploads a blob that is not essential to the step. The error is a message for the step's log.
pub(super) async fn put<E: Engine>(context: &Context<E>, task: &Task, bytes: Vec<u8>) -> Result<BlobHash, String> {
    let patience = UPLOAD_MAX + Duration::from_secs(bytes.len() as u64 / UPLOAD_BYTES_PER_SECOND);
    let blob = BlobHash::of(&bytes);
    let content = Content::Memory(bytes.into());
    let backoff = ExponentialBuilder::default().with_min_delay(UPLOAD_WAIT_FIRST).with_max_times(UPLOAD_RETRIES);
    let upload = (|| context.blobs.store.put_outputs(&task.job.tenant, &blob, content.clone())).retry(backoff);
    let upload = timeout(patience, upload.when(|error| matches!(error, RemoteError::Transient { .. })));
    match upload.await.map_err(|_| "the coordinator does not answer".to_owned())? {
        Ok(Stored::Whole) => Ok(blob),
        Ok(Stored::TooLarge) => Err("it exceeds the coordinator's upload limit".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
