//! Pulls an image from its registry, and asks registries about images.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::stream::StreamExt;
use longshore_engine::call_limits::CallLimit;
use longshore_engine::layers::RegistryAccess;
use longshore_engine::{EngineError, HostCache, Image};
use longshore_protocol::SnapshotId;
use longshore_protocol::process::blocking;
use parking_lot::Mutex;

use super::reference::Reference;
use super::verify::{Verification, verify};
use super::{authorities, credentials, hash};
use crate::api::{Api, QUESTION};
use crate::notes::{Note, Topic};

/// A pull counts as stuck after this long without progress. The Engine normally reports progress several times a
/// second. There is no limit on the total time, which depends on the image and the network.
const PULL_SILENCE: Duration = Duration::from_mins(5);

/// What a pull does if the Engine already has an image with the requested name.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum IfPresent {
    Keep,
    Refresh,
    /// Like `Keep`, for an image that a repair has removed. It does not become this worker's to evict.
    Repair,
}

pub(super) struct Puller {
    api: Api,
    /// The directory of Docker's own `config.json`.
    config_dir: Arc<Path>,
    verification: Arc<Verification>,
    /// The images that were pulled since the worker last called `take_pulled`, which it does at least once an hour.
    pulled: Mutex<Vec<HostCache>>,
    /// Limits the pulls that run at once. The wait for it does not count towards a pull's time limit.
    limit: CallLimit,
}

impl Puller {
    pub(super) fn new(api: Api, config_dir: PathBuf, verification: Arc<Verification>) -> Self {
        Self { api, config_dir: config_dir.into(), verification, pulled: Mutex::default(), limit: CallLimit::pulls() }
    }

    /// Makes an image this worker's to evict.
    pub(super) fn record(&self, reference: &Reference, image: &Image) {
        self.pulled.lock().push(HostCache::pulled(&reference.to_string(), image.hash));
    }

    pub(super) fn take_pulled(&self) -> Vec<HostCache> {
        std::mem::take(&mut self.pulled.lock())
    }

    pub(super) async fn registry_access(&self, host: &str) -> RegistryAccess {
        let login = credentials::find(&self.config_dir, host).await.map(credentials::Credentials::into_login);
        let dir = Arc::clone(&self.config_dir);
        let host = host.to_owned();
        RegistryAccess { login, authorities: blocking(move || authorities::read(&dir, &host)).await }
    }

    pub(super) async fn look_up(&self, reference: &Reference) -> Result<Option<Image>, EngineError> {
        Ok(self.api.inspect_image(&reference.to_string()).await?.and_then(hash::describe))
    }

    pub(super) async fn pull_if_needed(
        &self,
        reference: &Reference,
        if_present: IfPresent,
    ) -> Result<Image, EngineError> {
        let _permit = self.limit.acquire().await;
        // Look for the image again, because an earlier pull may have ended since the caller looked.
        let before = match self.look_up(reference).await? {
            Some(image) if if_present != IfPresent::Refresh => return Ok(image),
            before => before,
        };
        let scratch = self.verification.needed(&self.api).await?;
        let id_before = before.as_ref().map(|image| image.id.0.clone());
        let note = Note::open(&self.api, Topic::Pull { reference: reference.to_string(), id_before }).await?;
        let pulled = match &before {
            Some(before) => self.pull_over(reference, before).await,
            None => self.pull(reference).await,
        };
        if let Err(error) = pulled {
            note.close_after(&self.api, &error).await;
            return Err(error);
        }
        let image = self.look_up(reference).await?.ok_or_else(|| EngineError::Refused {
            operation: "pull",
            status: 500,
            reason: format!("{reference} was pulled and is not here: was it removed in the same moment?"),
        })?;
        // Record the image as pulled by this worker only if its content is new. The worker must not evict an image that
        // somebody else has pulled.
        if before.is_none_or(|before| before.hash != image.hash) {
            if let Some(scratch) = scratch
                && let Err(error) = Box::pin(verify(&self.api, &image.id.0, &scratch)).await
            {
                discard(&self.api, &reference.to_string()).await?;
                note.close(&self.api).await;
                return Err(error);
            }
            super::sync::sync_image(&self.api, &image.id.0).await?;
            if if_present != IfPresent::Repair {
                self.record(reference, &image);
            }
        }
        note.close(&self.api).await;
        Ok(image)
    }

