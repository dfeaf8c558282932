//! Finds and provides images by name. Steps that ask for the same image at the same time share one pull.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use bollard::models::ImageInspect;
use futures_util::future::{BoxFuture, FutureExt, Shared};
use longshore_engine::layers::{Layered, RegistryAccess};
use longshore_engine::{EngineError, HostCache, Image};
use longshore_protocol::features::Build;
use parking_lot::Mutex;

use super::pull::{IfPresent, Puller};
use super::reference::{Reference, is_image_id};
use super::repair::Repairs;
use super::verify::Verification;
use super::{hash, layered};
use crate::api::{Api, uses_containerd_store};

/// A pull in progress. All callers that ask for the image meanwhile share its result, even an error.
type Pull = Shared<BoxFuture<'static, Result<Image, EngineError>>>;

/// Pulls and inspects the images of an Engine. Clones of this value share the pulls that are in progress.
#[derive(Clone)]
pub(crate) struct Images {
    api: Api,
    /// The pulls that have not ended, by full reference.
    pulls: Arc<Mutex<HashMap<(Reference, IfPresent), Pull>>>,
    pub(crate) verification: Arc<Verification>,
    puller: Arc<Puller>,
    repairs: Arc<Repairs>,
}

impl Images {
    pub(crate) fn new(api: Api, config_dir: PathBuf) -> Self {
        let verification = Arc::<Verification>::default();
        let puller = Arc::new(Puller::new(api.clone(), config_dir, Arc::clone(&verification)));
        let repairs = Arc::new(Repairs::new(api.clone(), Arc::clone(&puller)));
        Self { api, pulls: Arc::default(), verification, puller, repairs }
    }

    /// Pulls an image unless the Engine already has it.
    pub(crate) async fn ensure(&self, text: &str) -> Result<Image, EngineError> {
        let no_image = |reason: String| EngineError::NoImage { reference: text.to_owned(), reason };
        if is_image_id(text) {
            let here = self.api.inspect_image(text).await?.and_then(hash::describe);
            return here.ok_or_else(|| no_image("no image of this id is here, and ids cannot be pulled".into()));
        }
        let reference = Reference::parse(text).map_err(no_image)?;
        if let Some(image) = self.inspect_verified(&reference).await?.and_then(hash::describe) {
            return Ok(image);
        }
        if is_built(&reference) {
            return Err(no_image("it has not been built here".into()));
        }
        self.join_pull(text, reference, IfPresent::Keep).await
    }

    /// Pulls a tag even if the Engine already has it. Ids, digests and built images are not refreshed, because they
    /// cannot change.
    pub(crate) async fn refresh(&self, text: &str) -> Result<Image, EngineError> {
        match Reference::parse(text) {
            Ok(reference) if reference.is_tag() && !is_image_id(text) && !is_built(&reference) => {
                self.join_pull(text, reference, IfPresent::Refresh).await
            }
            _ => self.ensure(text).await,
        }
    }

    /// Describes an image if the Engine has it.
    pub(crate) async fn find(&self, text: &str) -> Result<Option<Layered>, EngineError> {
        let reference = Reference::parse(text);
        let found = match &reference {
            _ if is_image_id(text) => self.api.inspect_image(text).await?,
            Ok(reference) => self.inspect_verified(reference).await?,
            Err(_) => return Ok(None),
        };
        Ok(found.and_then(|found| layered::describe_as(found, reference.as_ref().ok())))
    }

