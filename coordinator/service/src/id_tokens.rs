//! Publishes and rotates the keys that sign ID tokens. The driver signs the tokens.
//!
//! A key is made when it is due and somebody needs the keys: a verifier that reads them, or a run that will get a token.

use longshore_documents::id_tokens::{Claims, KeyRing, SigningKeys};
use longshore_pipeline::Pipeline;
use longshore_protocol::features::SecretOrigin;
use longshore_protocol::process::{blocking, wall_ms};
use longshore_wire::audit::Action;
use longshore_wire::id_tokens::{ALGORITHM, JsonWebKeySet, KEYS_PATH, OpenIdConfiguration};

use crate::caller::Caller;
use crate::error::ServiceError;
use crate::service::Service;

impl Service {
    /// The discovery document of OpenID Connect.
    pub fn openid_configuration(&self) -> OpenIdConfiguration {
        let list = |words: &str| words.split_whitespace().map(str::to_owned).collect();
        OpenIdConfiguration {
            issuer: self.link(""),
            jwks_uri: self.link(KEYS_PATH),
            response_types_supported: list("id_token"),
            subject_types_supported: list("public"),
            id_token_signing_alg_values_supported: list(ALGORITHM),
            scopes_supported: list("openid"),
            claims_supported: list(Claims::NAMES),
        }
    }

    /// The public keys that verify ID tokens. There are none without a key for secrets.
    pub async fn public_keys(&self) -> Result<JsonWebKeySet, ServiceError> {
        if self.secrets.key().is_none() {
            return Ok(JsonWebKeySet::default());
        }
        Ok(self.current_keys().await?.published(wall_ms()))
    }

    /// Retires all keys at once, and so invalidates every ID token. Returns the new public key.
    pub async fn replace_signing_keys(&self, caller: &Caller) -> Result<JsonWebKeySet, ServiceError> {
        let key = self.secrets_key()?;
        let _alone = self.key_rotation.lock().await;
        let ring = blocking(|| KeyRing::default().rotated(wall_ms())).await;
        self.save_audited(caller, Action::RotateSigningKeys, String::new(), ring.save(key)).await?;
        Ok(ring.published(wall_ms()))
    }

    /// Makes sure that there is a key for a pipeline's ID tokens, if it has any. Without a key for secrets only the
    /// steps with tokens fail, because they may never run.
    pub(crate) async fn prepare_signing(&self, pipeline: &Pipeline) -> Result<(), ServiceError> {
        let has_tokens = pipeline.secrets().any(|secret| matches!(secret.origin, SecretOrigin::IdToken { .. }));
        if has_tokens && self.secrets.key().is_some() {
            self.current_keys().await?;
        }
        Ok(())
    }

    /// Reads the keys, and adds one if that is due. Without a leader, the old keys serve on.
    async fn current_keys(&self) -> Result<KeyRing, ServiceError> {
        let stored = self.stored_keys().await?;
        if !stored.needs_rotation(wall_ms()) {
            return Ok(stored);
        }
        if !self.live.as_ref().is_some_and(|live| *live.leading.borrow()) {
            return if stored.is_empty() { Err(ServiceError::NotLeading) } else { Ok(stored) };
        }
        let _alone = self.key_rotation.lock().await;
        let mut ring = self.stored_keys().await?;
        if ring.needs_rotation(wall_ms()) {
            ring = blocking(move || ring.rotated(wall_ms())).await;
            self.save(ring.save(self.secrets_key()?)).await?;
        }
        Ok(ring)
    }

    async fn stored_keys(&self) -> Result<KeyRing, ServiceError> {
        Ok(KeyRing::open(self.store.get::<SigningKeys>(()).await?.as_ref(), self.secrets_key()?))
    }
}
