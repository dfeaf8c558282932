//! Our webhook in a repository.

use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::{Forge, ForgeError};

#[derive(Deserialize)]
struct Hook {
    id: u64,
    config: Config,
}

#[derive(Deserialize)]
struct Config {
    url: Option<String>,
}

impl Forge {
    /// Replaces those with this address.
    pub(crate) async fn add_hook(&self, url: &str, secret: &SecretValue) -> Result<(), ForgeError> {
        self.remove_hook(url).await?;
        let config = json!({ "url": url, "content_type": "json", "secret": secret.0 });
        let body = if self.is_gitea() {
            let events = ["push", "delete", "pull_request_only", "pull_request", "pull_request_sync"];
            json!({ "type": "gitea", "active": true, "events": events, "config": config })
        } else {
            json!({ "name": "web", "active": true, "events": ["push", "pull_request"], "config": config })
        };
        self.call::<IgnoredAny>(Method::POST, "/hooks", Some(body)).await.map(drop)
    }

    pub(crate) async fn remove_hook(&self, url: &str) -> Result<(), ForgeError> {
        let hooks: Vec<Hook> = self.list("/hooks?").await?;
        for Hook { id, .. } in hooks.iter().filter(|hook| hook.config.url.as_deref() == Some(url)) {
            self.call::<IgnoredAny>(Method::DELETE, &format!("/hooks/{id}"), None).await?;
        }
        Ok(())
    }
}
