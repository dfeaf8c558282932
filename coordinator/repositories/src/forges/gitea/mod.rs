//! Gitea, and its fork Forgejo. [`rights`] finds out who may push.

mod actions;
mod rights;

use std::time::Duration;

use longshore_documents::repositories::Status;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::json;

use super::dialect::Dialect;
use super::error::ForgeError;
use super::forge::{Answer, Forge, Host};
use super::hooks::hook_config;
use super::job::{Registration, WorkflowRun};
use super::pull_request::PullRequest;

pub(super) static DIALECT: Dialect = Dialect {
    api_url: |root| format!("{root}/api/v1"),
    headers: &[],
    probe_path: "/version",
    page_size_parameter: "limit",
    // Assume no minimum page size, because the size depends on the server's configuration.
    full_page_min: 1,
    sign_in_scopes: Some("read:user read:repository"),
    points_per_minute: None,
    // Gitea has no rate limit, so every poll can request the repository's metadata again.
    idle_about_age: Duration::from_secs(1),
    shared_about_gap: Duration::ZERO,
};

pub(super) struct Gitea {
    pub(super) token: SecretValue,
}

impl Host for Gitea {
    fn token<'a>(&'a self, _: &'a Forge) -> Answer<'a, SecretValue> {
        Box::pin(async { Ok(self.token.clone()) })
    }

    fn author_may_write<'a>(&'a self, forge: &'a Forge, pull: &'a PullRequest) -> Answer<'a, bool> {
        Box::pin(rights::author_may_write(forge, pull))
    }

    fn knows_author<'a>(&'a self, forge: &'a Forge, pull: &'a PullRequest) -> Answer<'a, bool> {
        Box::pin(async move {
            let Some(author) = &pull.user else { return Ok(false) };
            if rights::author_may_write(forge, pull).await? {
                return Ok(true);
            }
            // Check each result's author too, because older Gitea versions ignore the `poster` filter.
            let closed = forge.list_pulls(&format!("state=closed&poster={}&", percent_encoded(&author.login))).await?;
            Ok(closed.iter().any(|other| other.merged_at.is_some() && other.user == pull.user))
        })
    }

    fn report<'a>(&'a self, forge: &'a Forge, status: &'a Status, link: &'a str, _: &'a str) -> Answer<'a, ()> {
        Box::pin(forge.set_status(status, link))
    }

    fn check_reporting<'a>(&'a self, forge: &'a Forge) -> Answer<'a, ()> {
        Box::pin(async move {
            match forge.set_status_of_no_commit().await {
                // This permission test sets a status on a commit that does not exist, so a "missing commit" error means
                // success. Different Gitea versions report that error in different ways.
                Err(ForgeError::Rejected(_) | ForgeError::NotFound | ForgeError::Failed(_)) => Ok(()),
                answer => answer,
            }
        })
    }

    fn register_runner<'a>(
        &'a self,
        forge: &'a Forge,
        name: &'a str,
        labels: &'a [String],
    ) -> Answer<'a, Registration> {
        Box::pin(actions::register(forge, name, labels))
    }

    fn confirms_branch<'a>(&'a self, forge: &'a Forge, run: &'a WorkflowRun, _: &'a str) -> Answer<'a, bool> {
        Box::pin(forge.has_trigger(run, "push"))
    }

    fn create_hook<'a>(
        &'a self,
        forge: &'a Forge,
        url: &'a str,
        secret: &'a SecretValue,
        also: &'a [&str],
    ) -> Answer<'a, ()> {
        let events = ["push", "delete", "pull_request_only", "pull_request", "pull_request_sync"];
        let events = [&events, also].concat();
        let body = json!({ "type": "gitea", "active": true, "events": events, "config": hook_config(url, secret) });
        Box::pin(async move { forge.call::<IgnoredAny>(Method::POST, "/hooks", Some(body)).await.map(drop) })
    }
}
