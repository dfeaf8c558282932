//! What differs if Podman serves Docker's API (`docs/internals/decisions/engine.md`).

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use bollard::models::{HealthConfig, ImageInspect, SecretSpec, SystemVersion};
use futures_util::TryStreamExt as _;
use longshore_engine::EngineError;
use longshore_protocol::http;
use serde::Deserialize;

use super::{Api, QUESTION, errors};
use crate::images::reference::{Reference, is_image_id};

/// The component name that identifies Podman in the response to a version request.
const COMPONENT: &str = "Podman Engine";

/// The oldest major version that the tests run against.
const OLDEST: u32 = 5;

/// The secret whose id stands in for the Engine's. Unlike a volume or a network, a secret survives `podman system prune`.
const ID_SECRET: &str = "longshore-engine-id";

/// Whether Podman has answered a version request. A version that is too old is refused.
pub(super) fn detect(answer: &SystemVersion, shown: &str) -> Result<bool, EngineError> {
    let Some(podman) = answer.components.iter().flatten().find(|it| it.name == COMPONENT) else { return Ok(false) };
    let version = &podman.version;
    if version.split('.').next().and_then(|major| major.parse::<u32>().ok()).is_some_and(|major| major < OLDEST) {
        let reason = format!("Podman {version} answers at {shown}, and at least Podman {OLDEST} is needed");
        return Err(EngineError::Unusable { reason });
    }
    Ok(true)
}

/// Spells the names of an image as Docker does, which leaves out its default registry.
pub(super) fn shorten(names: &mut [String]) {
    for name in names {
        let official = name.strip_prefix("docker.io/library/").filter(|rest| !rest.contains('/'));
        if let Some(short) = official.or_else(|| name.strip_prefix("docker.io/")) {
            *name = short.to_owned();
        }
    }
}

/// What only Podman's own API says about an image.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OwnInspect {
    healthcheck: Option<HealthConfig>,
}

/// The header that describes a path of a container.
const PATH_STAT: &str = "X-Docker-Container-Path-Stat";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PathStat {
    link_target: PathBuf,
}

impl Api {
    /// How a request must name an image or a repository, so that it means no other. To Podman, `tool` also means
    /// `registry.example/anybody/tool` if it has that.
    pub(crate) fn exact(&self, name: &str) -> String {
        if !self.is_podman {
            return name.to_owned();
        }
        // Podman fails on a bare id that it does not know.
        if is_image_id(name) {
            return format!("sha256:{}", name.trim_start_matches("sha256:"));
        }
        let Ok(reference) = Reference::parse(name) else { return name.to_owned() };
        let has_version = name.rsplit('/').next().is_some_and(|last| last.contains([':', '@']));
        if has_version { reference.to_string() } else { reference.name() }
    }

    /// Makes Podman's description of an image like Docker's.
    pub(super) async fn complete(&self, image: &mut ImageInspect) -> Result<(), bollard::errors::Error> {
        [&mut image.repo_tags, &mut image.repo_digests].into_iter().flatten().for_each(|names| shorten(names));
        let path = format!("/v{OLDEST}.0.0/libpod/images/{}/json", image.id.as_deref().unwrap_or_default());
        let body: Vec<_> = self.raw(path, |request| request).try_collect().await?;
        let own: OwnInspect = serde_json::from_slice(&body.concat())?;
        image.config.get_or_insert_default().healthcheck = own.healthcheck;
        Ok(())
    }

    /// Where a path leads that Podman has reported as missing, if the path is a dangling link. Podman says so in a header
    /// of its error response, which bollard does not return.
    pub(crate) async fn dangling_link(&self, container: &str, path: &str) -> Result<Option<PathBuf>, EngineError> {
        let Some((client, origin)) = self.endpoint.without_tls() else { return Ok(None) };
        let url = format!("{origin}/v{}/containers/{container}/archive", self.client.client_version());
        let asking = async { client.timeout(QUESTION).build()?.head(url).query(&[("path", path)]).send().await };
        let answer = asking.await.map_err(|error| self.lost(http::first_cause(&error)))?;
        let json = answer.headers().get(PATH_STAT).and_then(|header| URL_SAFE.decode(header).ok());
        Ok(json.and_then(|json| serde_json::from_slice::<PathStat>(&json).ok()).map(|stat| stat.link_target))
    }

    /// An id that lasts as long as Podman's storage. Podman's own differs in every response.
    pub(super) async fn podman_id(&self) -> Result<String, EngineError> {
        if let Some(id) = self.id_of_secret().await? {
            return Ok(id);
        }
        let data = Some("bm90IHNlY3JldA==".to_owned()); // "not secret"
        let create =
            self.client.create_secret(SecretSpec { name: Some(ID_SECRET.to_owned()), data, ..Default::default() });
        let created = self.limited("create secret", QUESTION, create).await;
        // Another worker may have been quicker.
        match self.id_of_secret().await? {
            Some(id) => Ok(id),
            None => created.and(Err(errors::refused("info", 500, format!("the secret {ID_SECRET} has no id")))),
        }
    }

    async fn id_of_secret(&self) -> Result<Option<String>, EngineError> {
        match self.limited("inspect secret", QUESTION, self.client.inspect_secret(ID_SECRET)).await {
            Err(EngineError::Refused { status: 404, .. }) => Ok(None),
            found => Ok(found?.id),
        }
    }
}
