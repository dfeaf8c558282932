//! Builds the image of a step or of a service, unless the Engine has it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_engine::{Engine, EngineError, HostCache, Image};
use longshore_protocol::dockerfile::on_this_platform;
use longshore_protocol::features::{Build, ImageContents};
use longshore_protocol::job::Source;
use longshore_protocol::{InfraStage, SnapshotId};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::blobs::PIPE_BYTES;
use crate::state::context::Context;
use crate::step::image;
use crate::step::task::{End, Task, unless_stopped};
use crate::workspace::commit;

/// How many lines of progress may wait for the spool. Behind that the build waits.
pub(crate) const LINES_MAX: usize = 64;

/// How much of a build's progress the log takes: the worker's own lines do not count against the limits of output.
const PROGRESS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// What an Engine has of a build.
pub(crate) struct Present {
    /// The image's name with these bases.
    pub(crate) reference: String,
    bases: ImageContents,
    pub(crate) image: Option<Image>,
}

/// Pulls the bases only if the image is not here.
pub(crate) async fn find<E: Engine>(context: &Context<E>, tenant: &str, build: &Build) -> Result<Present, EngineError> {
    let with = async |bases| {
        let reference = build.reference_on(tenant, &bases);
        Ok(Present { image: context.find_image(&reference).await?, reference, bases })
    };
    let mut bases = ImageContents::new();
    for name in &build.bases {
        // The build says what is wrong with one, if it needs it.
        bases
            .extend(context.find_image(&on_this_platform(name)).await.ok().flatten().map(|it| (name.clone(), it.hash)));
    }
    let present = with(bases.clone()).await?;
    if present.image.is_some() || bases.len() == build.bases.len() {
        return Ok(present);
    }
    for name in &build.bases {
        bases.extend(image::ensure(context, &on_this_platform(name)).await.ok().map(|it| (name.clone(), it.hash)));
    }
    with(bases).await
}

pub(crate) async fn ensure<E: Engine>(context: &Context<E>, task: &mut Task, build: &Build) -> Result<Image, End> {
    if build.no_cache {
        for parent in build.from.iter().flat_map(Build::with_parents) {
            ensure_one(context, task, &Build { no_cache: true, ..parent.clone() }).await?;
        }
    }
    ensure_one(context, task, build).await
}

async fn ensure_one<E: Engine>(context: &Context<E>, task: &mut Task, build: &Build) -> Result<Image, End> {
    let mut stop = task.attempt.stop.clone();
    let found = unless_stopped(&mut stop, InfraStage::Prepare, find(context, &task.job.tenant, build)).await?;
    let Present { reference, bases, mut image } = found.map_err(End::unprepared)?;
    task.other_images.extend(bases);
    context.host_caches.note_use(&HostCache::Image(reference.clone()));
    if build.no_cache {
        let turn = context.rebuilt.turn(task.job.run, &reference);
        let mut is_built = unless_stopped(&mut stop, InfraStage::Prepare, turn.lock()).await?;
        if !*is_built {
            // Or the old one would stay without a name. The Engine keeps it while a container has it.
            commit::remove_snapshot(context, &SnapshotId(reference.clone())).await;
            return make(context, task, build, &reference).await.inspect(|_| *is_built = true);
        }
        image = context.find_image(&reference).await.map_err(End::unprepared)?;
    }
    match image {
        Some(image) => Ok(image),
        None => make(context, task, build, &reference).await,
    }
}

/// The build may take as long as the step's command. Its progress goes to the step's log.
async fn make<E: Engine>(context: &Context<E>, task: &mut Task, build: &Build, reference: &str) -> Result<Image, End> {
    let (mut stop, limit) = (task.attempt.stop.clone(), Duration::from_millis(task.job.spec.timeout_ms));
    task.note(&format!("building the image of `{}`", build.path)).await;
    let (progress, lines) = mpsc::channel(LINES_MAX);
    let tenant = task.job.tenant.clone();
    let building = timeout(limit, run(context, &tenant, reference, build, progress));
    let (built, ()) = tokio::join!(unless_stopped(&mut stop, InfraStage::Prepare, building), show(task, lines));
    context.host_caches.note_use(&HostCache::Image(reference.to_owned()));
    let failed = |reason| End::error(format!("the image of `{}` cannot be built: {reason}", build.path));
    match built? {
        Ok(Ok(image)) => Ok(image),
        Ok(Err(EngineError::BuildFailed { reason })) => Err(failed(reason)),
        Ok(Err(error @ EngineError::NoImage { .. })) => Err(failed(error.to_string())),
        Ok(Err(error)) => Err(End::unprepared(error)),
        Err(_) => Err(failed(format!("it takes longer than the step's timeout of {} s", limit.as_secs()))),
    }
}

/// Builds it from its packed directory, after the builds that it begins with.
pub(crate) async fn run<E: Engine>(
    context: &Context<E>,
    tenant: &str,
    reference: &str,
    build: &Build,
    progress: mpsc::Sender<String>,
) -> Result<Image, EngineError> {
    let Some((blob, bytes)) = build.blob.clone() else {
        return Err(EngineError::BuildFailed { reason: format!("the directory `{}` was not uploaded", build.path) });
    };
    let source = &Source::whole((blob, bytes), "");
    let mut parents = BTreeMap::new();
    for parent in &build.from {
        let Present { reference, image, .. } = find(context, tenant, parent).await?;
        context.host_caches.note_use(&HostCache::Image(reference.clone()));
        if image.is_none() {
            run_boxed(context, tenant, &reference, parent, progress.clone()).await?;
        }
        parents.insert(parent.name.clone().unwrap_or_default(), reference);
    }
    let call = || async {
        let (sink, tar) = tokio::io::duplex(PIPE_BYTES);
        let copied = async {
            context.blobs.copy(source, sink).await.map_err(|error| EngineError::Input { reason: error.to_string() })
        };
        // A damaged blob ends the build.
        tokio::try_join!(biased; copied, context.engine.build_image(reference, build, &parents, tar, progress.clone()))
            .map(|((), image)| image)
    };
    context.retrying("build_image", call).await
}

/// [`run`] calls itself through this.
fn run_boxed<'a, E: Engine>(
    context: &'a Context<E>,
    tenant: &'a str,
    reference: &'a str,
    build: &'a Build,
    progress: mpsc::Sender<String>,
) -> BoxFuture<'a, Result<Image, EngineError>> {
    Box::pin(run(context, tenant, reference, build, progress))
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
