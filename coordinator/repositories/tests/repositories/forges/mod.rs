//! The clients for Git hosts, against the fake one.

mod actions;
mod apps;
mod identity;
mod organisations;
mod pulls;
mod requests;
mod rights;
mod statuses;

use longshore_coordinator_repositories::forges::{Connection, Forge, PullRequest};
use longshore_documents::repositories::{Credentials, StoredRepository};
use longshore_fake_forge::{Dialect, FakeForge, Hosted, app_key};
use longshore_protocol::secret::SecretValue;
use longshore_wire::repositories::{Access, ForgeKind, Identity, Repository};
use serde_json::json;
use tempfile::NamedTempFile;

use crate::{reading, secrets_key};

/// When every repository of the fake Git host was created.
const CREATED_AT_MS: u64 = 1_577_836_800_000;

/// The route with which a client asks about the repository.
const ABOUT: &str = "GET /repos/acme/app";

/// The repository `acme/app` on a fake Git host, and a client for it.
struct Client {
    host: FakeForge,
    app: Hosted,
    stored: Repository,
    connection: Connection,
}

impl Client {
    async fn gitea() -> Self {
        Self::start(Dialect::Gitea, token()).await
    }

    async fn github() -> Self {
        Self::start(Dialect::GitHub, token()).await
    }

    async fn github_app() -> Self {
        Self::start(Dialect::GitHub, github_app()).await
    }

    async fn start(dialect: Dialect, access: Access) -> Self {
        let host = FakeForge::start(dialect).await;
        let app = host.create("acme/app");
        let mut stored: Repository = serde_json::from_value(json!({
            "id": "id", "name": "name", "url": app.url(), "tenant": "tenant", "forge": "gitea", "public": false,
            "poll_ms": 1000, "badge": "", "added_at_ms": CREATED_AT_MS,
        }))
        .unwrap();
        stored.forge = if dialect == Dialect::Gitea { ForgeKind::Gitea } else { ForgeKind::Github };
        stored.identity = Some(Identity { id: app.id, created_at_ms: CREATED_AT_MS });
        let connection = connect(&stored, access).unwrap();
        Self { host, app, stored, connection }
    }

    fn forge(&self) -> &Forge {
        self.connection.forge.as_ref().unwrap()
    }

    /// Opens pull request 1 by `ada`, from the branch `topic` of the repository `head`.
    async fn pull_from(&self, head: &Hosted) -> PullRequest {
        self.app.set_pull(1, "ada", head, "topic", "abc");
        self.forge().pull(1).await.unwrap().unwrap()
    }
}

fn token() -> Access {
    Access::Token(SecretValue("token".to_owned()))
}

fn github_app() -> Access {
    Access::App { id: "42".to_owned(), key: SecretValue(app_key().to_owned()) }
}

/// Opens a connection as a coordinator does for a stored repository. That reads nothing, so the database is empty.
fn connect(repository: &Repository, access: Access) -> Result<Connection, String> {
    let file = NamedTempFile::new().unwrap();
    let credentials = Credentials { access, webhook_secret: SecretValue(String::new()) };
    let stored = StoredRepository::new(repository.clone(), &credentials, &secrets_key());
    reading(file.path()).connection(&stored)
}
