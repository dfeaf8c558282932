//! The bodies of the routes of repositories.

use std::collections::BTreeMap;

use longshore_protocol::secret::SecretValue;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::note::Note;
use super::trigger::Trigger;
use super::{Access, ForgeKind, Overview, Repository};

/// The body of `POST /v1/repositories`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepositoryRequest {
    /// Its address for git.
    pub url: String,
    /// What serves it; without it, the coordinator finds out.
    pub forge: Option<ForgeKind>,
    /// What the coordinator shows there.
    #[serde(default)]
    pub access: Access,
    /// Whose its runs are; without it, the caller's, or as before.
    pub tenant: Option<String>,
    /// Whether everybody may read its runs.
    #[serde(default)]
    pub public: bool,
    /// Whether to do without a webhook, although the coordinator has a public address.
    #[serde(default)]
    pub no_webhook: bool,
    /// How often its refs are compared, in milliseconds; without it every 15 s, or with a webhook every 5 minutes.
    pub poll_ms: Option<u64>,
    /// Whether to add it although another repository was connected under its name. It inherits nothing from that one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reuse_name: bool,
}

/// A repository, and how it is doing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryView {
    /// As it was added.
    #[serde(flatten)]
    pub repository: Repository,
    /// What its default branch has.
    pub overview: Overview,
    /// The address of its page.
    pub page: String,
    /// What went wrong. Only for those who may start its runs.
    pub notes: Vec<Note>,
    /// The events that wait for an approval, at most 100.
    pub waiting: Vec<Trigger>,
}

/// The answer to `GET /v1/repositories`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryList {
    /// By name.
    pub repositories: Vec<RepositoryView>,
}

/// The answer to `DELETE /v1/repositories/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedRepository {
    /// What is left at the forge.
    pub warnings: Vec<String>,
}

/// Events of a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriggerList {
    /// Newest first.
    pub events: Vec<Trigger>,
    /// If there are older ones: the `cursor` of the next page.
    pub next_cursor: Option<String>,
}

/// The body of `POST /v1/repositories/{id}/events`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartRequest {
    /// The name of a file in `.longshore/` that has `manual` under `on`.
    pub file: String,
    /// A branch or a tag; without it, the default branch.
    #[serde(rename = "ref")]
    pub reference: Option<String>,
    /// The values of the file's parameters.
    #[serde(default)]
    pub parameters: BTreeMap<String, String>,
    /// A UUID v7 that the client chooses, so that a repeat starts nothing.
    pub id: Option<uuid::Uuid>,
}

/// The body of `POST /v1/repositories/{id}/approvals`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    /// The whole id of the commit that may run.
    pub commit: String,
}

/// The body of `PUT /v1/repositories/{id}/sign-in`: an OAuth 2 application at the repository's forge.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignInRequest {
    /// Its client id.
    pub client_id: String,
    /// Its client secret.
    pub client_secret: SecretValue,
}

/// The answer to that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignInSet {
    /// The address of the forge.
    pub forge: String,
    /// What the application must have as the address to which it sends people back.
    pub redirect_uri: String,
}
