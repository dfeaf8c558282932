//! Gets the image that a run means by a name: the content that the run has pinned, or else a copy that is as fresh as
//! the pull policy demands (P24).

mod platforms;

use std::fs;
use std::path::PathBuf;

use longshore_engine::{Engine, EngineError, Image, ImageId};
use longshore_protocol::dockerfile::{PlatformBase, on_this_platform};
use longshore_protocol::job::Job;
use longshore_protocol::process::{blocking, wall_ms};
use longshore_protocol::pull::{DEFAULT_REGISTRY, ImageRules, PinnedImage, PullPolicy, split_registry};
use longshore_protocol::{BlobHash, ImageHash, RunId, SnapshotId};
use tokio::time::Instant;

use super::context::Context;
use crate::metrics::IMAGE_SECONDS;

/// The images of one run on this worker's Engine.
pub(crate) struct RunImages<'a, E> {
    pub(crate) context: &'a Context<E>,
    pub(crate) run: RunId,
    pub(crate) rules: ImageRules,
}

/// An image that the Engine has.
pub(crate) struct LocalImage {
    /// The Engine's name for the image. For a pinned image whose tag has moved, this is not the name that the run uses.
    pub(crate) reference: String,
    pub(crate) image: Image,
}

/// The content that a build uses for one of its base images.
pub(crate) struct BaseImage {
    pub(crate) hash: ImageHash,
    /// The reference to write into the Dockerfile. `None` if the name in the Dockerfile already gives this content.
    pub(crate) replacement: Option<String>,
}

impl<'a, E: Engine> RunImages<'a, E> {
    pub(crate) fn of_job(context: &'a Context<E>, job: &Job) -> Self {
        let mut rules = job.images.clone();
        // A worker of 0.4.0 reports unknown images as missing.
        rules.unresolved.retain(|name| !PlatformBase::is_unknown_name(name));
        Self { context, run: job.run, rules }
    }

    /// Finds or pulls an image. If the run has pinned the image, this returns only the pinned content.
    pub(crate) async fn get(&self, name: &str) -> Result<LocalImage, EngineError> {
        if let Some(PinnedImage { image: hash, id: Some(id), .. }) = self.rules.pinned.get(name) {
            let image = Image { id: ImageId(id.clone()), hash: *hash };
            // A lookup takes the containerd store 5 ms, which is as much as the rest of a short step's preparation.
            let is_in_use = self.context.pool.has_spare_on(&image);
            let found = if is_in_use { Some(image) } else { self.context.find_image(id).await? };
            if let Some(image) = found.filter(|image| image.hash == *hash) {
                self.context.host_caches.note_image(image.hash);
                return Ok(LocalImage { reference: id.clone(), image });
            }
        }
        self.get_named(name).await
    }

    /// Like [`get`](Self::get), but the reference is never a bare id, which a Dockerfile cannot name.
    pub(crate) async fn get_named(&self, name: &str) -> Result<LocalImage, EngineError> {
        let reference = on_this_platform(name);
        let began = Instant::now();
        let found = match self.rules.pinned.get(name) {
            Some(pinned) => Box::pin(self.get_pinned(reference, pinned)).await,
            None => Box::pin(self.get_by_policy(&reference)).await.map(|image| LocalImage { reference, image }),
        };
        metrics::histogram!(IMAGE_SECONDS).record(began.elapsed());
        self.context.note_pulls();
        self.context.host_caches.note_lookup(name, found.is_ok());
        found
            .inspect(|found| self.context.host_caches.note_image(found.image.hash))
            .map_err(|error| naming(error, name))
    }

    /// Finds or pulls one of a build's base images.
    pub(crate) async fn get_base(&self, name: &str) -> Result<BaseImage, EngineError> {
        if let Some(base) = PlatformBase::parse(name) {
            return Box::pin(self.get_platform_base(base)).await;
        }
        let LocalImage { reference, image } = self.get_named(name).await?;
        Ok(BaseImage { hash: image.hash, replacement: (reference != on_this_platform(name)).then_some(reference) })
    }

    /// Whether the pull policy accepts any local copy of an unpinned image, however old.
    pub(crate) fn accepts_any(&self) -> bool {
        self.policy() == PullPolicy::Missing
    }

    /// Whether the policy demands a pull of this image, even if the Engine has it.
    pub(crate) async fn is_pull_due(&self, reference: &str) -> Result<bool, EngineError> {
        let is_due = self.is_too_old(reference).await;
        if !is_due || self.replaces_local(reference) {
            return Ok(is_due);
        }
        let here = self.context.retrying("find_image", || self.context.engine.find_image(reference)).await?;
        Ok(here.is_none_or(|here| here.digest.is_some()))
    }

    /// Whether the last pull of an image is too long ago for the pull policy.
    async fn is_too_old(&self, reference: &str) -> bool {
        match self.policy() {
            PullPolicy::Missing => false,
            PullPolicy::Always => true,
            PullPolicy::OlderThanMs(age_max) => self.age_ms(reference).await.is_none_or(|age| age >= age_max),
        }
    }

    /// Whether a pull is allowed to replace an image that was built or loaded on this host. That requires the
    /// pipeline's own `pull` setting. It is never allowed from Docker Hub, where a stranger could own the name.
    fn replaces_local(&self, reference: &str) -> bool {
        self.rules.required && split_registry(reference).0 != DEFAULT_REGISTRY
    }

    fn policy(&self) -> PullPolicy {
        self.rules.policy.or(self.context.config.pull).unwrap_or(PullPolicy::Missing)
    }

