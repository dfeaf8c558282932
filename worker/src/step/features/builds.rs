//! Builds the image of a step or of a service, unless the Engine has it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use longshore_engine::{Engine, EngineError, HostCache, Image};
use longshore_protocol::dockerfile::{Dockerfile, PlatformBase, on_this_platform};
use longshore_protocol::features::{Build, ImageContents};
use longshore_protocol::job::Source;
use longshore_protocol::{ImageHash, InfraStage, RunId, SnapshotId};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::unknown_bases;
use crate::blobs::PIPE_BYTES;
use crate::state::context::Context;
use crate::state::images::RunImages;
use crate::step::image::{check_resolved, has_appeared};
use crate::step::task::{End, Task, unless_stopped};
use crate::workspace::commit;

/// How many lines of progress may wait for the spool. Beyond this limit the build blocks.
pub(crate) const LINES_MAX: usize = 64;

/// The maximum size of a build's output in the step's log. It needs its own limit, because lines that the worker writes
/// do not count against the step's output limit.
const PROGRESS_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The base images and the built image that an Engine has for a build.
pub(crate) struct Present {
    /// The name of the image when it is built on these base images.
    pub(crate) reference: String,
    pub(super) bases: ImageContents,
    pub(crate) image: Option<Image>,
}

/// Finds the built image, if it was built on the base images that the run has pinned. The Engine no longer needs to
/// have the bases themselves.
pub(super) async fn find_on_pins<E: Engine>(
    images: &RunImages<'_, E>,
    tenant: &str,
    build: &Build,
) -> Result<Option<Present>, EngineError> {
    let pin = |name: &String| Some((name.clone(), images.rules.pinned.get(name)?.image));
    let bases: Option<ImageContents> = build.bases.iter().map(pin).collect();
    let Some(bases) = bases.filter(|bases| !bases.is_empty() && !build.no_cache) else { return Ok(None) };
    let reference = build.reference_on(tenant, &bases);
    Ok(images.context.find_image(&reference).await?.map(|image| Present { reference, bases, image: Some(image) }))
}

/// Looks for a build's image on the Engine. Pulls the base images if the run's rules demand it, or if the built image
/// is missing.
pub(crate) async fn find<E: Engine>(
    images: &RunImages<'_, E>,
    tenant: &str,
    build: &Build,
) -> Result<Present, EngineError> {
    let mut present = find_on_named_bases(images, tenant, build).await?;
    if present.image.is_some() {
        return Ok(present);
    }
    // The coordinator does not share the result of an attempt that reports more bases than its cache key has.
    let of_triggers = Box::pin(unknown_bases::of_triggers(images, build)).await?;
    if !of_triggers.is_empty() {
        present.bases.extend(of_triggers);
        present.reference = build.reference_on(tenant, &present.bases);
        present.image = images.context.find_image(&present.reference).await?;
    }
    Ok(present)
}

