//! Builds the image of a step or of a service, unless the Engine has it.

use std::time::Duration;

use longshore_protocol::InfraStage;
use longshore_protocol::extras::Build;
use longshore_protocol::job::Source;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::task::{End, Task, unless_stopped};
use crate::blobs::PIPE_BYTES;
use crate::engine::{Engine, EngineError, Image, Kept};
use crate::state::context::Context;

/// How many lines of progress may wait for the spool. Behind that the build waits.
pub(crate) const LINES_MAX: usize = 64;

/// How much of a build's progress the log takes: the worker's own lines do not count against the limits of output.
const PROGRESS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The build may take as long as the step's command. Its progress goes to the step's log.
pub(super) async fn ensure<E: Engine>(context: &Context<E>, task: &mut Task, build: &Build) -> Result<Image, End> {
    let tenant = task.job.tenant.clone();
    let reference = build.reference(&tenant);
    let kept = Kept::Image(reference.clone());
    context.kept.note_use(&kept);
    if let Some(image) = context.find_image(&reference).await.map_err(End::unprepared)? {
        return Ok(image);
    }
    let Some((blob, bytes)) = build.blob.clone() else {
        return Err(End::error(format!("the directory `{}` of the image was not uploaded", build.path)));
    };
    let source = Source { blob, bytes, target: String::new() };
    let (mut stop, limit) = (task.attempt.stop.clone(), Duration::from_millis(task.job.spec.timeout_ms));
    task.note(&format!("building the image of `{}`", build.path)).await;
    let (progress, lines) = mpsc::channel(LINES_MAX);
    let building = timeout(limit, run(context, &tenant, build, &source, progress));
    let (built, ()) = tokio::join!(unless_stopped(&mut stop, InfraStage::Prepare, building), show(task, lines));
    context.kept.note_use(&kept);
    let failed = |reason| End::error(format!("the image of `{}` cannot be built: {reason}", build.path));
    match built? {
        Ok(Ok(image)) => Ok(image),
        Ok(Err(EngineError::BuildFailed { reason })) => Err(failed(reason)),
        Ok(Err(error @ EngineError::NoImage { .. })) => Err(failed(error.to_string())),
        Ok(Err(error)) => Err(End::unprepared(error)),
        Err(_) => Err(failed(format!("it takes longer than the step's timeout of {} s", limit.as_secs()))),
    }
}

/// Builds it from its packed directory.
pub(crate) async fn run<E: Engine>(
    context: &Context<E>,
    tenant: &str,
    build: &Build,
    source: &Source,
    progress: mpsc::Sender<String>,
) -> Result<Image, EngineError> {
    let call = || async {
        let (sink, tar) = tokio::io::duplex(PIPE_BYTES);
        let copied = async {
            context.blobs.copy(source, sink).await.map_err(|error| EngineError::Input { reason: error.to_string() })
        };
        // A damaged blob ends the build.
        tokio::try_join!(biased; copied, context.engine.build_image(tenant, build, tar, progress.clone()))
            .map(|((), image)| image)
    };
    context.retrying("build_image", call).await
}

async fn show(task: &mut Task, mut lines: mpsc::Receiver<String>) {
    let mut shown = 0;
    while let Some(line) = lines.recv().await {
        if shown < PROGRESS_BYTES_MAX {
            shown += line.len() + 1;
            task.note(if shown < PROGRESS_BYTES_MAX { &line } else { "the rest of the build's output is left out" })
                .await;
        }
    }
}
