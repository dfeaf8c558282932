//! Registers and removes the coordinator's webhooks at a Git host.

use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::error::ForgeError;
use super::forge::Forge;

/// The event that says that a job of a workflow has changed.
pub(crate) const JOB_EVENT: &str = "workflow_job";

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
    /// Adds a webhook to the repository, replacing any webhook with the same URL.
    pub(crate) async fn add_hook(&self, url: &str, secret: &SecretValue, has_runners: bool) -> Result<(), ForgeError> {
        self.remove_hook(url).await?;
        self.host.create_hook(self, url, secret, if has_runners { &[JOB_EVENT] } else { &[] }).await
    }

    /// Removes the repository's webhooks with this address, even if the repository has just been renamed.
    pub(crate) async fn remove_hook(&self, url: &str) -> Result<(), ForgeError> {
        self.about().await?;
        let hooks: Vec<Hook> = self.list("/hooks?").await?;
        for Hook { id, .. } in hooks.iter().filter(|hook| hook.config.url.as_deref() == Some(url)) {
            self.call::<IgnoredAny>(Method::DELETE, &format!("/hooks/{id}"), None).await?;
        }
        Ok(())
    }

    /// Makes the Git host deliver clicks on Re-run buttons to `url`. See
    /// [`Host::route_reruns`](crate::forges::forge::Host::route_reruns).
    pub(crate) async fn route_reruns(
        &self,
        public_url: &str,
        url: &str,
        secret: &SecretValue,
    ) -> Result<bool, ForgeError> {
        self.host.route_reruns(self, public_url, url, secret).await
    }
}

/// Builds a webhook's `config` object, in the format that all supported Git hosts accept.
pub(super) fn hook_config(url: &str, secret: &SecretValue) -> Value {
    json!({ "url": url, "content_type": "json", "secret": secret.0 })
}
