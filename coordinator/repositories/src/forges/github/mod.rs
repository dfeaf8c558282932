//! GitHub: github.com, Enterprise Cloud on `ghe.com`, and Enterprise Server.
//!
//! With an access token we set commit statuses. As an [`app`] we make [`checks`], which people can [`rerun`].

mod actions;
mod app;
mod checks;
mod rerun;

use std::time::Duration;

use longshore_documents::repositories::Status;
use longshore_protocol::http::percent_encoded;
use longshore_protocol::secret::SecretValue;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use self::app::App;
pub(crate) use self::rerun::{Rerun, RerunTarget};
use super::dialect::Dialect;
use super::error::ForgeError;
use super::forge::{Answer, Forge, Host, Listed};
use super::hooks::hook_config;
use super::job::{Registration, WorkflowRun};
use super::pull_request::PullRequest;

pub(super) static DIALECT: Dialect = Dialect {
    api_url: |root| cloud_host(root).map_or_else(|| format!("{root}/api/v3"), |host| format!("https://api.{host}")),
    headers: &[("accept", "application/vnd.github+json"), ("x-github-api-version", "2022-11-28")],
    probe_path: "/meta",
    page_size_parameter: "per_page",
    full_page_min: 100,
    // Request no OAuth scopes, because the user access tokens of a GitHub App do not use scopes.
    sign_in_scopes: None,
    // The secondary rate limit, from which conditional requests are not exempt.
    points_per_minute: Some(900),
    // Cache a repository's metadata for minutes. It contains counters and a temporary token, and changes so often that
    // even conditional requests might always count against the rate limit.
    idle_about_age: Duration::from_mins(5),
    // For the same reason, the runners of a repository read its metadata at most 720 times an hour.
    shared_about_gap: Duration::from_secs(5),
};

pub(super) enum GitHub {
    Token(SecretValue),
    App(App),
}

#[derive(Deserialize)]
struct Permission {
    permission: String,
}

impl GitHub {
    pub(super) fn app(id: String, key: &SecretValue) -> Result<Self, String> {
        App::new(id, key).map(Self::App)
    }
}

impl Host for GitHub {
    fn token<'a>(&'a self, forge: &'a Forge) -> Answer<'a, SecretValue> {
        match self {
            Self::Token(token) => Box::pin(async { Ok(token.clone()) }),
            Self::App(app) => Box::pin(app.token(forge)),
        }
    }

    fn has_narrow_token(&self) -> bool {
        matches!(self, Self::App(_))
    }

    fn forget_token(&self) {
        if let Self::App(app) = self {
            app.forget_token();
        }
    }

    fn author_may_write<'a>(&'a self, forge: &'a Forge, pull: &'a PullRequest) -> Answer<'a, bool> {
        Box::pin(async move {
            // Return `false` for an App such as Dependabot, because Apps are not collaborators.
            let Some(author) = pull.user.as_ref().filter(|user| !user.login.ends_with("[bot]")) else {
                return Ok(false);
            };
            match forge.get(&format!("/collaborators/{}/permission", percent_encoded(&author.login))).await {
                Ok(Permission { permission }) => Ok(matches!(&*permission, "write" | "admin")),
                Err(ForgeError::NotFound) => Ok(false),
                Err(error) => Err(error),
            }
        })
    }

    fn knows_author<'a>(&'a self, _: &'a Forge, pull: &'a PullRequest) -> Answer<'a, bool> {
        let association = pull.user.as_ref().and(pull.author_association.as_deref());
        Box::pin(async move { Ok(matches!(association, Some("OWNER" | "MEMBER" | "COLLABORATOR" | "CONTRIBUTOR"))) })
    }

    fn shows_summaries(&self) -> bool {
        matches!(self, Self::App(_))
    }

    fn report<'a>(&'a self, forge: &'a Forge, status: &'a Status, link: &'a str, summaries: &'a str) -> Answer<'a, ()> {
        match self {
            Self::Token(_) => Box::pin(forge.set_status(status, link)),
            Self::App(_) => Box::pin(checks::set(forge, status, link, summaries)),
        }
    }

    fn check_reporting<'a>(&'a self, forge: &'a Forge) -> Answer<'a, ()> {
        Box::pin(async move {
            let answer = match self {
                Self::Token(_) => forge.set_status_of_no_commit().await,
                Self::App(_) => checks::set_for_no_commit(forge).await,
            };
            if let Err(ForgeError::Rejected(_)) = answer { Ok(()) } else { answer }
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

    fn confirms_branch<'a>(&'a self, forge: &'a Forge, run: &'a WorkflowRun, branch: &'a str) -> Answer<'a, bool> {
        Box::pin(actions::confirms_branch(forge, run, branch))
    }

    fn repositories_of<'a>(&'a self, forge: &'a Forge, owner: &'a str) -> Answer<'a, Vec<Listed>> {
        match self {
            Self::Token(_) => Box::pin(forge.list_organisation(owner)),
            Self::App(app) => Box::pin(app.repositories_of(&forge.client, owner)),
        }
    }

    fn create_hook<'a>(
        &'a self,
        forge: &'a Forge,
        url: &'a str,
        secret: &'a SecretValue,
        also: &'a [&str],
    ) -> Answer<'a, ()> {
        let create = move |events: &[&str]| {
            let events = [events, also].concat();
            let body = json!({ "name": "web", "active": true, "events": events, "config": hook_config(url, secret) });
            forge.write_content(Method::POST, "/hooks", body)
        };
        Box::pin(async move {
            match create(&["push", "pull_request", "merge_group"]).await {
                // Retry without the event `merge_group`, which a server without merge queues rejects.
                Err(ForgeError::Rejected(_)) => create(&["push", "pull_request"]).await,
                created => created,
            }
        })
    }

    fn route_reruns<'a>(
        &'a self,
        forge: &'a Forge,
        public_url: &'a str,
        url: &'a str,
        secret: &'a SecretValue,
    ) -> Answer<'a, bool> {
        match self {
            Self::Token(_) => Box::pin(async { Ok(true) }),
            Self::App(app) => Box::pin(app.set_hook(&forge.client, public_url, url, secret)),
        }
    }
}

/// Returns the host name in the URL `root` if GitHub itself operates that server. Such servers have their API under a
/// separate host name.
pub(super) fn cloud_host(root: &str) -> Option<&str> {
    root.strip_prefix("https://")
        .filter(|host| *host == "github.com" || (host.ends_with(".ghe.com") && !host.contains('/')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_edition_has_its_api_address() {
        for (root, api) in [
            ("https://github.com", "https://api.github.com"),
            ("https://acme.ghe.com", "https://api.acme.ghe.com"),
            ("https://git.test", "https://git.test/api/v3"),
            ("https://acme.ghe.com.test", "https://acme.ghe.com.test/api/v3"),
            ("https://git.test/acme.ghe.com", "https://git.test/acme.ghe.com/api/v3"),
        ] {
            assert_eq!((DIALECT.api_url)(root), api);
        }
    }
}
