//! What differs if Podman serves Docker's API (`docs/internals/decisions/engine.md`).

use bollard::models::{SecretSpec, SystemVersion};
use longshore_engine::EngineError;

use super::{Api, QUESTION, errors};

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

impl Api {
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
