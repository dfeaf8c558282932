//! Pulls images: each once, however many steps ask for it.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::future::{BoxFuture, FutureExt, Shared};
use futures_util::stream::StreamExt;
use longshore_engine::call_limits::CallLimit;
use longshore_engine::layers::{Layered, RegistryAccess};
use longshore_engine::{EngineError, HostCache, Image};
use longshore_protocol::features::Build;
use longshore_protocol::process::blocking;
use parking_lot::{Mutex, MutexGuard};

use super::reference::{Reference, is_image_id};
use super::{authorities, credentials, hash, layered};
use crate::api::Api;

/// A pull without any progress for so long is stuck. How long all of it takes depends on the image and the network, but
/// the Engine reports progress several times a second.
const PULL_SILENCE: Duration = Duration::from_mins(5);

/// All who ask for an image while it is pulled get the same answer, also if it is an error.
type Pull = Shared<BoxFuture<'static, Result<Image, EngineError>>>;

/// The images of an Engine. Clones share the pulls.
#[derive(Clone)]
pub(crate) struct Images {
    api: Api,
    /// The directory of Docker's own `config.json`.
    config_dir: Arc<Path>,
    /// The pulls that have not ended, by full reference.
    pulls: Arc<Mutex<HashMap<String, Pull>>>,
    /// What was pulled, until the worker takes note of it. It does so at least once an hour.
    pulled: Arc<Mutex<Vec<HostCache>>>,
    /// Limits the pulls that run at once. The wait for it does not count towards a pull's time limit.
    limit: Arc<CallLimit>,
}

impl Images {
    pub(crate) fn new(api: Api, config_dir: PathBuf) -> Self {
        let limit = Arc::new(CallLimit::pulls());
        Self { api, config_dir: config_dir.into(), pulls: Arc::default(), pulled: Arc::default(), limit }
    }

    /// What was pulled since the last call.
    pub(crate) fn take_pulled(&self) -> Vec<HostCache> {
        std::mem::take(&mut self.pulled.lock())
    }

    /// Pulls an image unless it is here.
    pub(crate) async fn ensure(&self, text: &str) -> Result<Image, EngineError> {
        let no_image = |reason: String| EngineError::NoImage { reference: text.to_owned(), reason };
        if is_image_id(text) {
            let here = self.api.inspect_image(text).await?.and_then(hash::describe);
            return here.ok_or_else(|| no_image("no image of this id is here, and ids cannot be pulled".into()));
        }
        let reference = Reference::parse(text).map_err(no_image)?;
        if let Some(image) = self.look_up(&reference).await? {
            return Ok(image);
        }
        if reference.name().strip_prefix("docker.io/") == Some(Build::REPOSITORY) {
            return Err(no_image("it has not been built here".into()));
        }
        // Each caller may have written the reference differently, and gets its own words back.
        self.join_pull(reference).await.map_err(|error| match error {
            EngineError::NoImage { reason, .. } => no_image(reason),
            error => error,
        })
    }

    /// Describes an image if it is here.
    pub(crate) async fn find(&self, text: &str) -> Result<Option<Layered>, EngineError> {
        let name = match Reference::parse(text) {
            _ if is_image_id(text) => text.to_owned(),
            Ok(reference) => reference.to_string(),
            Err(_) => return Ok(None),
        };
        Ok(self.api.inspect_image(&name).await?.and_then(layered::describe))
    }

    /// What a pull from this host would use.
    pub(crate) async fn registry_access(&self, host: &str) -> RegistryAccess {
        let login = credentials::find(&self.config_dir, host).await.map(credentials::Credentials::into_login);
        let (dir, host) = (Arc::clone(&self.config_dir), host.to_owned());
        RegistryAccess { login, authorities: blocking(move || authorities::read(&dir, &host)).await }
    }

    async fn look_up(&self, reference: &Reference) -> Result<Option<Image>, EngineError> {
        Ok(self.api.inspect_image(&reference.to_string()).await?.and_then(hash::describe))
    }

    /// Joins the pull of this reference, or begins it.
    async fn join_pull(&self, reference: Reference) -> Result<Image, EngineError> {
        let key = reference.to_string();
        let begin = || {
            // A task of its own: it goes on when the step that asked first is cancelled.
            let task = tokio::spawn(self.clone().pull_and_forget(reference));
            async move { task.await.unwrap_or_else(|error| Err(panicked(&error))) }.boxed().shared()
        };
        let pull = self.pulls().entry(key).or_insert_with(begin).clone();
        pull.await
    }

    async fn pull_and_forget(self, reference: Reference) -> Result<Image, EngineError> {
        let answer = self.pull_unless_here(&reference).await;
        self.pulls().remove(&reference.to_string());
        answer
    }

    async fn pull_unless_here(&self, reference: &Reference) -> Result<Image, EngineError> {
        let _permit = self.limit.acquire().await;
        // An earlier pull may have ended since the caller looked.
        if let Some(image) = self.look_up(reference).await? {
            return Ok(image);
        }
        self.pull(reference).await?;
        let image = self.look_up(reference).await?.ok_or_else(|| EngineError::Refused {
            operation: "pull",
            status: 500,
            reason: format!("{reference} was pulled and is not here: was it removed in the same moment?"),
        })?;
        self.pulled.lock().push(HostCache::pulled(&reference.to_string(), image.hash));
        Ok(image)
    }

    /// Pulls one tag or digest. Errors also come inside an answer that began with 200.
    async fn pull(&self, reference: &Reference) -> Result<(), EngineError> {
        let found = credentials::find(&self.config_dir, &reference.registry).await;
        let authenticated = found.is_some();
        let client = match found {
            // For some passwords the client's own header has the wrong base64 alphabet.
            Some(credentials) => self.api.client().clone().with_request_modifier(move |mut request| {
                if let Ok(value) = credentials.header().parse() {
                    request.headers_mut().insert("X-Registry-Auth", value);
                }
                request
            }),
            None => self.api.client().clone(),
        };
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

    fn pulls(&self) -> MutexGuard<'_, HashMap<String, Pull>> {
        self.pulls.lock()
    }
}

fn panicked(error: &tokio::task::JoinError) -> EngineError {
    EngineError::Refused { operation: "pull", status: 500, reason: format!("the pull ended early: {error}") }
}

/// Tells a missing or forbidden image from a registry in trouble. The Engine passes on the registry's words, with
/// statuses of its own.
fn classify(error: EngineError, reference: &Reference) -> EngineError {
    let EngineError::Refused { operation, status, reason } = error else { return error };
    let said = reason.to_ascii_lowercase();
    let says = |words: &[&str]| words.iter().any(|word| said.contains(word));
    if says(&["toomanyrequests", "too many requests"]) {
        return EngineError::Refused { operation, status: 429, reason };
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
        assert_eq!(class(500, "toomanyrequests: You have reached your pull rate limit"), ErrorClass::Retry);
    }
}
