//! Connected repositories.

pub mod labels;
pub mod note;
pub mod requests;
pub mod runners;
pub mod secret_rule;
pub mod trigger;

use longshore_core::journal::Millis;
use longshore_pipeline::{Parameter, Schedule};
use longshore_protocol::policy::FORK_TENANTS;
use longshore_protocol::secret::SecretValue;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A repository whose events start runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Repository {
    /// The repository's id, which does not change when the repository is renamed.
    pub id: String,
    /// The repository's current name on its Git host, as `HOST/OWNER/NAME`.
    pub name: String,
    /// The repository's earlier names since it was connected, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
    /// The value of the label `longshore.repository` on the repository's runs, if it differs from `name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// How the Git host identifies the repository. A plain Git remote has no identity. If an older version of Longshore
    /// added the repository, the identity is filled in when the Git host is next contacted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// The repository's clone URL.
    pub url: String,
    /// The tenant that owns the repository's runs.
    pub tenant: String,
    /// The kind of Git host.
    pub forge: ForgeKind,
    /// Whether anybody may read the repository's runs, as long as the repository is public on the Git host.
    pub public: bool,
    /// The URL to which the Git host delivers the repository's events, if it has a webhook.
    pub webhook: Option<String>,
    /// How often the repository is polled for changed refs, in milliseconds.
    pub poll_ms: Millis,
    /// The part of the badge's URL that keeps people from guessing the URL.
    pub badge: String,
    /// When the repository was added, in milliseconds since the Unix epoch.
    pub added_at_ms: Millis,
    /// Set if the fleet runs the jobs of the repository's Actions workflows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runners: Option<runners::RunnerSettings>,
}

/// Identifies a repository on its Git host, regardless of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RepositoryIdentity")]
pub struct Identity {
    /// The Git host's id for the repository.
    pub id: u64,
    /// When the repository was created, in milliseconds since the Unix epoch. The id alone is not enough, because a Git
    /// host that is restored from a backup reuses ids.
    pub created_at_ms: Millis,
}

/// The kind of Git host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::EnumString, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum ForgeKind {
    /// Gitea or Forgejo.
    Gitea,
    /// GitHub, or its Enterprise Server.
    Github,
    /// A plain Git remote, without webhooks, pull requests or commit statuses.
    Git,
}

/// The credentials with which the coordinator authenticates to the Git host.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// No credentials.
    #[default]
    None,
    /// An access token.
    Token(SecretValue),
    /// The credentials of a GitHub App.
    App {
        /// The GitHub App's id or client id.
        id: String,
        /// The GitHub App's private key, in PEM format.
        key: SecretValue,
    },
}

/// The repository's default branch and its pipelines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    /// The default branch's name. Empty while the repository has no default branch.
    pub default_branch: String,
    /// Whether the repository is private on the Git host.
    pub is_private: bool,
    /// The commit from which `pipelines` were read.
    pub commit: Option<String>,
    /// The pipeline files on the default branch.
    pub pipelines: Vec<PipelineInfo>,
}

/// A pipeline file of the default branch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PipelineInfo {
    /// The file's name in `.longshore/`.
    pub file: String,
    /// The problem that prevents the pipeline from starting, if any.
    pub problem: Option<String>,
    /// The pipeline's parameters, if it can be started manually.
    pub manual: Option<Vec<Parameter>>,
    /// The pipeline's schedules.
    pub timers: Vec<Timer>,
}

/// A schedule, and when it is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Timer {
    /// The schedule as written in the pipeline file.
    pub schedule: Schedule,
    /// When the schedule is next due, in milliseconds since the Unix epoch; `None` for never.
    pub due_at_ms: Option<Millis>,
}

/// Returns the `HOST` part of `HOST/OWNER/NAME`. If the Git host is served under a URL path, the result includes that
/// path.
pub fn forge_of(name: &str) -> &str {
    name.rsplitn(3, '/').last().unwrap_or_default()
}

/// The id of the repository with this [label](Repository::label).
pub fn id_of(name: &str) -> String {
    blake3::hash(name.to_lowercase().as_bytes()).to_hex()[..16].to_owned()
}

/// Pull requests from forks run under a separate tenant. Given the name of that tenant, returns the tenant that owns
/// the repository.
pub fn tenant_of_repository(tenant: &str) -> Option<&str> {
    Some(tenant.strip_prefix(FORK_TENANTS)?.split_once('/')?.1)
}

impl Repository {
    /// The name by which runs and secret rules refer to the repository. INVARIANT: the label never changes, and the
    /// repository's id is derived from it.
    pub fn label(&self) -> &str {
        self.label.as_deref().unwrap_or(&self.name)
    }

    /// Whether this is the repository's current name, ignoring case.
    pub fn is_called(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// Whether this is the repository's current name or one of its former names.
    pub fn was_called(&self, name: &str) -> bool {
        self.is_called(name) || self.former_names.iter().any(|former| former.eq_ignore_ascii_case(name))
    }

    /// Changes the repository's name and URL, but keeps the label by which its runs refer to it.
    pub fn move_to(&mut self, name: String, url: String) {
        self.url = url;
        if !self.is_called(&name) {
            self.label = Some(self.label().to_owned()).filter(|label| *label != name);
            self.former_names.retain(|former| !former.eq_ignore_ascii_case(&name));
            self.former_names.push(std::mem::replace(&mut self.name, name));
        }
    }

    /// Longshore's id for the Git host, which is part of a GitHub App's webhook URL.
    pub fn forge_id(&self) -> String {
        id_of(forge_of(&self.name))
    }

    /// The tenant that owns the runs of pull requests from forks.
    pub fn fork_tenant(&self) -> String {
        format!("{FORK_TENANTS}{}/{}", self.id, self.tenant)
    }

    /// The id prefix of the documents that belong to this repository.
    pub fn prefix(&self) -> String {
        format!("{}/", self.id)
    }
}

/// The directory of pipeline files in a commit.
pub const PIPELINES_DIR: &str = ".longshore";