    /// Whether a local image was pulled from its registry, which its digest normally shows. The containerd store also
    /// gives digests to built and loaded images, so with that store the registry must confirm the digest.
    pub(crate) async fn is_from_registry(&self, text: &str) -> Result<bool, EngineError> {
        let digest = self.find(text).await?.and_then(|found| found.digest);
        let (Some(digest), Ok(reference)) = (digest, Reference::parse(text)) else { return Ok(false) };
        if !uses_containerd_store(&self.api.info().await?) {
            return Ok(true);
        }
        match self.registry_digest(&format!("{}@{digest}", reference.name())).await {
            Err(EngineError::NoImage { .. }) => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// Asks the registry for an image's digest. For a multi-platform image, the digest covers all platforms.
    pub(crate) async fn registry_digest(&self, text: &str) -> Result<String, EngineError> {
        self.puller.registry_digest(text).await
    }

    /// The login and the certificate authorities that a pull from this registry host would use.
    pub(crate) async fn registry_access(&self, host: &str) -> RegistryAccess {
        self.puller.registry_access(host).await
    }

    /// What was pulled since the last call.
    pub(crate) fn take_pulled(&self) -> Vec<HostCache> {
        self.puller.take_pulled()
    }

    /// Brings back the images and tags that interrupted repairs have removed, as far as their registries allow.
    pub(crate) async fn finish_repairs(&self) -> Result<(), EngineError> {
        Box::pin(self.repairs.finish(None)).await
    }

    /// Inspects an image, and waits if it is still being verified. A pull tags its image before the verification.
    /// A damaged image counts as missing, so that its pull repairs it.
    async fn inspect_verified(&self, reference: &Reference) -> Result<Option<ImageInspect>, EngineError> {
        loop {
            let found = self.api.inspect_image(&reference.to_string()).await?;
            if let Some(found) = &found
                && Box::pin(self.repairs.is_needed(found)).await?
            {
                return Ok(None);
            }
            if found.is_none() || !self.verification.is_on() {
                return Ok(found);
            }
            let pull =
                self.pulls.lock().iter().find(|((pulled, _), _)| pulled == reference).map(|(_, pull)| pull.clone());
            let Some(pull) = pull else { return Ok(found) };
            drop(pull.await);
        }
    }

    /// Starts pulling an image unless a pull of it is already in progress, and waits for the result.
    async fn join_pull(&self, text: &str, reference: Reference, if_present: IfPresent) -> Result<Image, EngineError> {
        let key = (reference.clone(), if_present);
        let begin = || {
            // The pull runs in its own task, so that it continues if the step that asked first is cancelled.
            let task = tokio::spawn(self.clone().pull_and_forget(reference, if_present));
            async move { task.await.unwrap_or_else(|error| Err(panicked(&error))) }.boxed().shared()
        };
        let pull = self.pulls.lock().entry(key).or_insert_with(begin).clone();
        // Each caller may have written the reference differently, so the error quotes the caller's own spelling.
        pull.await.map_err(|mut error| {
            if let EngineError::NoImage { reference, .. } | EngineError::RateLimited { reference, .. } = &mut error {
                text.clone_into(reference);
            }
            error
        })
    }

    async fn pull_and_forget(self, reference: Reference, if_present: IfPresent) -> Result<Image, EngineError> {
        let answer = self.pull_and_repair(&reference, if_present).await;
        self.pulls.lock().remove(&(reference, if_present));
        answer
    }

    async fn pull_and_repair(&self, reference: &Reference, if_present: IfPresent) -> Result<Image, EngineError> {
        // A tag that a repair has removed must get its own image back, whatever the registry has under that tag now.
        Box::pin(self.repairs.finish(Some(reference))).await?;
        let pulled = self.puller.pull_if_needed(reference, if_present).await;
        let may_be_here = matches!(pulled, Ok(_) | Err(EngineError::Refused { .. }));
        if may_be_here && let Some(image) = Box::pin(self.repairs.repair(reference)).await? {
            if pulled.is_err() {
                self.puller.record(reference, &image);
            }
            return Ok(image);
        }
        pulled
    }
}

fn is_built(reference: &Reference) -> bool {
    reference.name().strip_prefix("docker.io/") == Some(Build::REPOSITORY)
}

fn panicked(error: &tokio::task::JoinError) -> EngineError {
    EngineError::Refused { operation: "pull", status: 500, reason: format!("the pull ended early: {error}") }
}