    /// Looks for the pinned content under every local name before pulling, because an image that came from another host
    /// may be in no registry.
    async fn get_pinned(&self, tag: String, pinned: &PinnedImage) -> Result<LocalImage, EngineError> {
        let hash = pinned.image;
        if let Some(image) = self.context.find_image(&tag).await?.filter(|image| image.hash == hash) {
            return Ok(LocalImage { reference: tag, image });
        }
        // Accept the pinned digest without comparing hashes, because the same digest has a different hash on another
        // platform. The step then runs, but its result is not shared.
        let name = tag.split('@').next().unwrap_or(&tag);
        let by_digest = pinned.digest.as_ref().map(|digest| format!("{name}@{digest}"));
        if let Some(reference) = by_digest.clone()
            && let Some(image) = self.context.find_image(&reference).await?
        {
            return Ok(LocalImage { reference, image });
        }
        let SnapshotId(reference) = SnapshotId::of_image(hash);
        if let Some(copy) = self.context.find_image(&reference).await? {
            return Ok(LocalImage { reference, image: Image { hash, ..copy } });
        }
        // Pull by tag before pulling by digest, so that later runs find the image under its tag.
        let mut why = match self.get_by_policy(&tag).await {
            Ok(image) if image.hash == hash => return Ok(LocalImage { reference: tag, image }),
            Ok(image) => format!("this Engine has {} under that name", image.hash),
            Err(error) => why_lacking(error)?,
        };
        if let Some(reference) = by_digest.filter(|reference| *reference != tag) {
            match self.ensure(&reference).await {
                Ok(image) => return Ok(LocalImage { reference, image }),
                Err(error) => why = format!("{why}; by its digest: {}", why_lacking(error)?),
            }
        }
        let reason = format!(
            "the run uses the content {hash}, which this host cannot get ({why}). If no host has it any more, restore \
             it and use `longshore retry`, or start a new run on the current image with `longshore repeat`"
        );
        Err(EngineError::NoImage { reference: tag, reason })
    }

    /// Finds or pulls an image according to the pull policy. The policy is applied once per run, not once per step.
    async fn get_by_policy(&self, reference: &str) -> Result<Image, EngineError> {
        if self.policy() != PullPolicy::Missing {
            let turn = self.context.refreshed.turn(self.run, reference);
            let mut is_fresh = turn.lock().await;
            if !*is_fresh && self.is_pull_due(reference).await? {
                self.refresh(reference).await?;
            }
            *is_fresh = true;
        }
        self.ensure(reference).await
    }

    async fn refresh(&self, reference: &str) -> Result<(), EngineError> {
        match self.pull_unless_local(reference).await {
            Ok(()) => self.save_pull_time(reference).await,
            Err(error) if self.rules.required => return Err(error),
            Err(error) if self.context.find_image(reference).await?.is_none() => return Err(error),
            Err(error) => tracing::warn!(reference, %error, "cannot pull an image again, so this host's copy is used"),
        }
        Ok(())
    }

    async fn pull_unless_local(&self, reference: &str) -> Result<(), EngineError> {
        let context = self.context;
        let may_be_local = !self.replaces_local(reference)
            && context.find_image(reference).await?.is_some_and(|here| !context.host_caches.has_pulled(here.hash));
        if may_be_local && !context.engine.is_from_registry(reference).await? {
            tracing::info!(reference, "the registry does not know this host's copy, so it is not replaced");
            return Ok(());
        }
        context.retrying("ensure_image", || context.engine.refresh_image(reference)).await.map(drop)
    }

    async fn ensure(&self, reference: &str) -> Result<Image, EngineError> {
        self.context.retrying("ensure_image", || self.context.engine.ensure_image(reference)).await
    }

    /// The time since the last pull. `None` if that is unknown, or the clock was set back.
    async fn age_ms(&self, reference: &str) -> Option<u64> {
        let file = self.pull_time_file(reference);
        wall_ms().checked_sub(blocking(move || fs::read_to_string(file)).await.ok()?.parse().ok()?)
    }

    /// Saves the time of a pull, because Docker Engine does not record when it last checked a tag. Losing this time
    /// costs only one more pull.
    async fn save_pull_time(&self, reference: &str) {
        if matches!(self.policy(), PullPolicy::OlderThanMs(_)) {
            self.save(self.pull_time_file(reference), wall_ms().to_string()).await;
        }
    }

    async fn save(&self, file: PathBuf, text: String) {
        let dir = self.context.config.pull_times_dir.clone();
        if let Err(error) = blocking(move || fs::create_dir_all(dir).and_then(|()| fs::write(file, text))).await {
            tracing::warn!(%error, "cannot record an image pull, so the next run repeats it");
        }
    }

    fn pull_time_file(&self, reference: &str) -> PathBuf {
        self.context.config.pull_times_dir.join(BlobHash::of(reference.as_bytes()).to_string())
    }
}

/// Puts the run's own name for an image into a rate-limit error, because the coordinator knows the image by that name.
fn naming(mut error: EngineError, name: &str) -> EngineError {
    if let EngineError::RateLimited { reference, .. } = &mut error {
        name.clone_into(reference);
    }
    error
}

/// Why a pull brought no image. An unreachable Engine or a rate limit says nothing about the image, and is returned as
/// an error.
fn why_lacking(error: EngineError) -> Result<String, EngineError> {
    match error {
        EngineError::Unreachable { .. } | EngineError::RateLimited { .. } => Err(error),
        EngineError::NoImage { reason, .. } => Ok(reason),
        error => Ok(error.to_string()),
    }
}