async fn find_on_named_bases<E: Engine>(
    images: &RunImages<'_, E>,
    tenant: &str,
    build: &Build,
) -> Result<Present, EngineError> {
    if let Some(present) = find_on_pins(images, tenant, build).await? {
        return Ok(present);
    }
    let context = images.context;
    let with = async |bases| {
        let reference = build.reference_on(tenant, &bases);
        Ok(Present { image: context.find_image(&reference).await?, reference, bases })
    };
    let mut bases = ImageContents::new();
    for name in &build.bases {
        // Ignore errors here. If the build needs this base, the build reports the problem.
        let mut base = context.find_image(&on_this_platform(name)).await.ok().flatten().map(|image| image.hash);
        if images.rules.pinned.contains_key(name) || (base.is_some() && !images.accepts_any()) {
            base = Some(images.get_base(name).await?.hash);
        } else if PlatformBase::parse(name).is_some() {
            base = images.get_base(name).await.ok().map(|base| base.hash);
        }
        bases.extend(base.map(|hash| (name.clone(), hash)));
    }
    let present = with(bases.clone()).await?;
    if present.image.is_some() || bases.len() == build.bases.len() {
        return Ok(present);
    }
    for name in &build.bases {
        match images.get_base(name).await {
            Err(error @ EngineError::RateLimited { .. }) => return Err(error),
            Err(error) if images.rules.pinned.contains_key(name) => return Err(error),
            found => bases.extend(found.ok().map(|found| (name.clone(), found.hash))),
        }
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
    let images = RunImages::of_job(context, &task.job);
    let found = unless_stopped(&mut stop, InfraStage::Prepare, find(&images, &task.job.tenant, build)).await?;
    let Present { reference, bases, mut image } = found.map_err(End::unprepared)?;
    if image.is_none() && bases.keys().any(|name| PlatformBase::is_unknown_name(name)) {
        let path = &build.path;
        task.note(&format!("`{path}` may use images whose names are not known, so no other run's results are reused"))
            .await;
    }
    task.other_images.extend(bases);
    task.other_images.keys().try_for_each(|name| check_resolved(&images.rules, name))?;
    context.host_caches.note_use(&HostCache::Image(reference.clone()));
    if build.no_cache {
        let turn = context.rebuilt.turn(task.job.run, &reference);
        let mut is_built = unless_stopped(&mut stop, InfraStage::Prepare, turn.lock()).await?;
        if !*is_built {
            // Delete the old image, which would otherwise be left dangling. The Engine keeps it while a container uses
            // it.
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

/// Builds an image, with the same timeout as the step's command. Its progress goes to the step's log.
async fn make<E: Engine>(context: &Context<E>, task: &mut Task, build: &Build, reference: &str) -> Result<Image, End> {
    let mut stop = task.attempt.stop.clone();
    let limit = Duration::from_millis(task.job.spec.timeout_ms);
    task.note(&format!("building the image of `{}`", build.path)).await;
    let (progress, lines) = mpsc::channel(LINES_MAX);
    let tenant = task.job.tenant.clone();
    let images = RunImages::of_job(context, &task.job);
    let building = timeout(limit, run(&images, &tenant, reference, build, progress));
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

/// Builds an image from its packed directory, after building the images that it is based on.
pub(crate) async fn run<E: Engine>(
    images: &RunImages<'_, E>,
    tenant: &str,
    reference: &str,
    build: &Build,
    progress: mpsc::Sender<String>,
) -> Result<Image, EngineError> {
    Box::pin(refresh_unknown_bases(images, tenant, build, &progress)).await?;
    run_once(images, tenant, reference, build, progress).await
}

/// A trial build shows the names of the unknown bases. If none of them has changed, the real build finds everything in
/// `BuildKit`'s cache.
async fn refresh_unknown_bases<E: Engine>(
    images: &RunImages<'_, E>,
    tenant: &str,
    build: &Build,
    progress: &mpsc::Sender<String>,
) -> Result<(), EngineError> {
    if !unknown_bases::need_refresh(images, build).await? {
        return Ok(());
    }
    // The name must be new, because the Engine does not build an image that it has.
    let trial = format!("{}-{}", build.reference(tenant), ImageHash::of(RunId::new().to_string().as_bytes()));
    let with_cache = Build { no_cache: false, ..build.clone() };
    let (sender, lines) = mpsc::channel(LINES_MAX);
    let building = run_once(images, tenant, &trial, &with_cache, sender);
    let (built, names) = tokio::join!(building, unknown_bases::names_in(lines, progress));
    match built {
        Ok(_) => commit::remove_snapshot(images.context, &SnapshotId(trial)).await,
        // An outdated base may be the cause.
        Err(EngineError::BuildFailed { .. }) => {}
        Err(error) => return Err(error),
    }
    unknown_bases::refresh(images, names).await
}

/// Like [`run`], but uses whichever copies of unknown bases the Engine has.
async fn run_once<E: Engine>(
    images: &RunImages<'_, E>,
    tenant: &str,
    reference: &str,
    build: &Build,
    progress: mpsc::Sender<String>,
) -> Result<Image, EngineError> {
    let Some((blob, bytes)) = build.blob.clone() else {
        return Err(EngineError::BuildFailed { reason: format!("the directory `{}` was not uploaded", build.path) });
    };
    let source = &Source::whole(blob, bytes, "");
    let context = images.context;
    let Renamed { names: mut parents, missing } = rename_bases(images, build).await?;
    for parent in &build.from {
        let Present { reference, image, bases } = find(images, tenant, parent).await?;
        if let Some(name) = bases.keys().find(|name| images.rules.unresolved.contains(*name)) {
            return Err(base_changed(has_appeared(name)));
        }
        context.host_caches.note_use(&HostCache::Image(reference.clone()));
        if image.is_none() {
            run_boxed(images, tenant, &reference, parent, progress.clone()).await?;
        }
        let name = parent.name.clone().unwrap_or_default();
        // A build named `python` may start from the registry's `python`. Its children mean the build, on any platform.
        let is_shadowed = |base: PlatformBase<'_>| base.image == name || Dockerfile::as_built(base.image) == name;
        parents.retain(|key, _| !PlatformBase::parse(key).is_some_and(is_shadowed));
        parents.insert(name, reference);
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
    context.retrying("build_image", call).await.map_err(|error| {
        // Only the error message from `BuildKit` says which image a build could not find.
        let text = error.to_string();
        missing.into_iter().find(|(digest, _)| text.contains(digest)).map_or(error, |(_, of_registry)| of_registry)
    })
}

/// The references that replace the base images in a Dockerfile.
#[derive(Default)]
struct Renamed {
    names: BTreeMap<String, String>,
    /// Why each missing base image cannot be pulled, keyed by the fake digest that [`rename_bases`] gave it.
    missing: BTreeMap<String, EngineError>,
}

/// P24: replaces each pinned base image with a reference to the pinned content. A base that the run has not found gets
/// a digest that no image has, so that `BuildKit` cannot pull it by itself. Such a base is not an error yet, because it
/// may appear only in a stage that is not built.
async fn rename_bases<E: Engine>(images: &RunImages<'_, E>, build: &Build) -> Result<Renamed, EngineError> {
    let mut renamed = Renamed::default();
    for name in &build.bases {
        let for_platform = PlatformBase::parse(name);
        let tag = on_this_platform(for_platform.map_or(name, |base| base.image));
        if images.rules.pinned.contains_key(name) {
            match images.get_base(name).await {
                Ok(found) => renamed.names.extend(found.replacement.map(|reference| (name.clone(), reference))),
                Err(error @ EngineError::NoImage { .. }) => return Err(base_changed(error.to_string())),
                Err(error) => return Err(error),
            }
        } else if images.rules.unresolved.contains(name) && !tag.contains('@') {
            let Err(error) = images.get_base(name).await else { return Err(base_changed(has_appeared(name))) };
            if !is_of_other_platform(&error) {
                let digest = format!("sha256:{:064}", renamed.missing.len());
                renamed.names.insert(name.clone(), format!("{tag}@{digest}"));
                renamed.missing.insert(digest, error);
            }
        } else if for_platform.is_some() {
            // The built image is named after this digest, so `BuildKit` must not resolve the tag a second time.
            let replacement = images.get_base(name).await.ok().and_then(|found| found.replacement);
            renamed.names.extend(replacement.map(|reference| (name.clone(), reference)));
        }
    }
    Ok(renamed)
}

/// Whether an image exists only for other platforms. Its name must stay as it is, because clients up to 0.3.0 do not
/// list a [`PlatformBase`] that could replace it in a `FROM --platform`.
fn is_of_other_platform(error: &EngineError) -> bool {
    matches!(error, EngineError::NoImage { reason, .. } if reason.contains("no matching manifest"))
}

/// The error for a base image that has appeared or disappeared since the attempt looked for it. This is not the fault
/// of the step's author.
fn base_changed(reason: String) -> EngineError {
    EngineError::Refused { operation: "build", status: 409, reason }
}

/// A boxed form of [`run`], which lets that async function call itself.
fn run_boxed<'a, E: Engine>(
    images: &'a RunImages<'a, E>,
    tenant: &'a str,
    reference: &'a str,
    build: &'a Build,
    progress: mpsc::Sender<String>,
) -> BoxFuture<'a, Result<Image, EngineError>> {
    Box::pin(run(images, tenant, reference, build, progress))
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
