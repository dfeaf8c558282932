//! Our webhooks at a forge.

use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::client::ForgeError;
use super::forge::Forge;

#[derive(Clone, Deserialize)]
struct Hook {
    id: u64,
    config: HookConfig,
}

#[derive(Clone, Deserialize)]
pub(super) struct HookConfig {
    pub(super) url: Option<String>,
}

impl Forge {
    /// Gives the repository a webhook, in place of any with the same address.
    pub(crate) async fn add_hook(&self, url: &str, secret: &SecretValue) -> Result<(), ForgeError> {
        self.remove_hook(url).await?;
        self.host.create_hook(self, url, secret).await
    }

    /// Removes the repository's webhooks with this address, also if the repository has just been renamed.
    pub(crate) async fn remove_hook(&self, url: &str) -> Result<(), ForgeError> {
        self.about().await?;
        let hooks: Vec<Hook> = self.list("/hooks?").await?;
        for Hook { id, .. } in hooks.iter().filter(|hook| hook.config.url.as_deref() == Some(url)) {
            self.call::<IgnoredAny>(Method::DELETE, &format!("/hooks/{id}"), None).await?;
        }
        Ok(())
    }

    /// See [`Host::route_reruns`](crate::forges::host::Host::route_reruns).
    pub(crate) async fn route_reruns(
        &self,
        public_url: &str,
        url: &str,
        secret: &SecretValue,
    ) -> Result<bool, ForgeError> {
        self.host.route_reruns(self, public_url, url, secret).await
    }
}

/// Where and how a webhook delivers, in the form that all hosts take.
pub(super) fn hook_config(url: &str, secret: &SecretValue) -> Value {
    json!({ "url": url, "content_type": "json", "secret": secret.0 })
}
