//! The request and response bodies of the repository routes.

use std::collections::BTreeMap;

use longshore_protocol::secret::SecretValue;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::note::Note;
use super::runners::{RunnerSettings, RunnersView};
use super::trigger::Trigger;
use super::{Access, ForgeKind, Overview, Repository};

/// The body of `POST /v1/repositories`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepositoryRequest {
    /// The repository's clone URL.
    pub url: String,
    /// The kind of Git host. By default, the coordinator detects it.
    pub forge: Option<ForgeKind>,
    /// The credentials with which the coordinator authenticates to the Git host.
    #[serde(default)]
    pub access: Access,
    /// The tenant that owns the repository's runs. The default is the caller's tenant, or the current tenant of a
    /// repository that is already connected.
    pub tenant: Option<String>,
    /// Whether anybody is allowed to read the repository's runs.
    #[serde(default)]
    pub public: bool,
    /// Whether to do without a webhook, although the coordinator has a public address.
    #[serde(default)]
    pub no_webhook: bool,
    /// How often to poll for changed refs, in milliseconds. The default is 15 s, or 5 minutes with a webhook.
    pub poll_ms: Option<u64>,
    /// Whether to add the repository even though a different one was connected under the same name. The new repository
    /// inherits nothing from the old one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reuse_name: bool,
    /// If set, the fleet runs the jobs of the repository's Actions workflows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runners: Option<RunnerSettings>,
}

/// A repository's settings and current state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryView {
    /// The repository's settings.
    #[serde(flatten)]
    pub repository: Repository,
    /// The repository's default branch and its pipelines.
    pub overview: Overview,
    /// The address of the repository's page in the web UI.
    pub page: String,
    /// Recent problems. Shown only to callers who may start the repository's runs.
    pub notes: Vec<Note>,
    /// The events that wait for an approval, at most 100.
    pub waiting: Vec<Trigger>,
    /// The jobs of Actions workflows. Shown to the same callers as `notes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jobs: Option<RunnersView>,
}

/// The response to `GET /v1/repositories`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryList {
    /// The repositories, sorted by name.
    pub repositories: Vec<RepositoryView>,
}

/// The response to `DELETE /v1/repositories/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedRepository {
    /// What could not be removed from the Git host.
    pub warnings: Vec<String>,
}

/// Events of a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriggerList {
    /// The events, newest first.
    pub events: Vec<Trigger>,
    /// The `cursor` of the next page, if there are older events.
    pub next_cursor: Option<String>,
}

/// The body of `POST /v1/repositories/{id}/events`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartRequest {
    /// The name of a file in `.longshore/` that has `manual` under `on`.
    pub file: String,
    /// The branch or tag to run. If omitted, the default branch is used.
    #[serde(rename = "ref")]
    pub reference: Option<String>,
    /// The values of the file's parameters.
    #[serde(default)]
    pub parameters: BTreeMap<String, String>,
    /// A UUID v7 that the client chooses, so that retrying the request starts no second run.
    pub id: Option<uuid::Uuid>,
}

/// The body of `POST /v1/repositories/{id}/approvals`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    /// The full id of the commit to approve.
    pub commit: String,
}

/// The body of `PUT /v1/repositories/{id}/sign-in`: an OAuth 2 application at the repository's Git host.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignInRequest {
    /// The OAuth application's client id.
    pub client_id: String,
    /// The OAuth application's client secret.
    pub client_secret: SecretValue,
}

/// The response to `PUT /v1/repositories/{id}/sign-in`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignInSet {
    /// The address of the Git host.
    pub forge: String,
    /// The redirect URI to configure in the OAuth application.
    pub redirect_uri: String,
}