    /// Pulls a tag that the Engine already has. If the tag now points to another image, the old image is kept as a
    /// snapshot. Runs that use the old image can then still find it (P24), and it can be evicted when the disk is full
    /// (P27).
    async fn pull_over(&self, reference: &Reference, before: &Image) -> Result<(), EngineError> {
        let SnapshotId(snapshot) = SnapshotId::of_image(before.hash);
        if self.api.inspect_image(&snapshot).await?.is_some() {
            return self.pull(reference).await;
        }
        // Tag the old image first, because the containerd store deletes an image that loses its last name in a pull.
        self.api.tag_image(&before.id.0, &snapshot).await?;
        let pulled = self.pull(reference).await;
        if self.look_up(reference).await?.is_some_and(|now| now.id == before.id)
            && let Err(error) = self.api.remove_image(&snapshot, false).await
        {
            tracing::debug!(snapshot, %error, "cannot remove the extra tag of an unchanged image");
        }
        pulled
    }

    pub(super) async fn registry_digest(&self, text: &str) -> Result<String, EngineError> {
        let no_image = |reason: String| EngineError::NoImage { reference: text.to_owned(), reason };
        let reference = Reference::parse(text).map_err(no_image)?;
        let (client, _) = self.client_for(&reference).await;
        let found =
            self.api.limited("pull", QUESTION, client.inspect_registry_image(&reference.to_string(), None)).await;
        let digest = found.map_err(|error| classify(error, &reference))?.descriptor.digest;
        digest.ok_or_else(|| no_image("the registry did not report a digest".to_owned()))
    }

    /// Returns a client that sends the credentials for an image's registry, and whether any credentials were found.
    async fn client_for(&self, reference: &Reference) -> (bollard::Docker, bool) {
        let client = self.api.client().clone();
        let Some(credentials) = credentials::find(&self.config_dir, &reference.registry).await else {
            return (client, false);
        };
        // bollard's own type for credentials shows the password in its `Debug`.
        let client = client.with_request_modifier(move |mut request| {
            if let Ok(value) = credentials.header().parse() {
                request.headers_mut().insert("X-Registry-Auth", value);
            }
            request
        });
        (client, true)
    }

    /// Pulls one tag or digest. Errors also come inside a response that began with status 200.
    async fn pull(&self, reference: &Reference) -> Result<(), EngineError> {
        let (client, authenticated) = self.client_for(reference).await;
        tracing::info!(image = %reference, authenticated, "pulling");
        let options = CreateImageOptionsBuilder::new().from_image(&reference.name()).tag(reference.version()).build();
        let mut progress = client.create_image(Some(options), None, None);
        loop {
            match tokio::time::timeout(PULL_SILENCE, progress.next()).await {
                Ok(None) => return Ok(()),
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(error))) => return Err(classify(self.api.error("pull", error), reference)),
                Err(_) => return Err(EngineError::Slow { operation: "pull", limit: PULL_SILENCE }),
            }
        }
    }
}

/// Removes a pulled image that may be damaged. If a container uses the image, the image only loses its name.
pub(crate) async fn discard(api: &Api, reference: &str) -> Result<(), EngineError> {
    api.remove_image(reference, true).await.map(drop)
}

/// Distinguishes a missing or forbidden image from a failing registry. The Engine forwards the registry's message, but
/// with its own status codes.
fn classify(error: EngineError, reference: &Reference) -> EngineError {
    let EngineError::Refused { operation, status, reason } = error else { return error };
    let said = reason.to_ascii_lowercase();
    let says = |words: &[&str]| words.iter().any(|word| said.contains(word));
    if status == 429 || says(&["toomanyrequests", "too many requests", "http 429"]) {
        return EngineError::RateLimited { reference: reference.to_string(), reason };
    }
    let missing = status == 404
        || says(&["manifest unknown", "not found", "does not exist", "no matching manifest", "name unknown"])
        || says(&["unauthorized", "access denied", "denied:", "no basic auth credentials", "authentication required"]);
    if missing {
        EngineError::NoImage { reference: reference.to_string(), reason }
    } else {
        EngineError::Refused { operation, status, reason }
    }
}

#[cfg(test)]
mod tests {
    use longshore_engine::ErrorClass;

    use super::*;

    #[test]
    fn a_missing_image_differs_from_a_registry_in_trouble() {
        let reference = Reference::parse("r.example/a").unwrap();
        let class = |status, reason: &str| {
            let error = EngineError::Refused { operation: "pull", status, reason: reason.to_owned() };
            classify(error, &reference).class()
        };
        assert_eq!(class(404, "manifest for r.example/a:latest not found: manifest unknown"), ErrorClass::Request);
        assert_eq!(class(500, "pull access denied for a, repository does not exist"), ErrorClass::Request);
        assert_eq!(class(500, "Get \"https://r/v2/\": unauthorized: authentication required"), ErrorClass::Request);
        assert_eq!(class(500, "dial tcp 127.0.0.1:1: connect: connection refused"), ErrorClass::Retry);
        assert_eq!(class(500, "toomanyrequests: You have reached your pull rate limit"), ErrorClass::Host);
        assert_eq!(class(500, "error parsing HTTP 429 response body: invalid character"), ErrorClass::Host);
    }
}
