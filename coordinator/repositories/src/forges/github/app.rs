//! Authenticates as a GitHub App: signs a short-lived JSON Web Token, and exchanges it for an installation token that
//! is limited to one repository.

use std::time::Duration;

use longshore_documents::id_tokens::JwtSigner;
use longshore_protocol::process::wall_ms;
use longshore_protocol::secret::SecretValue;
use parking_lot::Mutex;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::forges::budget::Purpose;
use crate::forges::client::Client;
use crate::forges::error::ForgeError;
use crate::forges::forge::{Forge, Listed};
use crate::forges::hooks::{HookConfig, hook_config};
use crate::forges::job::Page;

/// How long an installation token is reused. Such a token expires after an hour, so a fetch that starts at the
/// last moment still has time to authenticate.
const TOKEN_USE: Duration = Duration::from_mins(45);

pub(in crate::forges) struct App {
    id: String,
    signer: JwtSigner,
    token: Mutex<Option<(SecretValue, Instant)>>,
}

#[derive(Clone, Deserialize)]
struct Installation {
    id: u64,
}

#[derive(Deserialize)]
struct Issued {
    token: SecretValue,
}

impl App {
    pub(super) fn new(id: String, pem: &SecretValue) -> Result<Self, String> {
        let signer = JwtSigner::new(pem, None)
            .ok_or("the App's key is not a private RSA key in PEM format; use the file that GitHub generated")?;
        Ok(Self { id, signer, token: Mutex::default() })
    }

    /// Returns an installation token that covers only the repository of `forge`, because the whole installation can
    /// cover the repositories of several tenants.
    pub(super) async fn token(&self, forge: &Forge) -> Result<SecretValue, ForgeError> {
        if let Some((token, _)) = self.token.lock().as_ref().filter(|(_, since)| since.elapsed() < TOKEN_USE) {
            return Ok(token.clone());
        }
        let since = Instant::now();
        let path = forge.location().path();
        let issued = if let Some(identity) = forge.identity() {
            let only = json!({ "repository_ids": [identity.id] });
            match self.issue(&forge.client, &path, &only).await? {
                // The name may now belong to another repository, so retry with the id.
                None => self.issue(&forge.client, &format!("/repositories/{}", identity.id), &only).await?,
                issued => issued,
            }
        } else {
            self.issue(&forge.client, &path, &json!({ "repositories": [path.rsplit('/').next()] })).await?
        };
        let token = issued.ok_or_else(|| ForgeError::Denied("the App is not installed there".to_owned()))?;
        *self.token.lock() = Some((token.clone(), since));
        Ok(token)
    }

    /// The repositories for which an organisation has installed the App.
    pub(super) async fn repositories_of(&self, client: &Client, owner: &str) -> Result<Vec<Listed>, ForgeError> {
        let token = self.issue(client, &format!("/orgs/{owner}"), &json!({})).await?.ok_or(ForgeError::NotFound)?;
        client.pages::<Page<_>, _>(Purpose::Work, "/installation/repositories?", &token).await
    }

    /// Requests an installation token. Returns `None` if the App is not installed at `path`, or if the installation
    /// does not cover the repository in `only`.
    async fn issue(&self, client: &Client, path: &str, only: &Value) -> Result<Option<SecretValue>, ForgeError> {
        let own = self.own_token()?;
        let issued = async {
            let Installation { id } =
                client.get_conditionally(Purpose::Work, &format!("{path}/installation"), &own).await?;
            client.call(Method::POST, &format!("/app/installations/{id}/access_tokens"), &own, Some(only.clone())).await
        };
        match issued.await {
            Ok(Issued { token }) => Ok(Some(token)),
            Err(ForgeError::NotFound | ForgeError::Rejected(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sets the URL and secret of the App's webhook, and returns whether it did. An App has only one webhook, which
    /// another service might rely on. So the webhook is changed only if it already points to this coordinator.
    pub(super) async fn set_hook(
        &self,
        client: &Client,
        public_url: &str,
        url: &str,
        secret: &SecretValue,
    ) -> Result<bool, ForgeError> {
        let own = self.own_token()?;
        let current = match client.call::<HookConfig>(Method::GET, "/app/hook/config", &own, None).await {
            Err(ForgeError::NotFound) => return Ok(false),
            config => config?.url.unwrap_or_default(),
        };
        if current != url && current.trim_end_matches('/') != public_url {
            return Ok(false);
        }
        client.call::<IgnoredAny>(Method::PATCH, "/app/hook/config", &own, Some(hook_config(url, secret))).await?;
        Ok(true)
    }

    pub(super) fn forget_token(&self) {
        *self.token.lock() = None;
    }

    /// Signs the App's JSON Web Token. GitHub allows a lifetime of ten minutes, and we allow for a minute of clock
    /// skew.
    fn own_token(&self) -> Result<SecretValue, ForgeError> {
        let now = wall_ms() / 1000;
        self.signer.sign(&json!({ "iss": self.id, "iat": now - 60, "exp": now + 480 })).map_err(ForgeError::Denied)
    }
}
